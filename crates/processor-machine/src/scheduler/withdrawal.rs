//! Takes one record out of the schedule, so that an operator can give it up.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::work::{Call, Purpose, Stage};
use super::{Finish, Retry, Scheduler, Work};
use crate::queue::Batch;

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
    /// Takes time in proportion to the number of unfinished records. A staged record loses its outputs.
    pub fn withdraw(&mut self, name: &TopicPartition, offset: i64, now: Instant) -> Withdrawal<T> {
        let is_unfinished = |id: &usize| {
            let tracker = self.partitions[*id].tracker();
            tracker.is_some_and(|tracker| tracker.received_at(offset).is_some())
        };
        let Some(id) = self.by_name.get(name).copied().filter(is_unfinished) else {
            return Withdrawal::NotUnfinished;
        };
        let stage = &self.partitions[id].stage;
        match stage.how(offset) {
            // A skipped record has no outputs, and only waits for the next commit.
            Some(Finish::Skipped) => return Withdrawal::NotUnfinished,
            None if stage.is_selected(offset) => return Withdrawal::InTransaction,
            _ => {}
        }
        let staged = self.recall(id, offset, now);
        if let Some((work, _)) = staged.or_else(|| self.recall_write_at(id, offset, now)) {
            return Withdrawal::Taken(Box::new(work));
        }
        let has_record = |batch: &Batch<T>| batch.jobs().any(|job| job.receipt.offset == offset);
        let mut in_backoff =
            (self.backoffs).extract(|other, batch| other == id && has_record(batch));
        let partition = &mut self.partitions[id];
        // After a rewind, one offset can name several jobs.
        let found = in_backoff.pop().map(|(_, batch)| batch);
        for (_, batch) in in_backoff {
            partition.queue.push_retry(batch);
        }
        let found = found.or_else(|| partition.queue.take_containing(offset));
        let Some((job, rest)) = found.and_then(|batch| batch.without(offset)) else {
            if let Some(deferred) = &mut partition.assigned.deferred {
                deferred.retry_at = None;
            }
            self.refresh(id);
            return Withdrawal::Busy;
        };
        if let Some(rest) = rest {
            partition.queue.push_retry(rest);
        }
        Withdrawal::Taken(Box::new(self.dismissal(id, Batch::single(job), now)))
    }

    pub(super) fn dismissal(&mut self, id: usize, batch: Batch<T>, now: Instant) -> Work<T> {
        let call = Call {
            is_solo: false,
            wants_workers: false,
            size: 1,
            partitions: 1,
            contact: super::Contact::Likely,
            route: self.partitions[id].route,
            number: self.calls,
            started: now,
            purpose: Purpose::Dismissal,
            records: 1,
            stage: Stage::WithoutSlot,
            is_detached: false,
            is_metered: false,
            retry: Retry::Backoff,
        };
        Work::new(call, self.run(id, &batch), batch)
    }
}
