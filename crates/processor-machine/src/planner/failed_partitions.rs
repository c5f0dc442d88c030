//! Remembers the input partitions whose outputs were rejected.
//!
//! Outputs are *accepted* if brokers took them in a transaction that a rejection then aborted, and
//! otherwise *untried*. After a rejection, the accepted outputs commit without the untried ones, of
//! which one might abort them again. The untried outputs of the other partitions are *trusted*:
//! they do not wait for that, unless rejections have turned up there too.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// All partitions are trusted again after this long without a rejection.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct FailedPartitions {
    /// The scheduler's ids of the partitions.
    partitions: BTreeSet<usize>,
    /// A trusted partition has aborted accepted outputs, so no partition is trusted.
    is_widespread: bool,
    /// The time of the latest rejection.
    latest: Option<Instant>,
}

impl FailedPartitions {
    pub(super) fn advance_to(&mut self, now: Instant) {
        if self.latest.is_some_and(|at| at + MEMORY <= now) {
            *self = Self::default();
        }
    }

    /// Notes a rejected output of the input `partition`. `was_rewrite` says that its transaction
    /// had outputs that were accepted before.
    pub(super) fn add(&mut self, partition: usize, was_rewrite: bool, now: Instant) {
        let was_trusted = self.partitions.insert(partition);
        if was_trusted && was_rewrite {
            self.is_widespread = true;
        }
        self.latest = Some(now);
    }

    /// Whether the partition's untried outputs may share a transaction with accepted ones.
    pub(super) fn trust(&self, partition: usize) -> bool {
        !self.is_widespread && !self.partitions.contains(&partition)
    }
}
