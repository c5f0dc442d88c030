//! The path of an application's records and a processor's outputs to the writer.
//!
//! A [`Sender`] encodes each record into its partition's open batch, under the lock around the
//! machine. It wakes the actor only if the record needs a request sooner than the actor would run
//! anyway. The actor publishes the results to the [`Receipt`]s.
//!
//! An *output* is a record that a processor writes for one of its input records. A *set* is the
//! records that one caller waits for. An application's sets have ascending ids, so an id also marks
//! a point in the order of its records.

mod blocking;
pub(crate) mod machine;
pub(crate) mod results;
mod sender;
mod transaction;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};

use actix::Addr;
use tokio::sync::watch;

pub use self::blocking::block_on;
pub use self::results::{Receipt, Tally};
pub use self::sender::Sender;
pub use self::transaction::OpenTransaction;
use crate::actor::commands::Command;
use crate::machine::{CallId, ProducerMachine};
use crate::{Failure, ProduceError, ProducerActor, ProducerConfig};

/// Timestamps follow the monotonic clock for this long, which saves a second clock read for each
/// record.
const WALL_CLOCK_INTERVAL: Duration = Duration::from_millis(10);

/// What the senders and the actor share.
pub(crate) struct Shared {
    /// The intake, with the latest reading of the wall clock: when it was read, and the time since
    /// 1970 then.
    intake: Mutex<(machine::Intake, (Instant, Duration))>,
    /// The first set of an application's records that may still lack a result. A flush waits for
    /// this to pass its records.
    pub(crate) resolved: watch::Sender<CallId>,
}

impl Shared {
    /// The value of `resolved` once the actor has stopped.
    pub(crate) const STOPPED: CallId = CallId(u64::MAX);

    pub(crate) fn new(config: ProducerConfig, seed: u64) -> Self {
        let now = actor_kit::now();
        let intake = machine::Intake::new(ProducerMachine::new((now, 0), config, seed));
        Self {
            intake: Mutex::new((intake, (now, UNIX_EPOCH.elapsed().unwrap_or_default()))),
            resolved: watch::Sender::new(CallId(0)),
        }
    }

    /// Sets the machine's time and runs `change`, and then wakes the tasks that it has released. A
    /// waker may run any code, so it is called without the lock.
    pub(crate) fn with<R>(&self, change: impl FnOnce(&mut machine::Intake) -> R) -> R {
        self.with_at(actor_kit::now(), change)
    }

    /// Like `with`, for a caller that has read the clock already.
    fn with_at<R>(&self, now: Instant, change: impl FnOnce(&mut machine::Intake) -> R) -> R {
        let mut guard = lock(&self.intake);
        let (intake, (read_at, wall)) = &mut *guard;
        if now - *read_at >= WALL_CLOCK_INTERVAL {
            *read_at = now;
            *wall = UNIX_EPOCH.elapsed().unwrap_or_default();
        }
        let writer = &mut intake.machine.writer;
        let wall_now = *wall + (now - *read_at);
        writer.now = now;
        writer.wall = wall_now.as_millis() as i64;
        let result = change(intake);
        let woken = std::mem::take(&mut intake.woken);
        drop(guard);
        for waker in woken {
            waker.wake();
        }
        result
    }

    /// Like [`with`](Self::with), on a caller's thread. It wakes the actor if the change needs it.
    pub(crate) fn with_actor<R>(
        &self,
        actor: &Addr<ProducerActor>,
        now: Instant,
        change: impl FnOnce(&mut machine::Intake) -> R,
    ) -> R {
        let (result, is_due) = self.with_at(now, |intake| {
            let result = change(intake);
            (result, intake.take_wakeup())
        });
        if is_due {
            actor.do_send(Command::Wake);
        }
        result
    }
}

/// The output omits the records, and needs no lock.
impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The writer's counters.
#[derive(Debug, Clone, Default)]
pub struct Totals {
    /// The records in retried batches. Each retry counts a partition's first failed batch.
    pub retried: u64,
    /// The batches in all Produce requests, including retries.
    pub batches: u64,
    /// The size of those batches, after compression.
    pub batch_bytes: u64,
    /// The Produce responses.
    pub responses: u64,
    /// The sum of those responses' latencies.
    pub latency: Duration,
    /// The sum of those responses' throttle times, by the broker's node id.
    pub throttle_times: BTreeMap<i32, Duration>,
}

/// The counters of one topic.
#[derive(Debug, Clone, Copy, Default)]
pub struct TopicTotals {
    /// The acknowledged records.
    pub written: u64,
    /// The size of their batches, after compression.
    pub written_bytes: u64,
    /// As [`Totals::retried`].
    pub retried: u64,
    /// The records that have failed, with either outcome.
    pub failed: u64,
}

/// The admitted records, by their results.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    pub admitted: u64,
    pub written: u64,
    pub not_written: u64,
    pub unknown: u64,
}

impl Counts {
    /// The records without a result.
    pub const fn pending(&self) -> u64 {
        self.admitted - self.written - self.not_written - self.unknown
    }
}

/// The producer's state, for its health and metrics. Each duration says how long its condition has
/// lasted.
#[derive(Debug, Default)]
pub struct Status {
    pub totals: Totals,
    pub counts: Counts,
    /// The topics that have had records within `metadata.max.age.ms`, in any order.
    pub topics: Vec<(Arc<str>, TopicTotals)>,
    /// What the batches count against `buffer.memory`.
    pub held_bytes: usize,
    /// The age of the oldest record without a result.
    pub oldest_record: Option<Duration>,
    /// The longest wait of a sender for memory.
    pub blocked: Option<Duration>,
    /// The latest error of the partition that has been retried for the longest.
    pub failing: Option<(Duration, ProduceError)>,
    /// The latest failure in a topic whose latest records have all failed.
    pub failed: Option<(Duration, Failure)>,
    /// The broker with the oldest request that has no response.
    pub silent: Option<(Duration, i32)>,
    /// The throttle time, while a quota delays requests.
    pub throttle: Option<Duration>,
    /// The error of a coordinator request that is being retried, or of the transactions that have
    /// failed since the last commit.
    pub transaction_error: Option<(Duration, String)>,
    /// No further transaction can begin.
    pub fatal_error: Option<String>,
    pub is_closing: bool,
}
