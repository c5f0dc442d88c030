use std::collections::HashMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use super::RequestContext;
use crate::cluster::{Cluster, Partition};
use crate::log::{FoundOffset, Isolation};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// The first version whose response carries leader epochs (KIP-320).
const LEADER_EPOCHS: i16 = 4;

/// The replica id of a client that may query followers as well as the leader.
const DEBUGGING_CONSUMER: i32 = -2;

/// The first version that supports a special (negative) timestamp.
fn first_version(timestamp: i64) -> i16 {
    match timestamp {
        LATEST | EARLIEST => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        _ => i16::MAX,
    }
}

pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ListOffsetsRequest,
) -> ListOffsetsResponse {
    let mut counts: HashMap<(&str, i32), usize> = HashMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.as_str(), partition.partition_index);
            *counts.entry(key).or_default() += 1;
        }
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let name = topic.name.as_str();
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let found = match (
                counts.remove(&(name, index)),
                context.forced_at(name, index),
            ) {
                // The partition's first entry already produced its result.
                (None, _) => continue,
                (_, Some(forced)) => Err(forced.error),
                (Some(1), None) => find(cluster, context, request, name, partition),
                (Some(_), None) => Err(ResponseError::InvalidRequest),
            };
            partitions.push(result(context, index, found));
        }
        topics.push(
            ListOffsetsTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions),
        );
    }
    ListOffsetsResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_topics(topics)
}

fn result(
    context: &RequestContext,
    partition: i32,
    found: Result<Option<FoundOffset>, ResponseError>,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default()
        .with_partition_index(partition)
        .with_timestamp(-1)
        .with_offset(-1);
    let leader_epoch = |found: FoundOffset| match context.version {
        LEADER_EPOCHS.. => found.leader_epoch.unwrap_or(-1),
        _ => -1,
    };
    match found {
        Ok(None) => response,
        Ok(Some(found)) => response
            .with_timestamp(found.timestamp)
            .with_offset(found.offset)
            .with_leader_epoch(leader_epoch(found)),
        Err(error) => response.with_error_code(error.code()),
    }
}

fn find(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ListOffsetsRequest,
    topic: &str,
    requested: &ListOffsetsPartition,
) -> Result<Option<FoundOffset>, ResponseError> {
    cluster.topics.authorize(topic)?;
    let unknown = ResponseError::UnknownTopicOrPartition;
    let partition = requested.partition_index;
    let (partition, decoder, _) = cluster.partition_mut(topic, partition).ok_or(unknown)?;
    let timestamp = requested.timestamp;
    if timestamp < 0 && context.version < first_version(timestamp) {
        return Err(ResponseError::UnsupportedVersion);
    }
    let leader_only = request.replica_id.0 != DEBUGGING_CONSUMER;
    partition.check_access(context.node, requested.current_leader_epoch, leader_only)?;

    let log = &partition.log;
    let isolation = Isolation::from_level(request.isolation_level);
    let isolation = isolation.ok_or(ResponseError::UnknownServerError)?;
    let end = log.end_for(isolation, partition.replica_end(context.node));
    let latest_is_known = latest_is_known(partition);
    let unavailable = match context.version {
        ..5 => ResponseError::LeaderNotAvailable,
        _ => ResponseError::OffsetNotAvailable,
    };
    let offset = |offset, leader_epoch| FoundOffset {
        offset,
        timestamp: -1,
        leader_epoch,
    };
    let found = match timestamp {
        LATEST if !latest_is_known => return Err(unavailable),
        LATEST => return Ok(Some(offset(end, Some(partition.leader_epoch)))),
        EARLIEST | EARLIEST_LOCAL => {
            let start = log.log_start_offset();
            return Ok(Some(offset(start, log.epochs().at(start))));
        }
        // This broker has no tiered storage.
        LATEST_TIERED => return Ok(None),
        MAX_TIMESTAMP => log.find_max_timestamp(decoder),
        timestamp => log.find_by_timestamp(timestamp, decoder),
    };
    match found {
        Some(found) if found.offset < end => Ok(Some(found)),
        _ if !latest_is_known => Err(unavailable),
        _ => Ok(None),
    }
}

/// Whether the latest offset may be returned. After an election, the high watermark must first
/// reach the start of the new epoch (KIP-207).
fn latest_is_known(partition: &Partition) -> bool {
    let log = &partition.log;
    log.epochs()
        .start_of(partition.leader_epoch)
        .is_none_or(|start| start <= log.high_watermark())
}
