//! Reports the partitions of a recreated topic as lost.
//!
//! The coordinator assigns the new topic without waiting for the owners of the old one, because the
//! ids differ. An owner that continued would read the new topic along with its real owner. An owner
//! that revoked the partitions in the usual way could commit old offsets to the new topic, because
//! a transaction commits by topic name before TxnOffsetCommit v6.
//!
//! The member learns of the new id from the metadata, or from a target assignment that lacks the
//! old id. An ordinary rebalance can have such a target too, so the member first requests the
//! topic's current id.

use kafka_wire::WireError;
use uuid::Uuid;

use super::super::commits::is_replaced;
use super::super::context::Context;
use super::Consumer;
use crate::model::{Request, RequestId, Response};

/// The check of the owned topics that the current target assignment lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IdCheck {
    Due,
    InFlight(RequestId),
    Done,
}

impl Consumer {
    /// Loses the partitions of the topics that have a new id in the metadata.
    pub(super) fn lose_recreated(&mut self, context: &mut Context<'_>) {
        let cluster = context.cluster;
        self.lose_topics(|name, id| is_replaced(name, id, cluster), context);
    }

    fn lose_topics(&mut self, is_deleted: impl Fn(&str, Uuid) -> bool, context: &mut Context<'_>) {
        let deleted = self.ownership.owned().iter().filter(|partition| {
            let name = partition.topic();
            self.names
                .id_of(name)
                .is_some_and(|id| is_deleted(name, id))
        });
        let deleted: Vec<_> = deleted.cloned().collect();
        self.needs_heartbeat |= !deleted.is_empty();
        self.ownership.lose_deleted(deleted, context);
    }

    /// Starts the check if it is due, and returns whether the target assignment may be applied.
    pub(super) fn check_topic_ids(&mut self, context: &mut Context<'_>) -> bool {
        if let (IdCheck::Due, Some(target)) = (self.id_check, &self.target) {
            let dropped = self.names.dropped(target, self.ownership.owned());
            self.id_check = if dropped.is_empty() {
                IdCheck::Done
            } else {
                let sent = context.send(Request::TopicIds(dropped));
                sent.map_or(IdCheck::Due, IdCheck::InFlight)
            };
        }
        self.id_check == IdCheck::Done
    }

    /// Ends the check. A failed request is not repeated, because the group is waiting for the
    /// revocation.
    pub(super) fn topic_ids_found(
        &mut self,
        response: Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        self.id_check = IdCheck::Done;
        match response {
            Ok(Response::TopicIds(ids)) => {
                self.lose_topics(
                    |name, id| ids.get(name).is_some_and(|current| *current != id),
                    context,
                );
            }
            Ok(_) => {}
            Err(error) => context.lose_coordinator("a request got no response", Some(error)),
        }
    }
}
