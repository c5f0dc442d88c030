//! What the processor remembers of each partition's commits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator_actor::{BoundOffsets, RenewalSchedule};
use tokio::time::Instant;
use uuid::Uuid;

use crate::{OffsetAndMetadata, TopicPartition};

/// A lowered metadata limit doubles after this time, since the broker's limit may have been raised.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(60);

/// The prefix and the checksum take half of metadata of this length.
const SHORT_METADATA: usize = 30;

#[derive(Default)]
pub(crate) struct CommitState {
    /// The limit of the metadata, until a broker rejects it.
    pub(super) max_metadata: usize,
    /// The last commit of each partition, unless it failed.
    pub(crate) sent: BoundOffsets,
    /// For partitions whose metadata the broker rejected: the lowered limit, and its time.
    limits: BTreeMap<TopicPartition, (usize, Instant)>,
    /// Under transactions, what the group has stored for each partition. An offset that a takeover has found has no topic id at first.
    pub(crate) stored: BoundOffsets,
    pub(crate) renewal: RenewalSchedule,
    /// The partitions whose latest commit could not list all finished records.
    pub(crate) incomplete: BTreeSet<TopicPartition>,
    /// The partitions whose restored ranges have yet to be compared with the log end.
    pub(crate) unchecked: BTreeSet<TopicPartition>,
    /// The number of takeovers at which a job has committed all its records.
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

    /// What the group has stored for the partition of the topic `topic_id`. Kafka deletes the offsets of a former topic, also those of a
    /// transaction whose outcome arrives after the position has jumped.
    pub(crate) fn stored_for(
        &mut self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
    ) -> Option<&OffsetAndMetadata> {
        let stored = self.stored.get_mut(partition)?;
        stored.topic_id = stored.topic_id.or(topic_id);
        (stored.topic_id == topic_id).then_some(&stored.next)
    }

    /// The partitions whose limit rises with time, so that their commit can change although their records do not.
    pub(crate) fn limited(&self) -> impl Iterator<Item = &TopicPartition> {
        self.limits.keys()
    }

    pub(crate) fn metadata_limit(&self, partition: &TopicPartition) -> usize {
        self.limits
            .get(partition)
            .map_or(self.max_metadata, |(limit, since)| {
                let doublings = since.elapsed().as_secs() / RECOVERY_INTERVAL.as_secs();
                (limit << doublings.min(u16::BITS.into())).min(self.max_metadata)
            })
    }

    pub(crate) fn shorten(&mut self, partition: &TopicPartition, rejected_length: usize) {
        self.lower_limit(partition, rejected_length / 2);
    }

    /// Like [`shorten`](Self::shorten), but drops one range at a time from short metadata, half of which would hold no range. A
    /// transaction would write its outputs again for each of those steps.
    pub(crate) fn shorten_gradually(&mut self, partition: &TopicPartition, rejected_length: usize) {
        let gradual = rejected_length.saturating_sub(1).min(SHORT_METADATA);
        self.lower_limit(partition, gradual.max(rejected_length / 2));
    }

    fn lower_limit(&mut self, partition: &TopicPartition, limit: usize) {
        let limit = self.metadata_limit(partition).min(limit);
        // No metadata fits into one byte either, but doubling can raise that limit again.
        self.limits
            .insert(partition.clone(), (limit.max(1), Instant::now()));
    }
}
