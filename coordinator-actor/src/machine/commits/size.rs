//! Bounds the size of a request. The coordinator appends a commit as one record batch, whose limit no client can look up without ACLs.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use crate::commit::BoundOffsets;

/// Just below the default `max.message.bytes`.
const MAX_BYTES: usize = 1_000_000;
/// No broker is expected to reject a request of this size as too large.
const MIN_BYTES: usize = 1024;
/// An upper bound for a record of `__consumer_offsets` without its group id, topic name and metadata.
const RECORD_OVERHEAD: usize = 80;
/// A lowered limit doubles after this time, since the error may have had another cause or the broker's limit may have been raised.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct SizeLimit {
    /// The limit after the last rejection, and its time.
    lowered: Option<(usize, Instant)>,
    /// The first partition that the last request had no room for. Starting there keeps new commits from starving it.
    resume_at: Option<TopicPartition>,
}

/// The division of the waiting offsets between one request and later ones.
#[derive(Debug, Default)]
pub(super) struct Split {
    pub(super) deferred: BTreeSet<TopicPartition>,
    /// The size of the request, if a smaller one is possible and could succeed in its place.
    pub(super) reducible_bytes: Option<usize>,
}

impl SizeLimit {
    /// Selects at least one partition for the next request.
    pub(super) fn split(&mut self, group: &str, offsets: &BoundOffsets, now: Instant) -> Split {
        let limit = self.limit(now);
        let first = self.resume_at.take();
        let is_early = |name: &TopicPartition| first.as_ref().is_some_and(|first| name < first);
        let later = offsets.iter().skip_while(|(name, _)| is_early(name));
        let earlier = offsets.iter().take_while(|(name, _)| is_early(name));
        let (mut bytes, mut count, mut deferred) = (0, 0, BTreeSet::new());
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

    /// Halves the limit after the coordinator has rejected a request of this size.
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
