//! Orders a lookup of committed offsets after the commits that were requested before it.
//!
//! A commit can wait in the queue, for a retry or for a rebalance, so the order of the requests on
//! the connection is not enough. A lookup waits only for the commits of its own partitions, because
//! partitions fail independently. It never waits for later commits, which could starve it.

use kafka_types::TopicPartition;

use super::Commits;
use super::waiters::CommitKey;

/// The unfinished commits that precede one lookup.
#[derive(Debug)]
pub(in crate::machine) struct EarlierCommits {
    /// The key of the first commit that was requested after the lookup.
    boundary: CommitKey,
    /// The lookup's partitions that may still have an earlier commit.
    partitions: Vec<TopicPartition>,
}

impl EarlierCommits {
    /// Whether all these commits had succeeded or failed at the last [`update`](Self::update).
    pub(in crate::machine) const fn have_ended(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Notes which commits have ended. It stops at the first partition that still waits, so that
    /// the inputs in between do not each visit all partitions.
    pub(in crate::machine) fn update(&mut self, commits: &Commits) {
        while let Some(name) = self.partitions.last() {
            let mut batches = commits.batches();
            if batches.any(|batch| batch.waiters.has_before(self.boundary, name)) {
                return;
            }
            self.partitions.pop();
        }
    }

    pub(super) const fn boundary(&self) -> CommitKey {
        self.boundary
    }
}

impl Commits {
    /// The commits that a lookup of these partitions must await, or of all partitions if `None`.
    pub(in crate::machine) fn before_lookup(
        &self,
        partitions: Option<&[TopicPartition]>,
    ) -> EarlierCommits {
        let partitions = match partitions {
            Some(names) => {
                let pending = names.iter().filter(|name| self.is_pending(name));
                pending.cloned().collect()
            }
            None => {
                let pending = self.batches().flat_map(|batch| batch.offsets.keys());
                pending.cloned().collect()
            }
        };
        EarlierCommits {
            boundary: self.next_key,
            partitions,
        }
    }
}
