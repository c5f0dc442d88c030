//! Remembers the fields of the last ConsumerGroupHeartbeat request, so that the next one carries
//! only those that changed.

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::JOIN;
use crate::config::GroupConfig;
use crate::model::{ConsumerHeartbeat, Subscription};

/// Owned partitions, grouped by topic id.
type OwnedByTopic = Vec<(Uuid, Vec<i32>)>;

#[derive(Debug, Default)]
pub(super) struct SentFields {
    fields: Option<Fields>,
    repeats_owned: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct Fields {
    rebalance_timeout: Duration,
    topics: Vec<Arc<str>>,
    regex: Arc<str>,
    assignor: Option<Arc<str>>,
    owned: OwnedByTopic,
}

impl SentFields {
    /// Makes the next heartbeat carry all fields, because the last one was rejected or may have
    /// been lost.
    pub(super) fn forget(&mut self) {
        self.fields = None;
    }

    /// Makes the next heartbeat carry the owned partitions, even if they are unchanged.
    pub(super) const fn repeat_owned(&mut self) {
        self.repeats_owned = true;
    }

    pub(super) fn next(
        &mut self,
        member_id: &Arc<str>,
        epoch: i32,
        subscription: &Subscription,
        assignor: Option<&Arc<str>>,
        owned: OwnedByTopic,
        config: &GroupConfig,
    ) -> ConsumerHeartbeat {
        let (topics, regex) = match subscription {
            Subscription::Topics(topics) => (topics.iter().cloned().collect(), "".into()),
            Subscription::Pattern(regex) => (Vec::new(), Arc::clone(regex)),
        };
        let now = Fields {
            rebalance_timeout: config.max_poll_interval,
            topics,
            regex,
            assignor: assignor.cloned(),
            // KIP-848 requires a joining heartbeat to list no owned partitions.
            owned: if epoch == JOIN { Vec::new() } else { owned },
        };
        let repeats_owned = std::mem::take(&mut self.repeats_owned);
        let before = if epoch == JOIN {
            None
        } else {
            self.fields.as_ref()
        };
        let is_full = before.is_none();
        // The topics and the pattern are sent together, as in librdkafka, whose mock cluster
        // requires it. The empty one removes what the coordinator may still have from an earlier
        // subscription.
        let resubscribes =
            before.is_none_or(|sent| sent.topics != now.topics || sent.regex != now.regex);
        let heartbeat = ConsumerHeartbeat {
            member_id: Arc::clone(member_id),
            epoch,
            rebalance_timeout: changed(before, &now, |sent| &sent.rebalance_timeout),
            topics: resubscribes.then(|| now.topics.clone()),
            regex: resubscribes.then(|| Arc::clone(&now.regex)),
            assignor: changed(before, &now, |sent| &sent.assignor).flatten(),
            owned: if repeats_owned {
                Some(now.owned.clone())
            } else {
                changed(before, &now, |sent| &sent.owned)
            },
            is_full,
        };
        self.fields = Some(now);
        heartbeat
    }

    /// A heartbeat without optional fields. With a negative epoch it leaves the group.
    pub(super) fn empty_heartbeat(member_id: &Arc<str>, epoch: i32) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            member_id: Arc::clone(member_id),
            epoch,
            ..ConsumerHeartbeat::default()
        }
    }
}

fn changed<T: PartialEq + Clone>(
    before: Option<&Fields>,
    now: &Fields,
    field: fn(&Fields) -> &T,
) -> Option<T> {
    let now = field(now);
    let same = before.is_some_and(|sent| field(sent) == now);
    (!same).then(|| now.clone())
}
