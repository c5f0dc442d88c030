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
use crate::segments::{Receipt, Stored};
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

/// Whether the record was skipped, and only waits for the next transaction. It has no outputs.
fn is_skipped(stored: &Stored<'_>) -> bool {
    match stored.state() {
        State::Staged(outputs) => outputs.how == Finish::Skipped && !outputs.is_selected,
        _ => false,
    }
}

impl<T> Scheduler<T> {
    /// The record at `offset` that an operator can give up. This takes time in proportion to the
    /// number of unfinished records.
    ///
    /// After a rewind, one offset can name several records. This returns the one that was received
    /// first. No commit depends on it, but it may hold the key of later records.
    #[doc(hidden)]
    pub fn find_withdrawable(&self, name: &TopicPartition, offset: i64) -> Option<Receipt> {
        let id = *self.by_name.get(name)?;
        let tracker = self.partitions[id].tracker()?;
        let is_wanted =
            |stored: &Stored<'_>| stored.receipt().offset == offset && !is_skipped(stored);
        let found = tracker
            .all()
            .filter_map(|records| records.from(0).find(is_wanted));
        found.map(Stored::receipt).min()
    }

    /// Takes the record at `offset` out of the schedule, so that an operator can give it up. If the
    /// offset names several records after a rewind, this takes the one that was received first. A
    /// staged record loses its outputs. This takes time in proportion to the number of unfinished
    /// records.
    pub fn withdraw(&mut self, name: &TopicPartition, offset: i64, now: Instant) -> Withdrawal<T> {
        match self.find_withdrawable(name, offset) {
            Some(receipt) => self.withdraw_record(name, receipt, now),
            None => Withdrawal::NotUnfinished,
        }
    }

    /// Like [`withdraw`](Self::withdraw), for the record with this receipt.
    #[doc(hidden)]
    pub fn withdraw_record(
        &mut self,
        name: &TopicPartition,
        receipt: Receipt,
        now: Instant,
    ) -> Withdrawal<T> {
        let Some(&id) = self.by_name.get(name) else {
            return Withdrawal::NotUnfinished;
        };
        let Some(tracker) = self.partitions[id].tracker() else {
            return Withdrawal::NotUnfinished;
        };
        let Some(stored) = tracker.get(receipt.number) else {
            return Withdrawal::NotUnfinished;
        };
        if is_skipped(&stored) {
            return Withdrawal::NotUnfinished;
        }
        // The open transaction has selected the outputs, and may still commit them.
        if matches!(stored.state(), State::Staged(outputs) if outputs.is_selected) {
            return Withdrawal::InTransaction;
        }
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
