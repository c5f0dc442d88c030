//! Keeps a listener's future between polls.

use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

use super::Callback;

/// A [`Callback`] that is `Sync`, so that a spawned task can borrow its consumer across an `await`.
///
/// A listener's future need only be `Send`. The mutex is never locked, because each access is
/// exclusive.
pub(super) struct StoredCallback(Mutex<Callback>);

impl StoredCallback {
    pub(super) fn new(callback: Callback) -> Self {
        Self(Mutex::new(callback))
    }

    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<()> {
        let callback = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        callback.as_mut().poll(task)
    }
}
