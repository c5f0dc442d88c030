//! The signals between the driver and a thread that waits for it before the process exits.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::SetOnce;

use crate::processor::model::lock;

#[derive(Default)]
pub(crate) struct Exit {
    /// No other lock is taken under it.
    has_driver_ended: Mutex<bool>,
    changed: Condvar,
    drains_cut_short: SetOnce<()>,
}

impl Exit {
    pub(crate) fn driver_ended(&self) {
        *lock(&self.has_driver_ended) = true;
        self.changed.notify_all();
    }

    /// Blocks the thread, and returns whether the driver has ended within `limit`.
    pub(crate) fn wait_for_driver(&self, limit: Duration) -> bool {
        let has_ended = lock(&self.has_driver_ended);
        let waited = self
            .changed
            .wait_timeout_while(has_ended, limit, |has_ended| !*has_ended);
        let (has_ended, _) = waited.unwrap_or_else(PoisonError::into_inner);
        *has_ended
    }

    /// Ends the running drain and all later ones, as if their timeouts had expired.
    pub(crate) fn cut_drains_short(&self) {
        let _ = self.drains_cut_short.set(());
    }

    pub(crate) async fn unless_cut_short<T>(&self, drain: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = drain => Some(result),
            _ = self.drains_cut_short.wait() => None,
        }
    }
}
