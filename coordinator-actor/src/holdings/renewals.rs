//! Repeats the group's offset for a partition that has nothing stored, so that it does not expire.
//!
//! Under KIP-848 the broker counts an offset's retention from its last commit. A commit of positions has an offset for every partition,
//! but one of stored offsets, which partition streams use too, would omit a quiet partition indefinitely.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use buffer_actor::PartitionState;
use kafka_types::TopicPartition;

use crate::commit::{BoundOffset, BoundOffsets};
use crate::renewal::RenewalSchedule;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// An OffsetFetch response.
    Inherited,
    Committed,
}

#[derive(Debug)]
struct Last {
    offset: BoundOffset,
    source: Source,
    /// Its latest commit was a renewal.
    is_renewal: bool,
}

#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The latest offset of each owned partition, with its metadata.
    last: BTreeMap<TopicPartition, Last>,
    schedule: RenewalSchedule,
}

impl Renewals {
    /// A response may be older than a commit of this member, so it never replaces one.
    pub(super) fn found(&mut self, name: &TopicPartition, offset: BoundOffset) {
        if !self.schedule.has_committed(name) {
            self.insert(name, offset, Source::Inherited);
        }
    }

    /// Notes a commit when it begins, so that no renewal of an earlier offset can follow it.
    pub(super) fn sent(&mut self, name: &TopicPartition, offset: &BoundOffset, now: Instant) {
        self.insert(name, offset.clone(), Source::Committed);
        self.schedule.committed(name, now);
    }

    fn insert(&mut self, name: &TopicPartition, offset: BoundOffset, source: Source) {
        let last = Last {
            offset,
            source,
            is_renewal: false,
        };
        self.last.insert(name.clone(), last);
    }

    pub(super) fn forget(&mut self, name: &TopicPartition) {
        self.last.remove(name);
        self.schedule.forget(name);
    }

    /// Whether an acknowledgement is that of a renewal, which must not cover records that a seek has delivered again.
    pub(super) fn is_renewal(&self, name: &TopicPartition, offset: &BoundOffset) -> bool {
        (self.last.get(name)).is_some_and(|last| last.is_renewal && last.offset == *offset)
    }

    /// Adds the offsets that are due for those of these partitions that the commit lacks.
    pub(super) fn add_to(
        &mut self,
        offsets: &mut BoundOffsets,
        states: &[Arc<PartitionState>],
        now: Instant,
    ) {
        for state in states {
            let name = state.name();
            if !offsets.contains_key(name)
                && !self.schedule.is_recent(name, now)
                && let Some(last) = self.last.get_mut(name)
            {
                // The OffsetFetch response can precede the topic's first metadata.
                last.offset.topic_id = last.offset.topic_id.or(state.topic_id());
                if last.is_current(state) {
                    last.is_renewal = true;
                    self.schedule.committed(name, now);
                    offsets.insert(name.clone(), last.offset.clone());
                }
            }
        }
    }
}

impl Last {
    fn is_current(&self, state: &PartitionState) -> bool {
        // An application that receives records and commits none may commit them elsewhere, such as in its own transactions.
        let may_be_outdated = self.source == Source::Inherited && state.has_delivered();
        !may_be_outdated
            && self.offset.topic_id == state.topic_id()
            && state.group_offset() == Some(self.offset.next.offset)
            && state.offsets().given.is_some()
    }
}
