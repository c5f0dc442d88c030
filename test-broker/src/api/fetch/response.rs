use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::encode::{CurrentLeader, ResponseData, ResponsePartition};
use super::read::PartitionRead;
use super::{Fetch, LEADER_HINTS, PartitionStatus, RequestedPartition};
use crate::cluster::Cluster;
use crate::session_cache::Outcome;
use crate::wire::Payload;

impl Fetch {
    /// Builds the response from the reads and updates the session, which decides which partitions
    /// are listed.
    pub(super) fn respond(mut self, cluster: &mut Cluster, reads: Vec<PartitionRead>) -> Payload {
        let bytes = reads.iter().map(|read| read.data.size as u64).sum();
        if let Err(throttle) = cluster
            .fetch_quota
            .admit(self.context.node, bytes, self.context.now)
        {
            self.context.throttle_ms = throttle.as_millis().try_into().unwrap_or(i32::MAX);
        }
        // As in Kafka, unreadable partitions come last: first unknown topic ids, then unknown
        // topics and partitions.
        let mut all: Vec<(&RequestedPartition, PartitionRead)> =
            self.partitions.iter().zip(reads).collect();
        all.sort_by_key(|(requested, _)| match requested.status {
            PartitionStatus::Failed(_) if requested.key.topic.is_some() => 2,
            PartitionStatus::Failed(_) => 1,
            _ => 0,
        });

        let throttled = self.context.throttle_ms > 0;
        let Some(node) = cluster.nodes.get_mut(&self.context.node) else {
            return super::encode::error_frame(&self.context, 0);
        };
        let session = if throttled {
            node.sessions.respond_throttled(&self.session)
        } else {
            let outcomes: Vec<Outcome> = all
                .iter()
                .map(|(requested, read)| read.outcome(requested))
                .collect();
            node.sessions
                .respond(&self.session, &outcomes, self.context.now)
        };
        let named = all
            .into_iter()
            .zip(session.named)
            .filter_map(|(partition, named)| named.then_some(partition));
        let mut response = ResponseData {
            error: session.error.map_or(0, |error| error.code()),
            session_id: session.session_id,
            partitions: Vec::new(),
            endpoints: Vec::new(),
        };
        for (requested, read) in named {
            let named = self.name(cluster, &mut response, requested, read);
            response.partitions.push(named);
        }
        self.count(cluster, &response);
        response.into_frame(&self.context)
    }

    fn name(
        &self,
        cluster: &mut Cluster,
        response: &mut ResponseData,
        requested: &RequestedPartition,
        mut read: PartitionRead,
    ) -> ResponsePartition {
        let node = self.context.node;
        let topic = requested.key.topic.clone().unwrap_or_default();
        if !read.data.records.is_empty() {
            let records = &mut read.data.records;
            cluster.faults.flip_records(
                node,
                ApiKey::Fetch,
                &topic,
                requested.key.partition,
                records,
            );
        }
        let current_leader = self.current_leader(cluster, requested, read.error);
        let leader = current_leader.and_then(|leader| cluster.nodes.get(&leader.id));
        if let Some(leader) = leader.filter(|leader| leader.alive) {
            response.add_endpoint(leader);
        }
        ResponsePartition {
            topic,
            topic_id: requested.key.topic_id,
            partition: requested.key.partition,
            read,
            current_leader,
        }
    }

    /// The current leader and epoch, for the errors that carry them (KIP-951).
    fn current_leader(
        &self,
        cluster: &Cluster,
        requested: &RequestedPartition,
        error: i16,
    ) -> Option<CurrentLeader> {
        let moved = [
            ResponseError::NotLeaderOrFollower.code(),
            ResponseError::FencedLeaderEpoch.code(),
        ];
        if self.context.version < LEADER_HINTS || !moved.contains(&error) {
            return None;
        }
        let (_, partition) = requested.find(cluster)?;
        Some(CurrentLeader {
            id: partition.leader.unwrap_or(-1),
            epoch: partition.leader_epoch,
        })
    }

    fn count(&self, cluster: &mut Cluster, response: &ResponseData) {
        let bytes: usize = response
            .partitions
            .iter()
            .map(|named| named.read.data.size)
            .sum();
        let node = cluster.nodes.get_mut(&self.context.node);
        if let Some(node) = node.filter(|_| bytes > 0) {
            node.counters.fetches_with_records += 1;
            node.counters.record_bytes_sent += bytes as u64;
        }
    }
}

impl PartitionRead {
    fn outcome(&self, requested: &RequestedPartition) -> Outcome {
        Outcome {
            key: requested.key.clone(),
            has_records: self.data.size > 0,
            high_watermark: self.high_watermark,
            log_start_offset: self.log_start_offset,
            error: self.error != 0,
            hint: self.preferred_read_replica.is_some() || self.diverging_epoch.is_some(),
        }
    }
}
