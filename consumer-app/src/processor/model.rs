//! The values that all other folders share: settings, records and errors.

pub(crate) mod assignment;
pub(crate) mod dead_letter;
pub(crate) mod delivery;
#[cfg(feature = "test-util")]
pub(crate) mod delivery_builder;
pub(crate) mod error;
pub(crate) mod metadata;
pub(crate) mod settings;
pub(crate) mod topics;
pub(crate) mod unwritable_topic;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning, so that the processor can still shut down after a panic.
#[inline]
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
