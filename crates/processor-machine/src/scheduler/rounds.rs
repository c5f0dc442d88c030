//! Tracks which partitions have leased records, and which of those need a turn in the next intake
//! round.
//!
//! In a large assignment, the lease of a partition that takes no records is *deferred*: the
//! consumer keeps it, but does not offer it again until the scheduler *recalls* it. Every way out
//! of [`Backlog::Deferred`] is a recall, so no lease can be forgotten.
//!
//! A partition's *lease* is its fetched records that the consumer has ready to deliver. An *intake
//! round* is one pass in which the processor takes records from the consumer. A partition has a
//! *turn* in a round if the consumer offers it those records.

use kafka_types::TopicPartition;

use super::Scheduler;
use super::changes::List;

/// Offering the records of this many partitions in each round costs less than deferring their
/// leases.
const ALWAYS_OFFERED: usize = 32;

/// Whether the consumer has leased records of a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Backlog {
    #[default]
    None,
    /// The consumer had records of this partition at the end of the previous intake round.
    Known,
    /// The consumer has offered records of this partition in the current intake round, or will in
    /// the next.
    Offered,
    /// The consumer has records of this partition, and does not offer them.
    Deferred,
}

impl<T> Scheduler<T> {
    /// Changes what is known about the partition's lease. Ending a deferral recalls the lease.
    pub(super) fn set_backlog(&mut self, id: usize, backlog: Backlog) {
        let partition = &mut self.partitions[id];
        let previous = partition.assigned.backlog;
        partition.assigned.backlog = backlog;
        if previous == Backlog::Deferred {
            self.recalled
                .push((partition.assigned.served, partition.name.clone()));
        }
        if backlog == Backlog::Offered {
            self.changes.add_to(List::Round, id);
        }
    }

    /// Gives the partition a turn in the next round.
    #[inline]
    pub(super) fn recall_lease(&mut self, id: usize) {
        if self.partitions[id].assigned.backlog == Backlog::Deferred {
            self.set_backlog(id, Backlog::Offered);
        }
    }

    /// Defers the partition's lease if that is worthwhile. Call it after [`quota`](Self::quota) has
    /// returned `None`.
    ///
    /// If this returns `true`, the partition needs no further turn until
    /// [`begin_round`](Self::begin_round) returns it. Report it as [`exhausted`](Self::exhausted)
    /// if its lease ends before that.
    #[doc(alias = "defer_lease")]
    pub fn park(&mut self, name: &TopicPartition) -> bool {
        if self.size() <= ALWAYS_OFFERED {
            return false;
        }
        let Some(&id) = self.by_name.get(name) else {
            return false;
        };
        if self.wants_records(id) {
            return false;
        }
        self.set_backlog(id, Backlog::Deferred);
        true
    }

    /// Returns the partitions with deferred leases that need a turn again, the least recently
    /// served first. They should precede the others.
    pub fn begin_round(&mut self) -> Vec<TopicPartition> {
        // Freed memory may let full partitions continue. Deriving their state recalls their leases.
        for id in self.contenders() {
            self.derive(id);
        }
        self.recalled.sort_by_key(|(served, _)| *served);
        self.recalled.drain(..).map(|(_, name)| name).collect()
    }

    /// Notes that the consumer has no more leased records of the partition.
    pub fn exhausted(&mut self, name: &TopicPartition) {
        if let Some(&id) = self.by_name.get(name) {
            self.end_backlog(id);
        }
    }

    fn end_backlog(&mut self, id: usize) {
        self.set_backlog(id, Backlog::None);
        self.refresh(id);
    }

    /// Ends an intake round. A partition that has requested no quota in it has no backlog, unless
    /// its lease is deferred.
    pub fn end_round(&mut self) {
        let mut ended = Vec::new();
        self.changes.retain(List::Round, |id| {
            let Some(partition) = self.partitions.get_mut(id) else {
                return false;
            };
            match partition.assigned.backlog {
                Backlog::Offered => {
                    partition.assigned.backlog = Backlog::Known;
                    true
                }
                // The consumer has offered none of the partition's records in this round.
                Backlog::Known => {
                    ended.push(id);
                    false
                }
                Backlog::None | Backlog::Deferred => false,
            }
        });
        ended.sort_unstable();
        for id in ended {
            self.end_backlog(id);
        }
    }

    /// Forgets the backlog of every partition. Call this when rounds stop for a while, or a
    /// partition would keep its claim to the next handler call for records that do not come.
    pub fn interrupt_rounds(&mut self) {
        for id in self.all() {
            if self.partitions[id].assigned.backlog != Backlog::None {
                self.end_backlog(id);
            }
        }
    }
}
