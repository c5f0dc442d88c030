//! What the processor remembers of each partition's commits.
//!
//! A commit's metadata lists the *ranges* of finished offsets after the committed one. A *takeover*
//! reads that commit when a partition is assigned. A *jump* is a change of the consumer's position
//! that no record explains, such as a reset or a seek.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator_actor::{BoundOffsets, RenewalSchedule};
use tokio::time::Instant;
use uuid::Uuid;

use crate::{OffsetAndMetadata, TopicPartition};

/// A lowered metadata limit doubles after this time, since the broker's limit may have been raised.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(60);

/// The length in bytes at which the metadata's prefix and checksum take half of it.
const SHORT_METADATA: usize = 30;

#[derive(Default)]
pub(crate) struct CommitState {
    /// The limit of the metadata, until a broker rejects it.
    pub(super) max_metadata: usize,
    /// The last commit of each partition, unless it failed.
    pub(crate) sent: BoundOffsets,
    /// For partitions whose metadata the broker has rejected: the lowered limit, and when it was
    /// lowered.
    limits: BTreeMap<TopicPartition, (usize, Instant)>,
    /// Under transactions, what the group has stored for each partition. An offset that a takeover
    /// has found has no topic id at first.
    pub(crate) stored: BoundOffsets,
    /// When unchanged offsets must be committed again, so that they do not expire.
    pub(crate) renewal: RenewalSchedule,
    /// The partitions whose latest commit could not list all finished records.
    pub(crate) incomplete: BTreeSet<TopicPartition>,
    /// The partitions whose restored ranges have yet to be compared with the log end.
    pub(crate) unchecked: BTreeSet<TopicPartition>,
    /// The value of `State::takeovers` when a job (`until_end`) committed all its records. While
    /// the two are equal, the shutdown has nothing to commit.
    pub(crate) completed_at: Option<u64>,
    /// The consumer's count of jumps when the latest periodic commit began.
    pub(crate) jumps: u64,
}

impl CommitState {
    pub(crate) fn forget(&mut self, partition: &TopicPartition) {
        self.sent.remove(partition);
        self.limits.remove(partition);
        self.incomplete.remove(partition);
        self.unchecked.remove(partition);
        self.stored.remove(partition);
        self.renewal.forget(partition);
    }

    /// What the group has stored for the partition, unless that belongs to a topic other than
    /// `topic_id`. Kafka deletes the offsets of a deleted topic, including those of a transaction
    /// whose outcome arrives after the position has jumped. An offset without a topic id adopts
    /// `topic_id`.
    pub(crate) fn stored_for(
        &mut self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
    ) -> Option<&OffsetAndMetadata> {
        let stored = self.stored.get_mut(partition)?;
        stored.topic_id = stored.topic_id.or(topic_id);
        (stored.topic_id == topic_id).then_some(&stored.next)
    }

    /// The partitions whose limit rises with time, so that their commit can change although their
    /// records do not.
    pub(crate) fn limited(&self) -> impl Iterator<Item = &TopicPartition> {
        self.limits.keys()
    }

    /// The longest metadata that the partition's next commit may have.
    pub(crate) fn metadata_limit(&self, partition: &TopicPartition) -> usize {
        let Some((limit, lowered_at)) = self.limits.get(partition) else {
            return self.max_metadata;
        };
        let intervals = lowered_at.elapsed().as_secs() / RECOVERY_INTERVAL.as_secs();
        // After 16 doublings any limit exceeds the longest metadata, and more could overflow.
        let doublings = intervals.min(u16::BITS.into());
        (limit << doublings).min(self.max_metadata)
    }

    /// Halves the partition's limit, after the broker has rejected metadata of this length.
    pub(crate) fn shorten(&mut self, partition: &TopicPartition, rejected_length: usize) {
        self.lower_limit(partition, rejected_length / 2);
    }

    /// Like [`shorten`](Self::shorten), but drops one range at a time from short metadata, half of
    /// which would hold no range. Only plain commits do this, because a transaction would write its
    /// outputs again for each step.
    pub(crate) fn shorten_gradually(&mut self, partition: &TopicPartition, rejected_length: usize) {
        let gradual = rejected_length.saturating_sub(1).min(SHORT_METADATA);
        self.lower_limit(partition, gradual.max(rejected_length / 2));
    }

    fn lower_limit(&mut self, partition: &TopicPartition, limit: usize) {
        let limit = self.metadata_limit(partition).min(limit);
        // A limit of 1 allows no metadata, like a limit of 0, but doubling can raise it again.
        self.limits
            .insert(partition.clone(), (limit.max(1), Instant::now()));
    }
}
