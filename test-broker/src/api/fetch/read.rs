use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::{FOLLOWER_FETCHING, Fetch, Injected, PartitionStatus, RequestedPartition};
use crate::cluster::{Cluster, Partition, Topic};
use crate::log::{EpochEndOffset, ReadData, ReadLimits};

/// The result of reading one partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionRead {
    /// An error code, 0 for none.
    pub(super) error: i16,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
    pub(super) data: ReadData,
    pub(super) preferred_read_replica: Option<i32>,
    pub(super) diverging_epoch: Option<EpochEndOffset>,
    /// Whether this result must be returned without waiting for data.
    pub(super) urgent: bool,
    /// The byte position of the fetch offset in the log.
    pub(super) position: u64,
}

impl PartitionRead {
    pub(super) fn failed(error: i16) -> Self {
        Self {
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            data: ReadData::default(),
            preferred_read_replica: None,
            diverging_epoch: None,
            urgent: true,
            position: 0,
        }
    }

    /// An error found before the log is read. Kafka then returns an empty list of aborted
    /// transactions rather than null.
    pub(super) fn unread(error: i16) -> Self {
        let mut read = Self::failed(error);
        read.urgent = false;
        read.data.aborted = Some(Vec::new());
        read
    }

    /// A result without records, with the partition's offsets as `node` sees them.
    fn empty(partition: &Partition, node: i32) -> Self {
        use crate::log::Isolation::{ReadCommitted, ReadUncommitted};

        let (log, end) = (&partition.log, partition.replica_end(node));
        Self {
            error: 0,
            high_watermark: log.end_for(ReadUncommitted, end),
            last_stable_offset: log.end_for(ReadCommitted, end),
            log_start_offset: log.log_start_offset(),
            urgent: false,
            ..Self::failed(0)
        }
    }
}

/// The part of a request's size limit that earlier partitions have not used.
struct RemainingLimits {
    /// The remaining bytes; negative only if the request's limit is.
    bytes: i64,
    /// Whether no partition has returned records yet, so that the next batch may exceed the limits
    /// (KIP-74).
    at_least_one: bool,
}

impl Fetch {
    /// Reads all partitions, in order.
    pub(super) fn read(&self, cluster: &Cluster) -> Vec<PartitionRead> {
        let mut remaining = RemainingLimits {
            bytes: i64::from(self.max_bytes),
            at_least_one: true,
        };
        let mut reads = Vec::with_capacity(self.partitions.len());
        for requested in &self.partitions {
            let read = self.read_one(cluster, requested, &remaining);
            remaining.at_least_one &= read.data.size == 0;
            remaining.bytes = remaining
                .bytes
                .saturating_sub_unsigned(read.data.size as u64)
                .max(0);
            reads.push(read);
        }
        reads
    }

    fn read_one(
        &self,
        cluster: &Cluster,
        requested: &RequestedPartition,
        remaining: &RemainingLimits,
    ) -> PartitionRead {
        let unknown = ResponseError::UnknownTopicOrPartition.code();
        let records = match &requested.status {
            PartitionStatus::Failed(error) => return PartitionRead::unread(*error),
            PartitionStatus::Injected(Injected::Error(error)) => {
                return PartitionRead::failed(*error);
            }
            PartitionStatus::Injected(Injected::Records(records)) => Some(records),
            PartitionStatus::Readable(_) => None,
        };
        let Some((topic, partition)) = requested.find(cluster) else {
            // The topic was deleted while the request waited.
            return PartitionRead::failed(unknown);
        };
        match records {
            Some(records) => self.injected_read(partition, records),
            None => self
                .read_log(cluster, topic, partition, requested, remaining)
                .unwrap_or_else(|error| PartitionRead::failed(error.code())),
        }
    }

    /// Returns injected bytes as the partition's records.
    fn injected_read(&self, partition: &Partition, records: &Bytes) -> PartitionRead {
        let mut read = PartitionRead::empty(partition, self.context.node);
        read.urgent = true;
        read.data.size = records.len();
        read.data.records = vec![records.clone()];
        read
    }

