//! A clock that stands still while the client computes.
//!
//! On the real clock, a client that is slowed by valgrind or by a busy machine skips periodic work,
//! and handles more events in each round. Both would hide the cost of a round.

use std::thread;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{pause, sleep};

const STEP: Duration = Duration::from_millis(10);

/// Pauses the clock of the current runtime, and lets it advance only while all tasks wait.
pub(crate) fn exclude_computation() {
    pause();
    tokio::spawn(async {
        // Tokio does not advance a paused clock during a blocking task. The clock is therefore
        // never faster than the broker's, and requests do not time out.
        while spawn_blocking(|| thread::sleep(STEP)).await.is_ok() {
            sleep(STEP).await;
        }
    });
}
