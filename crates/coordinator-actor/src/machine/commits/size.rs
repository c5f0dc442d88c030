//! Limits the size of an OffsetCommit request. The coordinator appends a commit to
//! `__consumer_offsets` as one record batch, and a client needs extra ACLs to look up that topic's
//! size limit. The client therefore assumes the default limit, and lowers it when a request is
//! rejected.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use crate::commit::BoundOffsets;

/// The initial size limit of an OffsetCommit request, just below Kafka's default
/// `max.message.bytes`.
const MAX_BYTES: usize = 1_000_000;
/// The size limit of an OffsetCommit request is never lowered below this value, because no broker
/// is expected to reject such a small request as too large.
const MIN_BYTES: usize = 1024;
/// An upper bound for the size in bytes of a record in `__consumer_offsets`, excluding its group
/// id, topic name and commit metadata.
const RECORD_OVERHEAD: usize = 80;
/// A request size limit that was lowered after a rejection doubles each time this interval passes,
/// since the rejection may have had another cause or the broker's limit may have been raised.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct SizeLimit {
    /// The reduced request size limit in bytes, and the time at which it was last changed. `None`
    /// while the default limit applies.
    lowered: Option<(usize, Instant)>,
    /// The first partition that did not fit into the last OffsetCommit request. The next request
    /// starts with that partition, so that new commits of other partitions cannot starve it.
    resume_at: Option<TopicPartition>,
}

/// The result of applying the size limit to the queued offsets: which partitions are deferred to a
/// later OffsetCommit request.
#[derive(Debug, Default)]
pub(super) struct Split {
    pub(super) deferred: BTreeSet<TopicPartition>,
    /// The estimated size of the OffsetCommit request in bytes, from which a lower size limit is
    /// derived if the broker rejects the request as too large. `None` if the request cannot be made
    /// smaller, because it has a single partition or is no larger than `MIN_BYTES`.
    pub(super) reducible_bytes: Option<usize>,
}

impl SizeLimit {
    /// Decides which queued offsets fit into the next OffsetCommit request, and defers the rest.
    /// The request always gets at least one partition.
    pub(super) fn split(&mut self, group: &str, offsets: &BoundOffsets, now: Instant) -> Split {
        let limit = self.limit(now);
        let first = self.resume_at.take();
        let is_early = |name: &TopicPartition| first.as_ref().is_some_and(|first| name < first);
        let later = offsets.iter().skip_while(|(name, _)| is_early(name));
        let earlier = offsets.iter().take_while(|(name, _)| is_early(name));
        let mut bytes = 0;
        let mut count = 0;
        let mut deferred = BTreeSet::new();
        for (name, offset) in later.chain(earlier) {
            let size =
                RECORD_OVERHEAD + group.len() + name.topic().len() + offset.next.metadata.len();
            if count == 0 || (deferred.is_empty() && bytes + size <= limit) {
                bytes += size;
                count += 1;
            } else {
                self.resume_at.get_or_insert_with(|| name.clone());
                deferred.insert(name.clone());
            }
        }
        Split {
            deferred,
            reducible_bytes: (count > 1 && bytes > MIN_BYTES).then_some(bytes),
        }
    }

    /// Lowers the request size limit to half of `bytes`, the size of an OffsetCommit request that
    /// the coordinator rejected.
    pub(super) fn lower(&mut self, bytes: usize, now: Instant) {
        self.lowered = Some(((bytes / 2).max(MIN_BYTES), now));
    }

    fn limit(&mut self, now: Instant) -> usize {
        while let Some((limit, at)) = self.lowered
            && at + RECOVERY_INTERVAL <= now
        {
            self.lowered = (2 * limit < MAX_BYTES).then(|| (2 * limit, at + RECOVERY_INTERVAL));
        }
        self.lowered.map_or(MAX_BYTES, |(limit, _)| limit)
    }
}
