//! Chooses the offset with which a partition that has nothing stored is [renewed](crate::renewal),
//! so that no newer one is overwritten.
//!
//! A commit of positions has an offset for every partition, but one of stored offsets, which
//! partition streams use too, would omit a quiet partition indefinitely. If only this member
//! commits for the partition, the commit repeats the last offset. If another client may do so too,
//! the machine looks the offset up first, and writes back what the group has.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::{CommittedOffset, PartitionState};
use kafka_types::TopicPartition;
use uuid::Uuid;

use crate::commit::{BoundOffset, BoundOffsets, GroupOffset, Lookups};
use crate::model::OffsetAndMetadata;
use crate::renewal::RenewalSchedule;

/// How long an offset is left to another client that has changed it. Kafka has no conditional
/// commit, so a renewal would overwrite a commit that follows its lookup. The value is half of the
/// shortest retention.
const GIVE_WAY: Duration = Duration::from_secs(30);

/// What a renewal needs to know of an owned partition.
pub(super) trait OwnedPartition {
    fn name(&self) -> &TopicPartition;
    fn topic_id(&self) -> Option<Uuid>;
    fn has_position(&self) -> bool;
    fn has_delivered(&self) -> bool;
    /// The offset from which the assignment has started, or which it has committed since.
    fn group_offset(&self) -> Option<i64>;
    /// Whether no delivered record lies at or after `offset`.
    fn is_covered_by(&self, offset: i64) -> bool;
}

/// How the consumer came to own a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tenure {
    /// A KIP-848 group has assigned it, and rejects the commits of other consumers.
    Member,
    /// The application has assigned it, and any process may commit for it.
    Manual,
    /// Like `Manual`, but as with librdkafka, the consumer writes no offset that it has not
    /// committed itself.
    Reader,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OffsetSource {
    /// An OffsetFetch response.
    Inherited,
    Committed,
    /// Another client has committed the offset, at some time after this one.
    Foreign(Instant),
}

#[derive(Debug)]
struct LastOffset {
    offset: GroupOffset,
    source: OffsetSource,
    /// When the group was last known to have the offset.
    known_at: Instant,
    /// A commit has repeated the offset.
    is_repeated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The latest offset of each owned partition, with its metadata.
    last: BTreeMap<TopicPartition, LastOffset>,
    schedule: RenewalSchedule,
    /// The application has taken the group metadata, with which a transactional producer commits
    /// for this consumer.
    pub(super) is_identity_shared: bool,
}

impl Renewals {
    /// A response may be older than a commit of this consumer, so it never replaces one.
    pub(super) fn found(&mut self, name: &TopicPartition, offset: GroupOffset, now: Instant) {
        let has_offset = self
            .last
            .get(name)
            .is_some_and(|last| last.offset.next.is_some());
        if !(has_offset && self.schedule.has_committed(name)) {
            self.last.insert(
                name.clone(),
                LastOffset::new(offset, OffsetSource::Inherited, now),
            );
        }
    }

    /// Notes a commit when it begins, so that no renewal of an earlier offset can follow it.
    pub(super) fn sent(&mut self, name: &TopicPartition, offset: &BoundOffset, now: Instant) {
        let offset = GroupOffset {
            topic_id: offset.topic_id,
            next: Some(offset.next.clone()),
        };
        self.last.insert(
            name.clone(),
            LastOffset::new(offset, OffsetSource::Committed, now),
        );
        self.schedule.committed(name, now);
    }

    pub(super) fn forget(&mut self, name: &TopicPartition) {
        self.last.remove(name);
        self.schedule.forget(name);
    }

    pub(super) fn retain(&mut self, is_owned: impl Fn(&TopicPartition) -> bool) {
        self.last.retain(|name, _| is_owned(name));
        self.schedule.retain(is_owned);
    }

    /// The time from which the partition's offset is due; `None` if it was never committed or
    /// renewed.
    pub(super) fn recent_until(&self, name: &TopicPartition) -> Option<Instant> {
        self.schedule.recent_until(name)
    }

    /// Whether an acknowledgement is that of a renewal, which must not cover records that a seek
    /// has delivered again.
    pub(super) fn is_renewal(&self, name: &TopicPartition, offset: &BoundOffset) -> bool {
        self.last.get(name).is_some_and(|last| {
            last.is_repeated
                && last.offset.topic_id == offset.topic_id
                && last.offset.next.as_ref() == Some(&offset.next)
        })
    }

