//! The signals between the driver and a thread that waits for it before the process exits.
//!
//! The *driver* is the task that polls and commits. The *exit* begins when the runtime of a
//! `start_actor` processor is dropped. A *drain* is the wait for running calls before the last
//! commit.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::SetOnce;
use tokio::time::sleep;

use crate::processor::model::lock;

/// How long a drain may continue once the exit has begun, so that dead letters can still be
/// acknowledged. A letter that is stuck, or whose task the runtime has yet to drop, must leave time
/// for the commit.
const LONGEST_DRAIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Exit {
    /// No other lock is taken under this one.
    has_driver_ended: Mutex<bool>,
    /// Wakes the thread that waits for `has_driver_ended`.
    changed: Condvar,
    /// When the exit began, in real time.
    began: SetOnce<Instant>,
}

impl Exit {
    /// Notes that the exit has begun. Only the first call counts.
    #[expect(clippy::disallowed_methods, reason = "a thread blocks in real time")]
    pub(crate) fn begin(&self) {
        let _ = self.began.set(Instant::now());
    }

    pub(crate) fn driver_ended(&self) {
        *lock(&self.has_driver_ended) = true;
        self.changed.notify_all();
    }

    /// Blocks the thread, and returns whether the driver has ended within `limit` of the exit's
    /// beginning.
    pub(crate) fn wait_for_driver(&self, limit: Duration) -> bool {
        let elapsed = self.began.get().map_or(Duration::ZERO, Instant::elapsed);
        let left = limit.saturating_sub(elapsed);
        let has_ended = lock(&self.has_driver_ended);
        let waited = self
            .changed
            .wait_timeout_while(has_ended, left, |has_ended| !*has_ended);
        let (has_ended, _) = waited.unwrap_or_else(PoisonError::into_inner);
        *has_ended
    }

    /// Runs `drain`, but returns `None` once the exit has lasted [`LONGEST_DRAIN`]. The caller then
    /// continues as if the drain's timeout had expired.
    pub(crate) async fn unless_cut_short<T>(&self, drain: impl Future<Output = T>) -> Option<T> {
        let cut_short = async {
            let elapsed = self.began.wait().await.elapsed();
            sleep(LONGEST_DRAIN.saturating_sub(elapsed)).await;
        };
        tokio::select! {
            biased;
            result = drain => Some(result),
            () = cut_short => None,
        }
    }
}
