use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};

use super::{RequestContext, apply_unless, text};
use crate::cluster::Cluster;

/// The offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// Advances the start of logs. The followers share their leader's log, so the response does not wait for them.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    // The last entry for a partition replaces the others.
    let mut offsets: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let of_topic = offsets.entry(topic.name.as_str()).or_default();
            of_topic.insert(partition.partition_index, partition.offset);
        }
    }
    let topics = offsets.into_iter().map(|(topic, offsets)| {
        let partitions = offsets.into_iter().map(|(index, offset)| {
            let start = apply_unless(context.forced_at(topic, index), || {
                delete(cluster, context.node, (topic, index), offset)
            });
            DeleteRecordsPartitionResult::default()
                .with_partition_index(index)
                .with_low_watermark(start.unwrap_or(-1))
                .with_error_code(start.err().map_or(0, |error| error.code()))
        });
        DeleteRecordsTopicResult::default()
            .with_name(TopicName(text(topic)))
            .with_partitions(partitions.collect())
    });
    DeleteRecordsResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_topics(topics.collect())
}

/// Returns the new start of the log.
fn delete(
    cluster: &mut Cluster,
    node: i32,
    (topic, index): (&str, i32),
    offset: i64,
) -> Result<i64, ResponseError> {
    cluster.topics.authorize(topic)?;
    let unknown = ResponseError::UnknownTopicOrPartition;
    let config = &cluster.topics.get(topic).ok_or(unknown)?.config;
    let policy = config.get("cleanup.policy");
    let is_only_compacted = policy.contains("compact") && !policy.contains("delete");
    let (partition, _, id) = cluster.partition_mut(topic, index).ok_or(unknown)?;
    partition.check_access(node, -1, true)?;
    if is_only_compacted {
        return Err(ResponseError::PolicyViolation);
    }
    let log = &mut partition.log;
    let offset = match offset {
        HIGH_WATERMARK => log.high_watermark(),
        0.. => offset,
        _ => return Err(ResponseError::OffsetOutOfRange),
    };
    log.delete_records(offset)
        .map_err(|_| ResponseError::OffsetOutOfRange)?;
    let start = log.log_start_offset();
    cluster.purgatory.wake(id);
    Ok(start)
}
