//! Keeps two faults from affecting the same thing at once.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The brokers, proxies or partitions that a fault currently affects.
#[derive(Debug)]
pub(super) struct Claims<T>(Mutex<BTreeSet<T>>);

impl<T> Default for Claims<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Copy + Ord> Claims<T> {
    /// Claims `one` until the guard is dropped. Returns `None` if it is already claimed, or if
    /// `at_most` others are.
    pub(super) fn take(&self, one: T, at_most: usize) -> Option<Taken<'_, T>> {
        let mut taken = self.lock();
        (taken.len() < at_most && taken.insert(one)).then(|| Taken { of: self, one })
    }

    /// Whether at most one item is claimed.
    pub(super) fn is_alone(&self) -> bool {
        self.lock().len() <= 1
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Taken<'a, T: Copy + Ord> {
    of: &'a Claims<T>,
    one: T,
}

impl<T: Copy + Ord> Drop for Taken<'_, T> {
    fn drop(&mut self) {
        self.of.lock().remove(&self.one);
    }
}
