//! TxnOffsetCommit v6 (KIP-1319), which `kafka-protocol` lacks. It is v5 with a topic id in place
//! of each name.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Encodable, VersionRange};
use uuid::Uuid;

use super::ControlClient;
use super::offset_commit::{self, put_nullable_string, put_string};
use crate::error::WireError;
use crate::header::{NO_TAGS, put_length};

const VERSION: i16 = 6;

impl ControlClient {
    /// Whether the broker supports [`txn_commit_by_topic_id`](Self::txn_commit_by_topic_id).
    pub fn can_txn_commit_by_topic_id(&self) -> bool {
        let versions = VersionRange {
            min: VERSION,
            max: VERSION,
        };
        self.versions()
            .choose(ApiKey::TxnOffsetCommit, versions)
            .is_ok()
    }

    /// Sends TxnOffsetCommit v6, which also selects version 2 of the transaction protocol
    /// (KIP-890). `topic_ids` has the id of each topic of the request, in the same order. The
    /// response has the request's names, and omits any other topic.
    ///
    /// # Errors
    ///
    /// The errors of [`call_version`](Self::call_version).
    pub async fn txn_commit_by_topic_id(
        &self,
        request: &TxnOffsetCommitRequest,
        topic_ids: &[Uuid],
        limit: Duration,
    ) -> Result<TxnOffsetCommitResponse, WireError> {
        // The response has the layout of OffsetCommit v10, which the crate can decode.
        let response = self.call_with::<TxnOffsetCommitRequest, OffsetCommitResponse>(
            VERSION,
            offset_commit::VERSION,
            limit,
            |out| encode(request, topic_ids, out),
        );
        Ok(with_names(&response.await?, request, topic_ids))
    }
}

fn encode(
    request: &TxnOffsetCommitRequest,
    topic_ids: &[Uuid],
    out: &mut BytesMut,
) -> Result<(), String> {
    if topic_ids.len() != request.topics.len() {
        return Err("each topic needs exactly one id".to_owned());
    }
    put_string(out, &request.transactional_id);
    put_string(out, &request.group_id);
    out.put_i64(request.producer_id.0);
    out.put_i16(request.producer_epoch);
    out.put_i32(request.generation_id);
    put_string(out, &request.member_id);
    put_nullable_string(out, request.group_instance_id.as_deref());
    put_length(out, request.topics.len());
    for (topic, id) in request.topics.iter().zip(topic_ids) {
        out.put_slice(id.as_bytes());
        put_length(out, topic.partitions.len());
        for partition in &topic.partitions {
            partition
                .encode(out, VERSION - 1)
                .map_err(|error| error.to_string())?;
        }
        out.put_u8(NO_TAGS);
    }
    out.put_u8(NO_TAGS);
    Ok(())
}

fn with_names(
    response: &OffsetCommitResponse,
    request: &TxnOffsetCommitRequest,
    topic_ids: &[Uuid],
) -> TxnOffsetCommitResponse {
    let requested: BTreeMap<_, _> = topic_ids.iter().zip(&request.topics).collect();
    let topics = response.topics.iter().filter_map(|topic| {
        let name = requested.get(&topic.topic_id)?.name.clone();
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(partition.error_code)
        });
        let topic = TxnOffsetCommitResponseTopic::default().with_name(name);
        Some(topic.with_partitions(partitions.collect()))
    });
    TxnOffsetCommitResponse::default()
        .with_throttle_time_ms(response.throttle_time_ms)
        .with_topics(topics.collect())
}
