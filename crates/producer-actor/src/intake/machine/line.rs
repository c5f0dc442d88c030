//! The senders that wait for memory in one partition, or for any partition of a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use super::waiters::WaiterId;

/// The caller that first polled a sender. The senders of one task keep their order in a line, so
/// each of them waits for a wake-up after the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::intake) enum Task {
    /// A Tokio task, or `None` for any future in a runtime's `block_on`.
    Tokio(Option<tokio::task::Id>),
    /// The hash of a record's key. Other executors do not identify their tasks, and may move them
    /// between threads. All their senders of one key therefore count as one task.
    Foreign(u64),
}

impl Task {
    /// The task that is sending a record with this key.
    pub(in crate::intake) fn current(key: Option<&[u8]>) -> Self {
        if tokio::runtime::Handle::try_current().is_ok() {
            return Self::Tokio(tokio::task::try_id());
        }
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        Self::Foreign(hasher.hash_one(key))
    }
}

#[derive(Default)]
pub(super) struct Line {
    /// The senders that need a grant, oldest first.
    waiting: BTreeSet<WaiterId>,
    /// The same senders, by the size of their records.
    by_size: BTreeSet<(usize, WaiterId)>,
    /// The sum of the line's grants.
    pub(super) granted_bytes: usize,
    /// All senders of the line, with or without a grant.
    pub(super) tasks: BTreeMap<Task, TaskOrder>,
}

impl Line {
    pub(super) fn push(&mut self, id: WaiterId, size: usize) {
        self.waiting.insert(id);
        self.by_size.insert((size, id));
    }

    pub(super) fn pull(&mut self, id: WaiterId, size: usize) {
        self.waiting.remove(&id);
        self.by_size.remove(&(size, id));
    }

    pub(super) fn oldest(&self) -> Option<WaiterId> {
        self.waiting.first().copied()
    }

    pub(super) fn smallest(&self) -> Option<WaiterId> {
        self.by_size.first().map(|(_, id)| *id)
    }

    /// The senders that need a grant, from `first` on.
    pub(super) fn waiting_from(&self, first: WaiterId) -> impl Iterator<Item = WaiterId> {
        self.waiting.range(first..).copied()
    }
}

/// Keeps the order of one task's senders in a line, in whatever order the task polls them.
///
/// A sender is *absent* from the lapse of its grant until its next poll. The task may never poll it
/// again, so a later sender can pass it, but only after that one has yielded once. A task that is
/// polling its woken futures then reaches the absent one first.
#[derive(Default)]
pub(super) struct TaskOrder {
    present: BTreeSet<WaiterId>,
    absent: BTreeSet<WaiterId>,
    /// The sender that has yielded to the absent ones.
    yielded: Option<WaiterId>,
}

impl TaskOrder {
    pub(super) fn first(&self) -> Option<WaiterId> {
        self.present.first().copied()
    }

    pub(super) fn senders(&self) -> impl Iterator<Item = WaiterId> {
        self.present.union(&self.absent).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.present.is_empty() && self.absent.is_empty()
    }

    /// Whether no earlier sender of the task must be admitted before this one.
    pub(super) fn allows(&self, id: WaiterId) -> bool {
        let passes_absent = self.absent.first().is_some_and(|absent| *absent < id);
        self.first() == Some(id) && (!passes_absent || self.yielded == Some(id))
    }

    /// Notes that a sender has joined the line, or is being polled again.
    pub(super) fn arrive(&mut self, id: WaiterId) {
        self.absent.remove(&id);
        self.present.insert(id);
        // This sender may become absent again, and a later one must then yield again.
        self.yielded.take_if(|later| id < *later);
    }

    /// Notes that a sender's poll ends without an admission. Returns whether it has just yielded to
    /// an absent sender.
    pub(super) fn stay(&mut self, id: WaiterId) -> bool {
        if self.first() != Some(id) || self.yielded == Some(id) {
            return false;
        }
        self.yielded = Some(id);
        self.absent.first().is_some_and(|absent| *absent < id)
    }

    pub(super) fn lapse(&mut self, id: WaiterId) {
        self.present.remove(&id);
        self.absent.insert(id);
    }

    pub(super) fn remove(&mut self, id: WaiterId) {
        self.present.remove(&id);
        self.absent.remove(&id);
    }
}
