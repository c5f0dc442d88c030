use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};

use super::{RequestContext, Step, apply_unless, respond, text};
use crate::cluster::Cluster;

/// The offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// The result for one partition.
struct Deleted {
    log_start: i64,
    /// Whether the partition has followers that have yet to learn of the new start.
    awaits_followers: bool,
}

/// Advances the start of logs, and holds the response until the followers have fetched.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &DeleteRecordsRequest,
) -> Step {
    // The last entry for a partition replaces the others.
    let mut offsets: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let of_topic = offsets.entry(topic.name.as_str()).or_default();
            of_topic.insert(partition.partition_index, partition.offset);
        }
    }
    let next_fetch = until_next_fetch(context.now, cluster.settings.replica_fetch_wait);
    let timeout = Duration::from_millis(request.timeout_ms.try_into().unwrap_or(0));
    let mut delay = Duration::ZERO;
    let mut topics = Vec::new();
    for (topic, offsets) in offsets {
        let mut partitions = Vec::new();
        for (index, offset) in offsets {
            let mut deleted = apply_unless(context.forced_at(topic, index), || {
                delete(cluster, context.node, (topic, index), offset)
            });
            if deleted.as_ref().is_ok_and(|it| it.awaits_followers) {
                delay = next_fetch.min(timeout);
                if timeout < next_fetch {
                    deleted = Err(ResponseError::RequestTimedOut);
                }
            }
            let result = DeleteRecordsPartitionResult::default().with_partition_index(index);
            partitions.push(match deleted {
                Ok(deleted) => result.with_low_watermark(deleted.log_start),
                Err(error) => result.with_low_watermark(-1).with_error_code(error.code()),
            });
        }
        let result = DeleteRecordsTopicResult::default()
            .with_name(TopicName(text(topic)))
            .with_partitions(partitions);
        topics.push(result);
    }
    let response = DeleteRecordsResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_topics(topics);
    match respond(context, &response) {
        Step::Respond(response) if !delay.is_zero() => Step::RespondAfter(delay, response),
        step => step,
    }
}

/// The time until the followers' next fetch. They fetch at each multiple of `interval`.
fn until_next_fetch(now: Duration, interval: Duration) -> Duration {
    if interval.is_zero() {
        return Duration::ZERO;
    }
    interval - Duration::from_nanos_u128(now.as_nanos() % interval.as_nanos())
}

fn delete(
    cluster: &mut Cluster,
    node: i32,
    (topic, index): (&str, i32),
    offset: i64,
) -> Result<Deleted, ResponseError> {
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
    let has_followers = partition.in_sync.len() > 1;
    let log = &mut partition.log;
    let old_start = log.log_start_offset();
    let offset = match offset {
        HIGH_WATERMARK => log.high_watermark(),
        0.. => offset,
        _ => return Err(ResponseError::OffsetOutOfRange),
    };
    log.delete_records(offset)
        .map_err(|_| ResponseError::OffsetOutOfRange)?;
    let log_start = log.log_start_offset();
    cluster.purgatory.wake(id);
    Ok(Deleted {
        log_start,
        awaits_followers: has_followers && log_start > old_start,
    })
}
