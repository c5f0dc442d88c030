//! Errors that `poll` returns exactly once, even if their partition is paused, repositioned or
//! revoked meanwhile.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use kafka_types::TopicPartition;

use super::SharedState;
use crate::error::PartitionError;

#[derive(Debug, Default)]
pub(super) struct Notices {
    /// The errors that `poll` has yet to return. Only the oldest one is kept for each partition.
    pending: Mutex<BTreeMap<TopicPartition, PartitionError>>,
    /// Whether any error is pending. A poll reads this flag first, so that it takes no lock in the
    /// usual case.
    is_pending: AtomicBool,
}

impl Notices {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, PartitionError>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes and returns the error of the first partition that has one.
    #[cold]
    fn pop(&self) -> Option<PartitionError> {
        let mut pending = self.lock();
        let first = pending.pop_first();
        self.is_pending
            .store(!pending.is_empty(), Ordering::Release);
        first.map(|(_, error)| error)
    }
}

impl SharedState {
    /// Queues errors for `poll`, except for the partitions that have one pending already.
    pub(crate) fn add_notices(&self, errors: Vec<PartitionError>) {
        let mut pending = self.0.notices.lock();
        for error in errors {
            pending.entry(error.partition().clone()).or_insert(error);
        }
        self.0.notices.is_pending.store(true, Ordering::Release);
    }

    /// Removes and returns the next error that `poll` must return exactly once before it delivers
    /// more records, such as a change of the topic id.
    #[inline]
    pub fn take_notice(&self) -> Option<PartitionError> {
        let notices = &self.0.notices;
        if notices.is_pending.load(Ordering::Acquire) {
            notices.pop()
        } else {
            None
        }
    }
}
