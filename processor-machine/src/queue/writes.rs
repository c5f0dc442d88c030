//! The queue of a sink.
//!
//! A write may hold all waiting records of a key, so these are all fresh, and their number says when a write is full. They take their
//! keys when they are written. A record is blocked only once a write has found its key held by another call or by a backoff.

use super::{Batch, Job, Keys, OrderKey, Queue};

/// The `batch_limit` of a record that has not been in a failed write.
pub(crate) const UNLIMITED: u32 = u32::MAX;

/// What a write can still take.
#[derive(Debug)]
pub(crate) struct Room {
    records: usize,
    bytes: u64,
    taken: usize,
    /// The `batch_limit` of its first record. It takes only records with the same, which keeps the halves of a failed write apart.
    batch_limit: Option<u32>,
}

impl Room {
    pub(crate) const fn new(records: usize, bytes: u64) -> Self {
        Self {
            records,
            bytes,
            taken: 0,
            batch_limit: None,
        }
    }

    pub(crate) const fn taken(&self) -> usize {
        self.taken
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.taken >= self.records
    }

    /// The first record fits whatever its size.
    fn take(&mut self, batch_limit: u32, bytes: u64) -> bool {
        if *self.batch_limit.get_or_insert(batch_limit) != batch_limit {
            return false;
        }
        self.records = self.records.min(batch_limit as usize);
        if self.taken > 0 && bytes > self.bytes {
            self.records = self.taken;
        }
        let fits = !self.is_full();
        if fits {
            self.taken += 1;
            self.bytes = self.bytes.saturating_sub(bytes);
        }
        fits
    }
}

impl<T> Queue<T> {
    pub(crate) fn first_fresh(&self) -> Option<&Job<T>> {
        Some(self.fresh.first()?.1)
    }

    pub(crate) fn fresh_bytes(&self) -> u64 {
        self.sink_bytes.unwrap_or_default()
    }

    pub(super) fn push_unclaimed(&mut self, job: Job<T>) {
        self.sink_bytes = self.sink_bytes.map(|bytes| bytes + job.bytes);
        self.fresh.insert(job.sequence, job);
    }

    /// Returns a job of a write to its place, and releases its key.
    pub(crate) fn put_back(&mut self, mut job: Job<T>) {
        self.release(&job);
        job.holds_key = false;
        self.push_unclaimed(job);
    }

    pub(super) fn unblock(&mut self, key: OrderKey) {
        let jobs = self
            .blocked
            .extract_if((key, 0)..=(key, u64::MAX), |_, _| true);
        for job in Vec::from_iter(jobs.map(|(_, job)| job)) {
            self.push_unclaimed(job);
        }
    }

    /// Takes the oldest jobs that fit into the write. `size` converts a job's bytes to those that the write counts.
    pub(crate) fn pop_for_write(
        &mut self,
        room: &mut Room,
        size: impl Fn(u64) -> u64,
    ) -> Option<Batch<T>> {
        let (mut jobs, mut own_keys) = (Vec::new(), Keys::default());
        while let Some(next) = self.first_fresh() {
            let held =
                (next.key).filter(|key| !own_keys.contains(key) && self.held_keys.contains(key));
            if held.is_none() && !room.take(next.batch_limit, size(next.bytes)) {
                break;
            }
            let mut job = self.take_fresh(0)?;
            if let Some(key) = held {
                // The record that holds its key explains the failure of the write that they shared.
                job.batch_limit = UNLIMITED;
                self.blocked.insert((key, job.sequence), job);
            } else {
                job.holds_key =
                    (job.key).is_none_or(|key| own_keys.insert(key) && self.held_keys.insert(key));
                jobs.push(job);
            }
        }
        Batch::from_jobs(jobs)
    }
}
