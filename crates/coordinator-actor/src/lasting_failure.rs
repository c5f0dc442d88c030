//! Shares group errors between the coordinator actor, which writes them, and every poll, which
//! reads them from shared memory instead of sending an actor message.

use std::sync::{Arc, Mutex, PoisonError};

use crate::error::GroupError;

/// The group errors that `poll` must return: a fatal error, and a failure that the coordinator
/// actor is still retrying. Only that actor writes them, so it can clear the fatal error before a
/// new `subscribe` call returns. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct LastingFailure(Arc<Mutex<Failures>>);

#[derive(Debug, Default)]
struct Failures {
    fatal: Option<GroupError>,
    retried: Option<GroupError>,
}

impl LastingFailure {
    /// The error that ended the membership. Every poll fails with it until the application
    /// subscribes again.
    pub fn get(&self) -> Option<GroupError> {
        self.lock().fatal.clone()
    }

    /// Takes the error, if any, of a request that keeps failing and that the coordinator actor is
    /// still retrying. The error is removed, so that only one poll returns it.
    pub fn take_retried(&self) -> Option<GroupError> {
        self.lock().retried.take()
    }

    pub(crate) fn set(&self, failure: Option<GroupError>) {
        self.lock().fatal = failure;
    }

    pub(crate) fn set_retried(&self, failure: Option<GroupError>) {
        self.lock().retried = failure;
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Failures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
