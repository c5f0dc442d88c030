//! Tracks the id of each topic name, to detect recreated topics (KIP-516). See `docs/decisions/fetching.md#topic-ids`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::messages::IdChange;
use uuid::Uuid;

/// After a topic's id has changed, its previous id is accepted again only if this many consecutive Metadata responses
/// carry it. Requests rotate among the brokers, so a single broker with stale metadata does not reach the count.
const RETURN_RESPONSES: u32 = 3;
/// A topic's previous id is accepted again only if Metadata responses have carried it for this long, which gives a
/// topic's recreation time to propagate to all brokers.
const RETURN_AFTER: Duration = Duration::from_secs(1);
/// How long a topic's id is remembered after the consumer last used the topic. The time covers a rebalance with the
/// default `max.poll.interval.ms`.
const RETENTION: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Default)]
pub(super) struct TopicIds(BTreeMap<Arc<str>, Ids>);

#[derive(Debug, Clone, Copy, Default)]
struct Ids {
    /// The topic's current id, or the nil UUID if the brokers do not support topic ids.
    current: Uuid,
    previous: Uuid,
    /// Set while consecutive Metadata responses carry the topic's previous id: when the first of them arrived, and how
    /// many there were.
    returning: Option<(Instant, u32)>,
    /// Whether the topic was assigned while its id came from the cache, and no Metadata response has confirmed that id
    /// since.
    is_unconfirmed: bool,
    /// The id that the topic had when one of its partitions was last unassigned, and the time of that unassignment.
    released: Option<(Uuid, Instant)>,
    unused_since: Option<Instant>,
}

/// How a topic's id in a Metadata response compares with the id that is known for the topic's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicId {
    /// The id is the known one, or the first for this name.
    Current,
    /// The name now refers to a different topic.
    Changed(IdChange),
    /// The id is the one that the topic had before its last id change. Further responses will show whether this
    /// broker's metadata is stale or the earlier id is valid again.
    Previous,
}

/// The action that is needed when a topic becomes assigned, depending on whether its cached id can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assigned {
    /// The assignment needs no further action.
    Ready,
    /// A refresh is needed, because the cached id may be stale.
    Unconfirmed,
    /// The topic's id changed between the revocation and the new assignment, so the offsets that this member committed
    /// may belong to the deleted topic.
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

    /// Records that a topic goes from no assigned partitions to at least one. If a group assigns the topic again soon
    /// after revoking it, an id change in between is treated as if the topic had stayed assigned.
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
            // Two responses with the previous topic id are too few for that id to be accepted again.
            (0, 7, TopicId::Previous),
            (5, 7, TopicId::Previous),
            (5, 8, TopicId::Current),
            // Three responses with the previous topic id are not enough either, until they span one second.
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
    fn topic_id_change_while_unassigned_is_reported_only_if_the_group_soon_reassigns_the_topic() {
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
    fn cached_ids_of_unused_topics_expire() {
        let (mut ids, now) = (TopicIds::default(), start());
        for name in ["used", "unused"] {
            ids.classify(now, &name.into(), Uuid::nil());
        }
        let is_used = |name: &Arc<str>| &**name == "used";
        assert!(ids.expire(now, is_used).is_empty());
        assert_eq!(ids.expire(now + RETENTION, is_used), [Arc::from("unused")]);
    }
}
