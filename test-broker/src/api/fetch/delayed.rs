use std::time::Duration;

use super::read::{PartitionRead, diverging_epoch};
use super::{FOLLOWER_FETCHING, Fetch, PartitionStatus, RequestedPartition};
use crate::cluster::{Cluster, PartitionId};
use crate::wire::Payload;

/// A Fetch that waits up to `fetch.max.wait.ms` for `fetch.min.bytes` of data.
#[derive(Debug)]
pub(crate) struct DelayedFetch {
    fetch: Fetch,
    /// Each partition's byte position in its log at the first read.
    positions: Vec<u64>,
}

impl DelayedFetch {
    pub(super) fn new(fetch: Fetch, reads: &[PartitionRead]) -> Self {
        let positions = reads.iter().map(|read| read.position).collect();
        Self { fetch, positions }
    }

    /// The end of the wait, measured from broker startup.
    pub(crate) fn deadline(&self) -> Duration {
        self.fetch.context.now.saturating_add(self.fetch.max_wait)
    }

    /// The partitions whose changes may end the wait.
    pub(crate) fn partitions(&self) -> Vec<PartitionId> {
        let partitions = self.fetch.partitions.iter();
        partitions
            .filter_map(|requested| match requested.status {
                PartitionStatus::Readable(id) => Some(id),
                _ => None,
            })
            .collect()
    }

    /// Whether the wait is over. Each partition counts only up to its own size limit, so data in a
    /// partition with limit 0 never ends the wait.
    pub(crate) fn is_complete(&self, cluster: &Cluster) -> bool {
        let mut available = 0_u64;
        for (requested, start) in self.fetch.partitions.iter().zip(&self.positions) {
            if !matches!(requested.status, PartitionStatus::Readable(_)) {
                continue;
            }
            match self.available(cluster, requested, *start) {
                Some(bytes) => available = available.saturating_add(bytes),
                None => return true,
            }
        }
        available >= self.fetch.min_bytes as u64
    }

    /// The bytes that a partition could return; `None` if it has an error or a diverging epoch to
    /// report at once.
    fn available(
        &self,
        cluster: &Cluster,
        requested: &RequestedPartition,
        start: u64,
    ) -> Option<u64> {
        let node = self.fetch.context.node;
        let (topic, partition) = requested.find(cluster)?;
        let epoch = requested.parameters.current_leader_epoch;
        let leader_only = self.fetch.context.version < FOLLOWER_FETCHING;
        partition.check_access(node, epoch, leader_only).ok()?;
        if !requested.key.topic_id.is_nil() && requested.key.topic_id != topic.id {
            return None;
        }
        match diverging_epoch(partition, requested) {
            Ok(None) => {}
            _ => return None,
        }
        let (log, offset) = (&partition.log, requested.parameters.fetch_offset);
        let end = log.end_for(self.fetch.isolation, partition.replica_end(node));
        if offset > end {
            return None;
        }
        let limit = u64::try_from(requested.parameters.max_bytes).unwrap_or(0);
        Some(log.position_of(end).saturating_sub(start).min(limit))
    }

    /// Reads the partitions again and responds with the available data.
    pub(crate) fn respond(self, cluster: &mut Cluster) -> Payload {
        let reads = self.fetch.read(cluster);
        self.fetch.respond(cluster, reads)
    }
}
