//! Encodes ShareFetch and ShareAcknowledge responses. The second is the first without the fields
//! for fetching.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::{millis, or_forced};
use crate::api::{RequestContext, start_frame};
use crate::cluster::{Cluster, Node, PartitionId};
use crate::share::AcquiredRange;
use crate::wire::{Payload, PayloadWriter, put_compact, put_varint};

const NO_TAGS: u8 = 0;

pub(super) type Results = BTreeMap<PartitionId, PartitionResult>;

#[derive(Debug, Default)]
pub(super) struct PartitionResult {
    pub(super) fetch_error: Option<ResponseError>,
    pub(super) acknowledge_error: Option<ResponseError>,
    pub(super) acquired: Vec<AcquiredRange>,
    pub(super) records: Vec<Bytes>,
}

impl PartitionResult {
    pub(super) fn failed(error: ResponseError) -> Self {
        Self {
            fetch_error: Some(error),
            ..Self::default()
        }
    }
}

pub(super) fn encode(
    api: ApiKey,
    cluster: &Cluster,
    context: &RequestContext,
    group: &str,
    results: Result<Results, ResponseError>,
) -> Payload {
    let results = or_forced(context, results);
    let is_fetch = api == ApiKey::ShareFetch;
    let mut writer = start_frame(context.correlation_id, 1);
    writer.buffer().put_i32(context.throttle_ms);
    put_error(writer.buffer(), results.as_ref().err().copied());
    if is_fetch || context.version >= 2 {
        writer.buffer().put_i32(match results {
            Ok(_) => millis(cluster.shares.config(group).lock_duration),
            Err(_) => 0,
        });
    }
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for ((topic, index), result) in results.unwrap_or_default() {
        topics.entry(topic).or_default().push((index, result));
    }
    let mut leaders = BTreeSet::new();
    put_length(writer.buffer(), topics.len());
    for (topic, partitions) in topics {
        writer.buffer().put_slice(topic.as_bytes());
        put_length(writer.buffer(), partitions.len());
        for (index, result) in partitions {
            let error = match is_fetch {
                true => result.fetch_error,
                false => result.acknowledge_error,
            };
            let leader = leader_hint(cluster, (topic, index), error);
            leaders.extend(leader.map(|(node, _)| node));
            let buffer = writer.buffer();
            buffer.put_i32(index);
            put_error(buffer, error);
            if is_fetch {
                put_error(buffer, result.acknowledge_error);
            }
            // Without a hint, Kafka sends zeros rather than -1.
            let (node, epoch) = leader.unwrap_or_default();
            buffer.put_i32(node);
            buffer.put_i32(epoch);
            buffer.put_u8(NO_TAGS);
            if is_fetch {
                put_records(&mut writer, &result);
            }
            writer.buffer().put_u8(NO_TAGS);
        }
        writer.buffer().put_u8(NO_TAGS);
    }
    let endpoints: Vec<_> = leaders
        .iter()
        .filter_map(|id| cluster.nodes.get(id))
        .collect();
    put_endpoints(writer.buffer(), &endpoints);
    writer.buffer().put_u8(NO_TAGS);
    writer.into_frame()
}

/// The current leader and its epoch, for the errors that carry them (KIP-951).
fn leader_hint(
    cluster: &Cluster,
    id: PartitionId,
    error: Option<ResponseError>,
) -> Option<(i32, i32)> {
    let (ResponseError::NotLeaderOrFollower | ResponseError::FencedLeaderEpoch) = error? else {
        return None;
    };
    let (_, partition) = cluster.topics.partition_by_id(id).ok()?;
    Some((partition.leader.unwrap_or(-1), partition.leader_epoch))
}

fn put_records(writer: &mut PayloadWriter, result: &PartitionResult) {
    put_length(writer.buffer(), result.records.iter().map(Bytes::len).sum());
    for batch in &result.records {
        writer.put_bytes(batch);
    }
    let buffer = writer.buffer();
    put_length(buffer, result.acquired.len());
    for range in &result.acquired {
        buffer.put_i64(range.first);
        buffer.put_i64(range.last);
        buffer.put_i16(i16::try_from(range.delivery_count).unwrap_or(i16::MAX));
        buffer.put_u8(NO_TAGS);
    }
}

fn put_endpoints(buffer: &mut BytesMut, nodes: &[&Node]) {
    put_length(buffer, nodes.len());
    for node in nodes {
        buffer.put_i32(node.id);
        put_compact(buffer, Some(&node.host));
        buffer.put_i32(node.port.into());
        put_compact(buffer, node.rack.as_deref());
        buffer.put_u8(NO_TAGS);
    }
}

fn put_error(buffer: &mut BytesMut, error: Option<ResponseError>) {
    buffer.put_i16(error.map_or(0, |error| error.code()));
    // Kafka sends no message with most errors, so a client must not depend on one.
    put_compact(buffer, None);
}

/// The compact length of an array or of bytes.
fn put_length(buffer: &mut BytesMut, length: usize) {
    put_varint(buffer, length + 1);
}
