//! Backoff between polls that fail with an error that lasts until the application acts. Without it,
//! a loop that logs errors and continues would never suspend.

use std::time::{Duration, Instant};

use actix::Recipient;
use actor_kit::Backoff;
use tokio::sync::oneshot;

use crate::facade::WakeAt;

const BACKOFF: Backoff = Backoff {
    base: Duration::from_millis(100),
    max: Duration::from_secs(1),
};
/// The random number for which [`Backoff::delay`] adds no jitter.
const NO_JITTER: u64 = 200;

pub(crate) struct ErrorBackoff {
    /// The timer runs on the actors' thread, because the caller's runtime may have none.
    timer: Recipient<WakeAt>,
    errors: u32,
    not_before: Option<Instant>,
}

impl ErrorBackoff {
    pub(crate) const fn new(timer: Recipient<WakeAt>) -> Self {
        Self {
            timer,
            errors: 0,
            not_before: None,
        }
    }

    pub(crate) const fn reset(&mut self) {
        self.errors = 0;
        self.not_before = None;
    }

    /// Waits until the error may be returned again, for `timeout` at most. The first error does not
    /// wait. Cancel-safe.
    pub(crate) async fn wait(&mut self, timeout: Duration) {
        if let Some(not_before) = self.not_before {
            let at = not_before.min(actor_kit::now() + timeout.min(BACKOFF.max));
            let (wake, woken) = oneshot::channel();
            self.timer.do_send(WakeAt { at, wake });
            // A close ends the wait as well.
            let _ = woken.await;
        }
        self.not_before = Some(actor_kit::now() + BACKOFF.delay(self.errors, NO_JITTER));
        self.errors = self.errors.saturating_add(1);
    }
}
