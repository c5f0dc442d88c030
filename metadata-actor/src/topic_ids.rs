//! Tracks the id of each topic name, to detect recreated topics (KIP-516). See `docs/decisions/fetching.md#topic-ids`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::messages::IdChange;
use uuid::Uuid;

/// The previous id is accepted again after this many consecutive responses. Requests rotate among the brokers, so a single broker
/// with stale metadata does not reach the count.
const RETURN_RESPONSES: u32 = 3;
/// Those responses must span this long, which lets a recreation propagate.
const RETURN_AFTER: Duration = Duration::from_secs(1);
/// How long a topic is remembered after its last use. It covers a rebalance with the default `max.poll.interval.ms`.
const RETENTION: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Default)]
pub(super) struct TopicIds(BTreeMap<Arc<str>, Ids>);

#[derive(Debug, Clone, Copy, Default)]
struct Ids {
    /// Nil if the brokers have no topic ids.
    current: Uuid,
    previous: Uuid,
    /// The time of the first of the consecutive responses with the previous id, and their number.
    returning: Option<(Instant, u32)>,
    /// The topic was assigned with a cached id, and no response has arrived since.
    is_unconfirmed: bool,
    /// The id when a partition was last unassigned, and the time.
    released: Option<(Uuid, Instant)>,
    unused_since: Option<Instant>,
}

/// How the id in a response compares with the known one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicId {
    /// The id is the known one, or the first for this name.
    Current,
    /// The name now refers to a different topic.
    Changed(IdChange),
    /// The id is the previous one. Further responses show whether the broker's metadata is stale or the topic is back.
    Previous,
}

/// What the assignment of a topic requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assigned {
    /// The assignment needs no further action.
    Ready,
    /// A refresh is needed, because the cached id may be stale.
    Unconfirmed,
    /// The id changed during the rebalance: this member may have committed offsets of the old topic.
    Changed,
}

impl TopicIds {
    pub(super) fn classify(&mut self, now: Instant, name: &Arc<str>, id: Uuid) -> TopicId {
        let ids = self.0.entry(Arc::clone(name)).or_default();
        if ids.current.is_nil() {
            ids.current = id;
        }
        if id.is_nil() || id == ids.current {
            ids.is_unconfirmed = false;
            ids.returning = None;
            return TopicId::Current;
        }
        if id == ids.previous {
            let (since, responses) = ids.returning.get_or_insert((now, 0));
            *responses += 1;
            if *responses < RETURN_RESPONSES || now < *since + RETURN_AFTER {
                return TopicId::Previous;
            }
        }
        ids.returning = None;
        ids.previous = std::mem::replace(&mut ids.current, id);
        TopicId::Changed(if std::mem::take(&mut ids.is_unconfirmed) {
            IdChange::AroundAssignment
        } else {
            IdChange::WhileAssigned
        })
    }

    /// Records that a partition of the topic was unassigned.
    pub(super) fn release(&mut self, now: Instant, name: &str) {
        if let Some(ids) = self.0.get_mut(name).filter(|ids| !ids.current.is_nil()) {
            ids.released = Some((ids.current, now));
        }
    }

    /// Records that the topic's first partition is assigned. A group member that gets a topic back counts as having read it
    /// throughout.
    pub(super) fn assign(&mut self, now: Instant, name: &str, by_group: bool) -> Assigned {
        let Some(ids) = self.0.get_mut(name).filter(|ids| !ids.current.is_nil()) else {
            return Assigned::Ready;
        };
        match ids
            .released
            .filter(|(_, at)| by_group && now < *at + RETENTION)
        {
            Some((id, _)) if id == ids.current => Assigned::Ready,
            Some(_) => Assigned::Changed,
            None => {
                ids.is_unconfirmed = true;
                Assigned::Unconfirmed
            }
        }
    }

    /// Removes and returns the topics that have not been used for [`RETENTION`].
    pub(super) fn expire(
        &mut self,
        now: Instant,
        is_used: impl Fn(&Arc<str>) -> bool,
    ) -> Vec<Arc<str>> {
        let expired = self.0.extract_if(.., |name, ids| {
            ids.unused_since = (!is_used(name)).then(|| ids.unused_since.unwrap_or(now));
            ids.unused_since
                .is_some_and(|since| since + RETENTION <= now)
        });
        expired.map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::start;
    use super::*;

    #[test]
    fn f012_new_topic_id_is_accepted_at_once_and_previous_id_only_if_it_persists() {
        let (mut ids, start) = (TopicIds::default(), start());
        let changed = TopicId::Changed(IdChange::WhileAssigned);
        for (second, id, expected) in [
            (0, 0, TopicId::Current),
            (0, 7, TopicId::Current),
            (0, 0, TopicId::Current),
            (0, 8, changed),
            // Two responses are too few.
            (0, 7, TopicId::Previous),
            (5, 7, TopicId::Previous),
            (5, 8, TopicId::Current),
            // Three responses within one second span too little time.
            (6, 7, TopicId::Previous),
            (6, 7, TopicId::Previous),
            (6, 7, TopicId::Previous),
            (7, 7, changed),
            (7, 8, TopicId::Previous),
            (7, 9, changed),
        ] {
            let now = start + Duration::from_secs(second);
            let classified = ids.classify(now, &"t".into(), Uuid::from_u128(id));
            assert_eq!(classified, expected, "id {id} at {second} s");
        }
    }

    #[test]
    fn topic_id_change_between_assignments_is_reported_only_within_a_rebalance() {
        let (mut ids, now) = (TopicIds::default(), start());
        ids.classify(now, &"t".into(), Uuid::from_u128(7));
        ids.release(now, "t");
        ids.classify(now, &"t".into(), Uuid::from_u128(8));
        assert_eq!(ids.assign(now, "t", true), Assigned::Changed);
        assert_eq!(ids.assign(now, "t", false), Assigned::Unconfirmed);
        assert_eq!(
            ids.assign(now + RETENTION, "t", true),
            Assigned::Unconfirmed
        );
    }

    #[test]
    fn unused_topics_expire() {
        let (mut ids, now) = (TopicIds::default(), start());
        for name in ["used", "unused"] {
            ids.classify(now, &name.into(), Uuid::nil());
        }
        let is_used = |name: &Arc<str>| &**name == "used";
        assert!(ids.expire(now, is_used).is_empty());
        assert_eq!(ids.expire(now + RETENTION, is_used), [Arc::from("unused")]);
    }
}
