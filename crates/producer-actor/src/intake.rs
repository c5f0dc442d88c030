//! The path of an application's records to the writer.
//!
//! A [`Sender`] copies each record into a parcel of its partition, under one lock, and wakes the actor once for all that has
//! accumulated. The actor hands the parcels to the writer, and publishes their results to the [`Receipt`]s.

pub(crate) mod machine;
pub(crate) mod results;
mod sender;
mod transaction;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

pub use self::results::{Receipt, Tally};
pub use self::sender::Sender;
pub use self::transaction::OpenTransaction;
use crate::ProduceError;
use crate::machine::CallId;
pub use crate::machine::Refusal;

/// What the senders and the actor share.
pub(crate) struct Shared {
    pub(crate) intake: Mutex<machine::Intake>,
    /// All parcels before this one have their results.
    pub(crate) resolved: watch::Sender<CallId>,
}

impl Shared {
    /// The value of `resolved` once the actor has stopped.
    pub(crate) const STOPPED: CallId = CallId(u64::MAX);

    /// Runs `change`, and then wakes the tasks that it has released. A waker may run any code, so it is called without the lock.
    pub(crate) fn with<R>(&self, change: impl FnOnce(&mut machine::Intake) -> R) -> R {
        let mut intake = lock(&self.intake);
        let (result, woken) = (change(&mut intake), std::mem::take(&mut intake.woken));
        drop(intake);
        woken.into_iter().for_each(std::task::Waker::wake);
        result
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The writer's counters.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    pub retried: u64,
    pub batches: u64,
    pub batch_bytes: u64,
    pub responses: u64,
    pub latency: Duration,
    pub throttle_time: Duration,
}

/// The admitted records, by their results.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    pub written: u64,
    pub not_written: u64,
    pub unknown: u64,
}

/// The producer's state, for its health and metrics. Each duration says how long its condition has lasted.
#[derive(Debug, Default)]
pub struct Status {
    pub totals: Totals,
    pub counts: Counts,
    pub held_bytes: usize,
    pub oldest_record: Option<Duration>,
    /// The longest wait of a sender for memory.
    pub blocked: Option<Duration>,
    pub failing: Option<(Duration, ProduceError)>,
    /// The broker with the oldest request that has no response.
    pub silent: Option<(Duration, i32)>,
    /// The throttle time, while a quota delays requests.
    pub throttle: Option<Duration>,
    pub transaction_error: Option<(Duration, String)>,
    /// No further transaction can begin.
    pub fatal_error: Option<String>,
    /// Why records are written without idempotence.
    pub refusal: Option<Refusal>,
    pub is_closing: bool,
}
