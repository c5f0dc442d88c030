//! Returns the records of a failed batch or write to their queue, and lets them join ordinary calls
//! again.
//!
//! A *suspect* is a record of a failed call. It shares a call only with others of the same
//! `batch_limit`, until it is *acquitted*. A *sink* is a handler whose calls, the *writes*, take
//! records of several partitions. A record is *delayed* if it has a backoff of its own, and then
//! joins a call with others. It is *fresh* if it waits for a call, and *blocked* if an earlier
//! record holds its key.

use super::{Batch, Dispatch, PendingRecord, Queue};

/// The `batch_limit` of a record that is no suspect.
pub(crate) const UNLIMITED: u32 = u32::MAX;

impl<T> Queue<T> {
    /// The suspects that are neither running nor in a backoff.
    pub(crate) const fn suspects(&self) -> usize {
        self.suspects
    }

    /// Whether a suspect of a batch that has timed out is fresh, whether or not it is held.
    #[inline]
    pub(crate) fn has_timed_out(&self) -> bool {
        self.timed_out.len() > 0
    }

    /// Keeps the suspects of batches that have timed out from starting, or ends that. The records
    /// of other keys pass them meanwhile.
    pub(crate) const fn hold_timed_out(&mut self, is_held: bool) {
        self.is_timed_out_held = is_held;
    }

    #[inline]
    pub(super) fn may_start_timed_out(&self) -> bool {
        self.suspects > 0 && !self.is_timed_out_held && self.has_timed_out()
    }

    pub(super) fn first_timed_out(&self) -> Option<&PendingRecord<T>> {
        self.timed_out.values().next()
    }

    pub(super) fn take_timed_out(&mut self, index: usize) -> Option<PendingRecord<T>> {
        let record = self.timed_out.remove_nth(index)?;
        self.suspects -= 1;
        Some(record)
    }

    /// Returns a record of a call or of a delay to its place. Only a sink's record releases its
    /// key, because the next write takes the keys of its records again.
    pub(crate) fn put_back(&mut self, mut record: PendingRecord<T>) {
        if self.dispatch == Dispatch::Sink {
            self.release(&record);
            record.holds_key = false;
        }
        record.is_delayed = false;
        if record.holds_key {
            self.insert_fresh(record);
        } else {
            self.push(record);
        }
    }

    /// Prepares a record of a call for a backoff, after which it is put back. Returns `None` if it
    /// waits for an earlier record of its key instead.
    pub(crate) fn delay(&mut self, mut record: PendingRecord<T>) -> Option<Batch<T>> {
        if self.dispatch == Dispatch::Sink {
            self.delay_unclaimed(&mut record);
        } else if !record.holds_key {
            self.put_back(record);
            return None;
        }
        record.is_delayed = true;
        Some(Batch::single(record))
    }

    /// Returns the [next retries](Self::next_retries) to their places if they are delayed records,
    /// and says whether they were.
    pub(crate) fn rejoin(&mut self, most: usize) -> bool {
        let count = self
            .next_retries(most)
            .filter(|record| record.is_delayed)
            .count();
        for _ in 0..count {
            if let Some(batch) = self.pop_retry() {
                self.put_back(batch.first);
            }
        }
        count > 0
    }

    /// Acquits the suspects and the retries that are due.
    pub(crate) fn acquit_all(&mut self) {
        self.put_back_retries_while(|_| true);
        self.acquit_if(|_| true);
    }

    /// Like [`acquit_all`](Self::acquit_all), except for the batches of `run_batches` that have met
    /// an outage. Those are never halved, so the records that joined one would be stuck for as long
    /// as one of its keys is down.
    pub(crate) fn acquit(&mut self) {
        let is_sink = self.dispatch == Dispatch::Sink;
        self.put_back_retries_while(|record| is_sink || !record.is_in_outage());
        self.acquit_if(|_| true);
    }

    /// Acquits only the suspects that the handler has not named, and that have not failed alone.
    pub(crate) fn acquit_unnamed(&mut self) {
        // The second halves of failed batches wait among the retries.
        self.put_back_retries_while(|record| {
            record.is_delayed
                && record.is_suspect()
                && !record.is_isolated()
                && !record.is_in_outage()
        });
        self.acquit_if(|record| !record.is_isolated());
    }

    /// Dissolves the retries that are due into waiting records, up to the first that is not wanted.
    fn put_back_retries_while(&mut self, is_wanted: impl Fn(&PendingRecord<T>) -> bool) {
        while self.next_retry().is_some_and(&is_wanted)
            && let Some(batch) = self.pop_retry()
        {
            for record in batch.into_records().rev() {
                self.put_back(record);
            }
        }
    }

    /// Removes the `batch_limit` of each waiting suspect that `is_acquitted` selects.
    fn acquit_if(&mut self, is_acquitted: impl Fn(&PendingRecord<T>) -> bool) {
        // Calls take the oldest records, so the suspects come first, among the fresh records and
        // among those of each key.
        let mut left = self.suspects;
        for records in self.blocked.lists_mut() {
            if left == 0 {
                break;
            }
            for record in records.take_while(|record| record.is_suspect()) {
                left -= 1;
                if is_acquitted(record) {
                    record.batch_limit = UNLIMITED;
                    self.suspects -= 1;
                }
            }
        }
        // The fresh records are taken out and inserted again, which updates the queue's counts.
        let mut taken = Vec::new();
        while left > 0
            && let Some(mut record) = self.take_timed_out(0).or_else(|| self.take_fresh(0))
        {
            if record.is_suspect() {
                left -= 1;
            }
            if is_acquitted(&record) {
                record.batch_limit = UNLIMITED;
            }
            taken.push(record);
        }
        for record in taken {
            self.insert_fresh(record);
        }
    }
}
