//! Combines the effects that one event may produce for thousands of partitions into one message
//! each.

use std::mem;

use kafka_types::NodeId;
use tracing::error;

use super::Neighbours;
use crate::ids::PartitionId;
use crate::messages::{LookUp, LookUpCommitted, ReadFrom};
use crate::model::{Lookup, LookupCommitted};

/// The effects that are not sent yet. It is empty between events.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) redirects: Vec<(PartitionId, Option<NodeId>)>,
    pub(super) lookups: Vec<Lookup>,
    pub(super) committed: Vec<LookupCommitted>,
}

impl Outbox {
    /// Sends the planner the changes of read replicas.
    #[inline]
    pub(super) fn send_redirects(&mut self, to: &Neighbours) {
        if !self.redirects.is_empty() {
            to.read_from
                .do_send(ReadFrom(mem::take(&mut self.redirects)));
        }
    }

    /// Sends everything.
    #[inline]
    pub(super) fn send(&mut self, to: &Neighbours) {
        self.send_redirects(to);
        if !self.lookups.is_empty() {
            to.look_up.do_send(LookUp(mem::take(&mut self.lookups)));
        }
        if !self.committed.is_empty() {
            let committed = mem::take(&mut self.committed);
            match &to.look_up_committed {
                Some(coordinator) => coordinator.do_send(LookUpCommitted(committed)),
                None => error!(
                    partitions = committed.len(),
                    "cannot look up committed offsets without group.id"
                ),
            }
        }
    }
}
