//! Stops each partition at the end offset that it had when it was assigned, for `until_end`.
//!
//! A processor with that setting is a *job*. A *rewind* is a jump of the consumer's position to
//! offsets that it has already read, or into a recreated topic.

use kafka_types::TopicPartition;

use super::Scheduler;
use super::partition::Partition;
use crate::tracker::Tracker;

/// Identifies a lookup of a partition's end. It changes with each reassignment and rewind, which
/// make the result of an earlier lookup stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lookup(u64);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum End {
    /// The processor is not a job.
    #[default]
    Unbounded,
    /// The partition takes no records yet.
    Unknown(Lookup),
    /// The end offset, and the lookup that has found it.
    At(i64, Lookup, Cut),
}

/// What happens to the records after the end that the last poll has delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cut {
    /// The records after the end are dropped, so the end cannot be raised.
    Final,
    /// The records after the end are processed, so the partition can continue to a later end.
    Provisional,
}

/// How far a partition is from its end. Later variants are closer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Progress {
    /// Records before the partition's end have yet to be admitted.
    Reading,
    /// All records of the partition have been admitted, and some are unfinished.
    Handling,
    /// The partition started beyond its end, which may mean that its committed offset is out of
    /// range.
    Beyond,
    /// Every record before the partition's end has finished.
    Finished,
}

impl<T> Partition<T> {
    fn position(&self) -> Option<i64> {
        self.tracker().and_then(Tracker::next_offset)
    }

    /// Whether all records before the end have been admitted, and none was dropped from memory to
    /// be read again.
    pub(super) fn has_ended(&self) -> bool {
        let End::At(end, ..) = self.assigned.end else {
            return false;
        };
        self.position() >= Some(end) && self.assigned.deferred.is_none()
    }

    fn is_beyond_end(&self) -> bool {
        matches!(self.assigned.end, End::At(end, ..) if self.position() > Some(end))
    }

    pub(super) fn may_read(&self) -> bool {
        !matches!(self.assigned.end, End::Unknown(_)) && !self.has_ended()
    }

    /// The offset from which the partition takes no more records.
    pub(super) const fn bound(&self) -> i64 {
        match self.assigned.end {
            End::At(end, _, Cut::Final) => end,
            End::Unbounded | End::Unknown(_) | End::At(_, _, Cut::Provisional) => i64::MAX,
        }
    }
}

impl<T> Scheduler<T> {
    /// Forgets the partition's end. After a truncation or in a recreated topic, the position might
    /// never reach it.
    pub(super) fn reset_end(&mut self, id: usize) {
        if self.limits.is_bounded {
            self.last_call_id += 1;
            self.partitions[id].assigned.end = End::Unknown(Lookup(self.last_call_id));
        }
    }

    /// Forgets the provisional ends, so that they are looked up again.
    pub fn reset_provisional_ends(&mut self) {
        for id in self.all() {
            if let End::At(_, _, Cut::Provisional) = self.partitions[id].assigned.end {
                self.reset_end(id);
            }
        }
    }

    /// The partitions whose end is unknown, and those that the consumer has read to the log end
    /// before it: their log has shrunk.
    pub fn ends_to_look_up(
        &self,
        is_at_log_end: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<(TopicPartition, Lookup)> {
        let wanted = self.partitions.iter().filter_map(|(_, partition)| {
            let lookup = match partition.assigned.end {
                End::Unknown(lookup) => lookup,
                End::At(_, lookup, _) if partition.may_read() && is_at_log_end(&partition.name) => {
                    lookup
                }
                End::Unbounded | End::At(..) => return None,
            };
            Some((partition.name.clone(), lookup))
        });
        wanted.collect()
    }

    /// Sets the partition's end to the result of `lookup`, unless that is stale. A known end can
    /// only move back.
    pub fn set_end(&mut self, name: &TopicPartition, lookup: Lookup, end: i64, cut: Cut) {
        let Some(&id) = self.by_name.get(name) else {
            return;
        };
        self.partitions[id].assigned.end = match self.partitions[id].assigned.end {
            End::Unknown(own) if own == lookup => End::At(end, lookup, cut),
            End::At(known, own, cut) if own == lookup => End::At(end.min(known), lookup, cut),
            _ => return,
        };
        self.refresh(id);
    }

    /// How far the partition is from its end.
    pub fn progress(&self, name: &TopicPartition) -> Progress {
        match self.get(name).filter(|partition| partition.has_ended()) {
            None => Progress::Reading,
            Some(partition) if partition.records() > 0 => Progress::Handling,
            Some(partition) if partition.is_beyond_end() => Progress::Beyond,
            Some(_) => Progress::Finished,
        }
    }
}