    fn read_log(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        partition: &Partition,
        requested: &RequestedPartition,
        remaining: &RemainingLimits,
    ) -> Result<PartitionRead, ResponseError> {
        let node = self.context.node;
        if !partition.is_hosted_by(node) {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        if !requested.key.topic_id.is_nil() && requested.key.topic_id != topic.id {
            return Err(ResponseError::InconsistentTopicId);
        }
        let parameters = &requested.parameters;
        let leader_only = self.context.version < FOLLOWER_FETCHING;
        partition.check_access(node, parameters.current_leader_epoch, leader_only)?;

        let mut read = PartitionRead::empty(partition, node);
        let offset = parameters.fetch_offset;
        read.preferred_read_replica = self.preferred_read_replica(cluster, partition, offset);
        if read.preferred_read_replica.is_some() {
            read.urgent = true;
            return Ok(read);
        }
        read.diverging_epoch = diverging_epoch(partition, requested)?;
        if read.diverging_epoch.is_some() {
            read.urgent = true;
            return Ok(read);
        }
        let max_bytes = i64::from(parameters.max_bytes).min(remaining.bytes);
        let limits = ReadLimits {
            max_bytes: usize::try_from(max_bytes).unwrap_or(0),
            at_least_one: remaining.at_least_one,
            isolation: self.isolation,
            replica_end: partition.replica_end(node),
        };
        let log = &partition.log;
        let data = log.read(offset, limits);
        read.data = data.map_err(|_| ResponseError::OffsetOutOfRange)?;
        if max_bytes < 0 && offset < log.end_for(self.isolation, limits.replica_end) {
            // A negative limit fails only when there is data to read.
            return Err(ResponseError::UnknownServerError);
        }
        read.position = log.position_of(offset);
        Ok(read)
    }

    /// An in-sync follower in the client's rack that has the offset (KIP-392). Only the leader
    /// suggests one.
    fn preferred_read_replica(
        &self,
        cluster: &Cluster,
        partition: &Partition,
        offset: i64,
    ) -> Option<i32> {
        let node = self.context.node;
        let enabled = cluster.settings.rack_aware && !self.rack.is_empty();
        if !enabled || partition.leader != Some(node) {
            return None;
        }
        let is_near = |id: &i32| {
            let node = cluster.nodes.get(id);
            node.is_some_and(|node| node.alive && node.rack.as_ref() == Some(&self.rack))
        };
        if is_near(&node) {
            return None;
        }
        let log = &partition.log;
        let end = |id: i32| partition.replica_end(id).unwrap_or(log.log_end_offset());
        let near = partition.in_sync.iter().copied().filter(is_near);
        near.filter(|id| log.log_start_offset() <= offset && offset <= end(*id))
            .max_by_key(|id| (end(*id), *id))
    }
}

impl RequestedPartition {
    pub(super) fn find<'a>(&self, cluster: &'a Cluster) -> Option<(&'a Topic, &'a Partition)> {
        let topic = cluster.topics.get(self.key.topic.as_deref()?)?;
        Some((topic, topic.partition(self.key.partition)?))
    }
}

/// The epoch and offset at which the log diverges from the client's last fetched epoch, if it does
/// (KIP-595).
pub(super) fn diverging_epoch(
    partition: &Partition,
    requested: &RequestedPartition,
) -> Result<Option<EpochEndOffset>, ResponseError> {
    let parameters = &requested.parameters;
    if parameters.last_fetched_epoch == -1 {
        return Ok(None);
    }
    let log = &partition.log;
    let end = log.end_offset_for(parameters.last_fetched_epoch);
    let end = end.ok_or(ResponseError::OffsetOutOfRange)?;
    if parameters.fetch_offset < log.log_start_offset() {
        return Err(ResponseError::OffsetOutOfRange);
    }
    let diverges =
        end.epoch < parameters.last_fetched_epoch || end.end_offset < parameters.fetch_offset;
    Ok(diverges.then_some(end))
}