    /// Renews a partition that the commit `offsets` lacks, if it is due: in that commit, or else
    /// after one of the `lookups`.
    pub(super) fn add(
        &mut self,
        state: &impl OwnedPartition,
        tenure: Tenure,
        offsets: &mut BoundOffsets,
        lookups: &mut Lookups,
        now: Instant,
    ) {
        let name = state.name();
        let topic_id = state.topic_id();
        if self.schedule.is_recent(name, now) || !state.has_position() {
            return;
        }
        let mut repeated = None;
        if let Some(last) = self.last.get_mut(name) {
            // The OffsetFetch response can precede the topic's first metadata.
            last.offset.topic_id = last.offset.topic_id.or(topic_id);
            match (&last.offset.next, tenure) {
                (_, Tenure::Reader) if last.source != OffsetSource::Committed => return,
                _ if self.is_identity_shared => {}
                (None, _) => return,
                (Some(next), Tenure::Member) if last.is_current(state) => {
                    repeated = Some(BoundOffset::new(last.offset.topic_id, next.clone()));
                    last.is_repeated = true;
                    last.known_at = now;
                }
                (Some(_), _) => {}
            }
        }
        self.schedule.committed(name, now);
        if let Some(offset) = repeated {
            offsets.insert(name.clone(), offset);
        } else {
            lookups.insert(name.clone(), topic_id);
        }
    }

    /// Notes the result of a renewal's lookup, and returns the offset to write back, if that is
    /// safe.
    pub(super) fn looked_up(
        &mut self,
        state: &impl OwnedPartition,
        tenure: Tenure,
        found: GroupOffset,
        now: Instant,
    ) -> Option<BoundOffset> {
        let topic_id = found.topic_id;
        if topic_id != state.topic_id() || !state.has_position() {
            return None;
        }
        let last = self.last.get_mut(state.name())?;
        // A manual assignment leaves the group empty, so its offset can expire before the first
        // commit, which then restores it. Without a topic id, the offset may instead have been
        // deleted with its topic.
        let has_expired = found.next.is_none() && topic_id.is_some() && last.is_confirmed(state);
        // An unchanged offset keeps its leader epoch, which brokers do not always return.
        if !has_expired && !last.has(found.next.as_ref()) {
            *last = LastOffset::new(found, OffsetSource::Foreign(last.known_at), now);
        }
        last.known_at = now;
        let next = last.offset.next.as_ref()?;
        // The coordinator may still have the offset of a deleted topic of the same name.
        let is_of_predecessor = last.offset.topic_id.is_some_and(|id| Some(id) != topic_id);
        let is_contested =
            matches!(last.source, OffsetSource::Foreign(after) if now < after + GIVE_WAY);
        let is_of_another = last.source != OffsetSource::Committed
            && match tenure {
                // A transaction of the application may commit the delivered records at any time.
                Tenure::Member | Tenure::Manual => {
                    self.is_identity_shared && !state.is_covered_by(next.offset)
                }
                Tenure::Reader => true,
            };
        let is_safe = !(is_of_predecessor || is_contested || is_of_another);
        is_safe.then(|| BoundOffset::new(topic_id, next.clone()))
    }
}

impl LastOffset {
    const fn new(offset: GroupOffset, source: OffsetSource, known_at: Instant) -> Self {
        Self {
            offset,
            source,
            known_at,
            is_repeated: false,
        }
    }

    fn has(&self, found: Option<&OffsetAndMetadata>) -> bool {
        let own = self.offset.next.as_ref();
        own.map(|own| (own.offset, &own.metadata))
            == found.map(|found| (found.offset, &found.metadata))
    }

    /// Whether a member can take the group to have this offset without a lookup.
    fn is_current(&self, state: &impl OwnedPartition) -> bool {
        let may_be_outdated = match self.source {
            // An application that receives records and commits none may commit them elsewhere.
            OffsetSource::Inherited => state.has_delivered(),
            OffsetSource::Committed => false,
            OffsetSource::Foreign(_) => true,
        };
        !may_be_outdated && self.is_confirmed(state)
    }

    /// Whether the partition's current assignment has started from this offset, or has committed it
    /// successfully.
    fn is_confirmed(&self, state: &impl OwnedPartition) -> bool {
        self.offset.topic_id == state.topic_id()
            && state.group_offset() == self.offset.next.as_ref().map(|next| next.offset)
    }
}

impl OwnedPartition for Arc<PartitionState> {
    fn name(&self) -> &TopicPartition {
        PartitionState::name(self)
    }

    fn topic_id(&self) -> Option<Uuid> {
        PartitionState::topic_id(self)
    }

    fn has_position(&self) -> bool {
        self.offsets().given.is_some()
    }

    fn has_delivered(&self) -> bool {
        PartitionState::has_delivered(self)
    }

    fn group_offset(&self) -> Option<i64> {
        PartitionState::group_offset(self)
    }

    fn is_covered_by(&self, offset: i64) -> bool {
        let next = self.after_markers(CommittedOffset {
            offset,
            leader_epoch: None,
        });
        !self.has_delivered() || Some(next.offset) >= self.offsets().given
    }
}

#[cfg(test)]
mod tests;
