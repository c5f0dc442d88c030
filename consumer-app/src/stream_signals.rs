//! The state through which the handles and the partition streams reach the driver of the streams,
//! and that driver the health. It is unused without partition streams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use kafka_types::TopicPartition;
use tokio::sync::Notify;

use crate::reports::Stuck;

#[derive(Debug, Default)]
pub(crate) struct Signals {
    /// Interrupts the driver's poll.
    pub(crate) wake: Notify,
    is_in_use: AtomicBool,
    is_reassigned: AtomicBool,
    active: Mutex<Vec<TopicPartition>>,
    stalled: Mutex<BTreeSet<TopicPartition>>,
    stuck: Mutex<BTreeMap<TopicPartition, Stuck>>,
}

impl Signals {
    /// Reports that the consumer has been converted into partition streams.
    pub(crate) fn start(&self) {
        self.is_in_use.store(true, Ordering::Relaxed);
        self.reassigned();
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::Relaxed)
    }

    /// Reports that the assignment has changed, or will have once the queued commands are done.
    pub(crate) fn reassigned(&self) {
        self.is_reassigned.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    pub(crate) fn take_reassigned(&self) -> bool {
        self.is_reassigned.swap(false, Ordering::AcqRel)
    }

    /// The partitions whose streams the next review must visit.
    pub(crate) fn active(&self) -> MutexGuard<'_, Vec<TopicPartition>> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The streams that the driver's last review found stuck.
    pub(crate) fn stuck(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Stuck>> {
        self.stuck.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The partitions that the driver has paused because their streams have stalled. The
    /// application's own `pause` and `resume` remove a partition, so that the driver does not undo
    /// them. Hold the lock while sending either command.
    pub(crate) fn stalled(&self) -> MutexGuard<'_, BTreeSet<TopicPartition>> {
        self.stalled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
