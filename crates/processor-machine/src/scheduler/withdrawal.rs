//! Takes one record out of the schedule, so that an operator can give it up.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *slot* is the right to run one of a route's concurrent handler calls. A record is *deferred* if
//! it was too large for the memory budget, has failed, and was dropped from memory to make room.
//! Its partition reads it again after its backoff.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::work::{Call, CallStage, Purpose};
use super::{Scheduler, Work};
use crate::queue::Batch;
use crate::segments::Stored;
use crate::state::{Finish, State};

/// The result of [`Scheduler::withdraw`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Withdrawal<T> {
    /// The record counts as running, without a slot.
    Taken(Box<Work<T>>),
    /// The record is in a call, or has to be read again.
    Busy,
    /// The record is in the open transaction, which may commit it.
    InTransaction,
    /// The record has finished, or its partition is not assigned.
    NotUnfinished,
}

impl<T> Scheduler<T> {
    /// Takes the record at `offset` out of the schedule, so that an operator can give it up. A
    /// staged record loses its outputs. This takes time in proportion to the number of unfinished
    /// records.
    ///
    /// After a rewind, one offset can name several records. This takes the one that was received
    /// first. No commit depends on it, but it may hold the key of later records.
    pub fn withdraw(&mut self, name: &TopicPartition, offset: i64, now: Instant) -> Withdrawal<T> {
        let Some(&id) = self.by_name.get(name) else {
            return Withdrawal::NotUnfinished;
        };
        let Some(tracker) = self.partitions[id].tracker() else {
            return Withdrawal::NotUnfinished;
        };
        let is_wanted = |stored: &Stored<'_>| match stored.state() {
            // A skipped record has no outputs, and only waits for the next commit.
            State::Staged(outputs) if outputs.how == Finish::Skipped && !outputs.is_selected => {
                false
            }
            _ => stored.receipt().offset == offset,
        };
        let found = tracker
            .all()
            .filter_map(|records| records.from(0).find(is_wanted));
        let Some(stored) = found.min_by_key(|stored| stored.receipt()) else {
            return Withdrawal::NotUnfinished;
        };
        // The open transaction has selected the outputs, and may still commit them.
        if matches!(stored.state(), State::Staged(outputs) if outputs.is_selected) {
            return Withdrawal::InTransaction;
        }
        let receipt = stored.receipt();
        // `recall` takes the record if it is staged. Any other record that can be taken is in a
        // backoff or in the partition's queue.
        if let Some((work, _)) = self.recall(id, receipt.number, now) {
            return Withdrawal::Taken(Box::new(work));
        }
        let has_record = |batch: &Batch<T>| batch.records().any(|record| record.receipt == receipt);
        let mut in_backoff =
            self.extract_backoffs(|other, _, batch| other == id && has_record(batch));
        let partition = &mut self.partitions[id];
        let found = in_backoff.pop().map(|(_, batch)| batch);
        let found = found.or_else(|| partition.queue.take_containing(receipt));
        let Some((record, rest)) = found.and_then(|batch| batch.without(receipt)) else {
            // The record is in a call, or deferred. Ending a deferred record's backoff lets the
            // partition read it again now, so that the caller's next attempt can find it.
            if let Some(deferred) = &mut partition.assigned.deferred {
                deferred.retry_at = None;
            }
            self.refresh(id);
            return Withdrawal::Busy;
        };
        // The other records of the same call still need their retry.
        if let Some(rest) = rest {
            partition.queue.push_retry(rest);
        }
        Withdrawal::Taken(Box::new(self.dismissal(id, Batch::single(record), now)))
    }

    /// Whether the producer is writing the dead letter of the record at `offset`. This takes time
    /// in proportion to the number of unfinished records.
    #[doc(hidden)]
    pub fn awaits_dead_letter(&self, name: &TopicPartition, offset: i64) -> bool {
        let id = self.by_name.get(name);
        let Some(tracker) = id.and_then(|&id| self.partitions[id].tracker()) else {
            return false;
        };
        let is_wanted = |stored: &Stored<'_>| stored.receipt().offset == offset;
        let Some(stored) = tracker.unfinished.from(0).find(is_wanted) else {
            return false;
        };
        matches!(stored.state(), State::Writing(write) if write.how == Finish::DeadLettered)
    }

    /// Counts a record as running without a slot or a handler call, so that the caller can give it
    /// up.
    pub(super) fn dismissal(&mut self, id: usize, batch: Batch<T>, now: Instant) -> Work<T> {
        let route = self.partitions[id].route;
        let mut call = Call::new(route, self.last_call_id, Purpose::Dismissal, 1, now);
        call.stage = CallStage::WithoutSlot;
        let owner = self.run(id, &batch);
        self.derive(id);
        Work::new(call, owner, batch)
    }
}
