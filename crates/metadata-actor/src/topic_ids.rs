//! Tracks the id of each topic name, to detect recreated topics (KIP-516). See
//! `docs/design/fetching.md#topic-ids`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::TOPIC_ID_RETENTION;
use buffer_actor::messages::IdChange;
use uuid::Uuid;

/// After a topic's id has changed, the client returns to the previous id only if this many
/// consecutive Metadata responses carry it. Requests rotate among the brokers, so one broker with
/// stale metadata cannot cause that alone.
const RETURN_RESPONSES: u32 = 3;
/// After a topic's id has changed, the client returns to the previous id only if Metadata responses
/// keep carrying it for this long. Until then, the responses may come from brokers that have not
/// yet learned that the topic was recreated.
const RETURN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Default)]
pub(super) struct TopicIdHistory(HashMap<Arc<str>, Ids>);

#[derive(Debug, Clone, Copy, Default)]
struct Ids {
    /// The topic's current id, or the nil UUID if the brokers do not support topic ids.
    current: Uuid,
    previous: Uuid,
    /// Set while consecutive Metadata responses carry the topic's previous id: when the first of
    /// them arrived, and how many there were.
    returning: Option<(Instant, u32)>,
    /// Whether the topic was assigned while its id came from the cache, and no Metadata response
    /// has confirmed that id since.
    is_unconfirmed: bool,
    /// The id that the topic had when one of its partitions was last unassigned, and the time of
    /// that unassignment.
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
    /// The id is the one that the topic had before its last id change. Further responses will show
    /// whether this broker's metadata is stale or the earlier id is valid again.
    Previous,
}

/// The action that is needed when a topic becomes assigned, depending on whether its cached id can
/// be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AssignedTopicId {
    /// No action is needed: the topic has no cached id, or the id is the same as when the group
    /// recently revoked the topic's partitions.
    Ready,
    /// A metadata refresh is needed, because the topic may have been recreated since its id was
    /// cached.
    Unconfirmed,
    /// The topic's id changed between the revocation and the new assignment, so the offsets that
    /// this member committed may belong to the deleted topic.
    Changed,
}

impl TopicIdHistory {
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

    /// Records that a topic with no assigned partitions gets its first one, and returns whether its
    /// cached id can be trusted. If the group revoked the topic's partitions recently and the id
    /// has changed since, the topic counts as recreated while it was assigned.
    pub(super) fn assign(&mut self, now: Instant, name: &str, by_group: bool) -> AssignedTopicId {
        let Some(ids) = self.0.get_mut(name).filter(|ids| !ids.current.is_nil()) else {
            return AssignedTopicId::Ready;
        };
        if by_group
            && let Some((released_id, released_at)) = ids.released
            && now < released_at + TOPIC_ID_RETENTION
        {
            if released_id == ids.current {
                return AssignedTopicId::Ready;
            }
            return AssignedTopicId::Changed;
        }
        ids.is_unconfirmed = true;
        AssignedTopicId::Unconfirmed
    }

    /// Forgets the ids of the topics that the consumer has not needed for [`TOPIC_ID_RETENTION`],
    /// and returns the names of those topics, in no order.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        is_used: impl Fn(&Arc<str>) -> bool,
    ) -> Vec<Arc<str>> {
        let expired = self.0.extract_if(|name, ids| {
            if is_used(name) {
                ids.unused_since = None;
                return false;
            }
            let unused_since = *ids.unused_since.get_or_insert(now);
            unused_since + TOPIC_ID_RETENTION <= now
        });
        expired.map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::start;
    use super::*;

    /// A topic's new id is adopted at once. The client returns to the previous id only if three or
    /// more consecutive Metadata responses carry it, and the first and last of them are at least
    /// one second apart.
    #[test]
    fn briefly_stale_metadata_does_not_bring_back_the_old_id_of_a_recreated_topic() {
        let (mut ids, start) = (TopicIdHistory::default(), start());
        let changed = TopicId::Changed(IdChange::WhileAssigned);
        for (second, id, expected) in [
            (0, 0, TopicId::Current),
            (0, 7, TopicId::Current),
            (0, 0, TopicId::Current),
            (0, 8, changed),
            // The id has changed from 7 to 8. Two responses with the previous id 7 are too few for
            // the client to return to it.
            (0, 7, TopicId::Previous),
            (5, 7, TopicId::Previous),
            (5, 8, TopicId::Current),
            // Three responses with the previous id 7 in the same instant are not enough either. The
            // client returns to that id only when the responses span one second.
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

    /// The two topic ids are compared only if the group assigns the topic again within five
    /// minutes. After a longer time, or with manual assignment, the cached id only needs to be
    /// confirmed by a metadata refresh.
    #[test]
    fn topic_recreated_between_its_revocation_and_its_reassignment_by_the_group_is_detected() {
        let (mut ids, now) = (TopicIdHistory::default(), start());
        ids.classify(now, &"t".into(), Uuid::from_u128(7));
        ids.release(now, "t");
        ids.classify(now, &"t".into(), Uuid::from_u128(8));
        assert_eq!(ids.assign(now, "t", true), AssignedTopicId::Changed);
        assert_eq!(ids.assign(now, "t", false), AssignedTopicId::Unconfirmed);
        assert_eq!(
            ids.assign(now + TOPIC_ID_RETENTION, "t", true),
            AssignedTopicId::Unconfirmed
        );
    }

    #[test]
    fn cached_id_of_a_topic_is_forgotten_after_five_minutes_without_use() {
        let (mut ids, now) = (TopicIdHistory::default(), start());
        for name in ["used", "unused"] {
            ids.classify(now, &name.into(), Uuid::nil());
        }
        let is_used = |name: &Arc<str>| &**name == "used";
        assert!(ids.expire(now, is_used).is_empty());
        assert_eq!(
            ids.expire(now + TOPIC_ID_RETENTION, is_used),
            [Arc::from("unused")]
        );
    }
}
