//! Takes one record out of the schedule, so that an operator can give it up.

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
    pub fn withdraw(&mut self, name: &TopicPartition, offset: i64, now: Instant) -> Withdrawal<T> {
        let Some(&id) = self.by_name.get(name) else {
            return Withdrawal::NotUnfinished;
        };
        let Some(tracker) = self.partitions[id].tracker() else {
            return Withdrawal::NotUnfinished;
        };
        let is_wanted = |stored: &Stored<'_>| stored.receipt().offset == offset;
        let Some(stored) = tracker.unfinished.from(0).find(is_wanted) else {
            return Withdrawal::NotUnfinished;
        };
        match stored.state() {
            State::Staged(outputs) if outputs.is_selected => return Withdrawal::InTransaction,
            // A skipped record has no outputs, and only waits for the next commit.
            State::Staged(outputs) if outputs.how == Finish::Skipped => {
                return Withdrawal::NotUnfinished;
            }
            _ => {}
        }
        if let Some((work, _)) = self.recall(id, stored.receipt().number, now) {
            return Withdrawal::Taken(Box::new(work));
        }
        let has_record = |batch: &Batch<T>| {
            batch
                .records()
                .any(|record| record.receipt.offset == offset)
        };
        let mut in_backoff =
            self.extract_backoffs(|other, _, batch| other == id && has_record(batch));
        let partition = &mut self.partitions[id];
        // After a rewind, one offset can name several records.
        let found = in_backoff.pop().map(|(_, batch)| batch);
        for (_, batch) in in_backoff {
            partition.queue.push_retry(batch);
        }
        let found = found.or_else(|| partition.queue.take_containing(offset));
        let Some((record, rest)) = found.and_then(|batch| batch.without(offset)) else {
            if let Some(deferred) = &mut partition.assigned.deferred {
                deferred.retry_at = None;
            }
            self.refresh(id);
            return Withdrawal::Busy;
        };
        if let Some(rest) = rest {
            partition.queue.push_retry(rest);
        }
        Withdrawal::Taken(Box::new(self.dismissal(id, Batch::single(record), now)))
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
