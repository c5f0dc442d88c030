//! Starts a stopping share group's last deliveries, whatever holds its route back. The broker would
//! drop one that is released.
//!
//! Once the route has *exempt* records, no pause or limit applies for the rest of the stop, and a
//! hold delays only retries. The route therefore takes no other records, and forgets the others
//! that wait or fail. The broker delivers each of them again.
//!
//! A *last delivery* is one that has reached the group's delivery count limit. A *route* is a set
//! of partitions that share a handler and its limits. A *hold* is a time in which a route starts no
//! call. A *drain* is the time in which a partition's calls may end before it is released.

use std::collections::BTreeSet;

use super::last_deliveries::RecordId;
use crate::queue::{Batch, PendingRecord};
use crate::scheduler::partition::Partition;
use crate::scheduler::{RouteId, Scheduler};

impl<T> Scheduler<T> {
    /// Exempts the unfinished `records`, if one of them may have had no call yet. Returns whether
    /// that exempts a new one.
    #[doc(hidden)]
    pub fn exempt(&mut self, records: BTreeSet<RecordId>) -> bool {
        let is_waiting = |record: &RecordId| {
            !self.routes[RouteId::ONLY.0].exempt.contains(record)
                && self
                    .get(&record.1)
                    .is_some_and(|partition| partition.untried() > 0)
        };
        if self.is_halted() || !records.iter().any(is_waiting) {
            return false;
        }
        self.revision += 1;
        self.end_turn(RouteId::ONLY);
        // The other records are forgotten, first those in backoff and then those in the queues.
        let is_other = |_, partition: &_, batch: &_| !includes(&records, partition, batch);
        for (id, mut batch) in self.extract_backoffs(is_other) {
            for record in batch.records_mut() {
                self.remove(id, record);
            }
        }
        for id in Vec::from_iter(self.by_name.values().copied()) {
            for mut record in self.partitions[id].queue.take_all() {
                if contains(&records, &self.partitions[id], &record) {
                    self.partitions[id].queue.push(record);
                } else {
                    self.remove(id, &mut record);
                }
            }
            // The drain may have closed the partition, because a call as long as the recent ones
            // would not end in time.
            self.partitions[id].assigned.is_open = true;
            self.refresh(id);
        }
        self.routes[RouteId::ONLY.0].exempt = records;
        true
    }

    /// Whether a record waits for its first call.
    pub(in crate::scheduler) fn has_untried(&self) -> bool {
        self.occupied()
            .any(|(_, partition)| partition.untried() > 0)
    }

    /// Whether a failed call gets no retry, because only exempt records may start.
    pub(in crate::scheduler) fn is_displaced(&self, id: usize, batch: &Batch<T>) -> bool {
        let route = self.route_of(id);
        route.is_exempt() && !includes(&route.exempt, &self.partitions[id], batch)
    }
}

/// Whether any record of the partition's `batch` is among `records`.
fn includes<T>(records: &BTreeSet<RecordId>, partition: &Partition<T>, batch: &Batch<T>) -> bool {
    batch
        .records()
        .any(|record| contains(records, partition, record))
}

fn contains<T>(
    records: &BTreeSet<RecordId>,
    partition: &Partition<T>,
    record: &PendingRecord<T>,
) -> bool {
    records.contains(&(record.receipt.offset, partition.name.clone()))
}
