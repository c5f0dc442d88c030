//! Why the group is of no use: written by the coordinator, read by every poll, no message between them.

use std::sync::{Arc, Mutex, PoisonError};

use crate::error::GroupError;

/// Shared by the reader and the coordinator, which alone sets it: when a subscription is answered, what the one before failed with
/// is gone. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct LastingFailure(Arc<Mutex<Failures>>);

#[derive(Debug, Default)]
struct Failures {
    fatal: Option<GroupError>,
    retried: Option<GroupError>,
}

impl LastingFailure {
    /// The error that ended the membership. Every poll fails with it until the application subscribes again.
    pub fn get(&self) -> Option<GroupError> {
        self.lock().fatal.clone()
    }

    /// Takes the report of a failure that the coordinator actor is still retrying.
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
