//! One period of owning a partition, and the signals that interrupt its handlers.
//!
//! An *operator* is the caller of a handle's `skip` or `dead_letter`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use processor_machine::{Receipt, RouteId};
use tokio::sync::Notify;

use super::lock;
use crate::TopicPartition;

#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) partition: TopicPartition,
    pub(crate) route: RouteId,
    /// The partition's handlers must stop.
    is_cancelled: AtomicBool,
    /// The partition was cancelled only because its topic was deleted, so no other member will
    /// repeat its records.
    is_deleted: AtomicBool,
    /// A record that is given up still counts although the partition is cancelled, because its last
    /// transaction or its last acknowledgement is yet to come.
    allows_dismissals: AtomicBool,
    /// The handler has called `exclude_from_breaker` for one of the partition's records.
    has_exclusions: AtomicBool,
    /// The records whose calls an operator wants to end.
    interrupted: Mutex<Vec<Receipt>>,
    /// Wakes the tasks that wait for a cancellation or an interruption.
    changed: Notify,
}

/// What is being done with a record, which decides how long it may continue during a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    /// A handler is called for the record.
    Handling,
    /// An operator gives the record up, or a share group's stop gives up its last delivery.
    Dismissal,
}

impl Assignment {
    pub(crate) fn new(partition: TopicPartition, route: RouteId) -> Arc<Self> {
        Arc::new(Self {
            partition,
            route,
            is_cancelled: false.into(),
            is_deleted: false.into(),
            allows_dismissals: false.into(),
            has_exclusions: false.into(),
            interrupted: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Ends the partition's handler calls, and any `skip` or `dead_letter` that is in progress.
    pub(crate) fn cancel(&self) {
        self.allows_dismissals.store(false, Ordering::Release);
        self.is_cancelled.store(true, Ordering::Release);
        self.changed.notify_waiters();
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Acquire)
    }

    pub(crate) fn note_exclusion(&self) {
        // A store for each record would move the flag between the caches of CPU cores.
        if !self.has_exclusions() {
            self.has_exclusions.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn has_exclusions(&self) -> bool {
        self.has_exclusions.load(Ordering::Relaxed)
    }

    /// Marks the topic as deleted. This must precede [`cancel`](Self::cancel), which wakes the
    /// calls that read the mark.
    pub(crate) fn mark_deleted(&self) {
        self.is_deleted.store(true, Ordering::Release);
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Acquire)
    }

    /// Allows records to be given up again, until the next [`cancel`](Self::cancel).
    pub(crate) fn allow_dismissals(&self) {
        self.allows_dismissals.store(true, Ordering::Release);
    }

    /// Whether no commit would include the task's result.
    pub(crate) fn is_too_late_for(&self, task: Task) -> bool {
        match task {
            Task::Handling => self.is_cancelled(),
            Task::Dismissal => {
                self.is_cancelled() && !self.allows_dismissals.load(Ordering::Acquire)
            }
        }
    }

    pub(crate) async fn cancelled(&self) {
        self.until(|| self.is_cancelled()).await;
    }

    /// Completes when a task must end: no commit would include its result, or an operator has
    /// interrupted a record for which `is_in_call` holds.
    pub(crate) async fn interruption(&self, task: Task, is_in_call: impl Fn(Receipt) -> bool) {
        let is_interrupted = || {
            lock(&self.interrupted)
                .iter()
                .any(|receipt| is_in_call(*receipt))
        };
        self.until(|| self.is_too_late_for(task) || is_interrupted())
            .await;
    }

    /// Interrupts every call for this record until the result is dropped.
    pub(crate) fn interrupt(self: &Arc<Self>, receipt: Receipt) -> Interrupt {
        lock(&self.interrupted).push(receipt);
        self.changed.notify_waiters();
        Interrupt {
            assignment: Arc::clone(self),
            receipt,
        }
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition() {
                return;
            }
            changed.await;
        }
    }
}

/// The guard of [`Assignment::interrupt`].
pub(crate) struct Interrupt {
    assignment: Arc<Assignment>,
    receipt: Receipt,
}

impl Drop for Interrupt {
    fn drop(&mut self) {
        let mut receipts = lock(&self.assignment.interrupted);
        if let Some(index) = receipts.iter().position(|other| *other == self.receipt) {
            receipts.swap_remove(index);
        }
    }
}
