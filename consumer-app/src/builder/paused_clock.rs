//! Keeps a test's clients on its paused clock, whichever method starts them.
//!
//! Another thread has the real clock. The paused one would run ahead whenever the test waited for
//! that thread, and the test's timeouts would expire at random.

use std::panic::catch_unwind;

use tracing::warn;

use super::ConsumerBuilder;
use crate::error::{Error, Result};

const NO_LOCAL_SET: &str = "a test's client needs a LocalSet to share the paused clock; \
    run the test with testing::run, and start the client outside tokio::spawn";

impl ConsumerBuilder {
    /// Like [`must_start_locally`](Self::must_start_locally), but without a `LocalSet` the client
    /// gets its thread and a warning. That works for a test without timeouts, as it did in 0.1.6.
    pub(crate) fn starts_locally(&self) -> bool {
        self.must_start_locally().unwrap_or_else(|_| {
            warn!("{NO_LOCAL_SET}");
            false
        })
    }

    /// Whether the client must start in the current `LocalSet`, and not on another thread.
    ///
    /// # Errors
    /// It must, and there is no `LocalSet`.
    pub(crate) fn must_start_locally(&self) -> Result<bool> {
        if !self.is_on_paused_clock() {
            return Ok(false);
        }
        // Tokio reveals a missing `LocalSet` only by panicking.
        match catch_unwind(|| drop(actix_rt::spawn(async {}))) {
            Ok(()) => Ok(true),
            Err(_) => Err(Error::Start(NO_LOCAL_SET.to_owned())),
        }
    }

    /// Whether the builder comes from the module `testing`, and the caller's clock is paused.
    #[cfg(feature = "test-util")]
    pub(crate) fn is_on_paused_clock(&self) -> bool {
        self.is_for_test && is_clock_paused()
    }

    #[cfg(not(feature = "test-util"))]
    pub(crate) const fn is_on_paused_clock(&self) -> bool {
        false
    }
}

/// Whether Tokio's clock stands still while the real one advances.
#[cfg(feature = "test-util")]
#[expect(clippy::disallowed_methods, reason = "compares the two clocks")]
fn is_clock_paused() -> bool {
    let before = actor_kit::now();
    let real = std::time::Instant::now();
    while real.elapsed().is_zero() {
        std::hint::spin_loop();
    }
    actor_kit::now() == before
}
