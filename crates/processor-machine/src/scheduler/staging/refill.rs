//! Lets the handlers fill the memory that a transaction has freed, before the next one begins.
//!
//! With a distant cluster, a transaction takes the same round trips whatever its size. One that
//! began at once would take only the records that were staged while its predecessor ran, so two
//! transactions would share one memory of records.
//!
//! The wait pays only if the handlers can fill the whole memory in less time than a transaction
//! takes. Slower ones lose more by it, because a larger transaction leaves them less room to work
//! beside it.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable.

use std::time::{Duration, Instant};

use crate::scheduler::Scheduler;

/// How often the wait checks the handlers' pace, in the time of one transaction.
const CHECKS: u32 = 32;

/// A longer transaction is limited by its writes, or has met a failure. A larger one would only
/// delay the commits further.
const LONGEST_TRANSACTION: Duration = Duration::from_secs(2);

/// The wait between two transactions.
#[derive(Debug)]
#[doc(hidden)]
pub struct Refill {
    /// How long the transaction before the wait has taken.
    transaction_time: Duration,
    /// The latest end of the wait.
    end: Instant,
    checked_at: Instant,
    /// The bytes that were staged between the start of that transaction and `checked_at`.
    staged_bytes: u64,
}

impl Refill {
    /// Begins a wait of at most half of `transaction_time`, if the transaction that has just
    /// committed and the records that were staged beside it took half of the memory. A transaction
    /// that has committed no record, or was very slow, gets no wait.
    pub fn begin<T>(
        scheduler: &Scheduler<T>,
        transaction_time: Duration,
        now: Instant,
    ) -> Option<Self> {
        let freed = scheduler.staging.committed_bytes;
        let staged_bytes = scheduler.staging.new_bytes;
        let was_large = freed > 0 && freed + staged_bytes >= scheduler.limits.bytes / 2;
        (was_large && transaction_time < LONGEST_TRANSACTION).then(|| Self {
            transaction_time,
            end: now + transaction_time / 2,
            checked_at: now,
            staged_bytes,
        })
    }

    /// When the caller should call [`check`](Self::check).
    pub fn next_check(&self) -> Instant {
        self.checked_at + self.transaction_time / CHECKS
    }

    /// Returns whether the wait continues: it has time left, and at their pace since the previous
    /// check, the handlers would fill the whole memory within the time of a transaction.
    pub fn check<T>(&mut self, scheduler: &Scheduler<T>, now: Instant) -> bool {
        let added = scheduler
            .staging
            .new_bytes
            .saturating_sub(self.staged_bytes);
        let part_of_memory = added as f64 / scheduler.limits.bytes as f64;
        let elapsed = now.saturating_duration_since(self.checked_at);
        self.checked_at = now;
        self.staged_bytes += added;
        now < self.end && self.transaction_time.mul_f64(part_of_memory) > elapsed
    }
}
