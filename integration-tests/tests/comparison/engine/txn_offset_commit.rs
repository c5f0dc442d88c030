//! Sends TxnOffsetCommit in any version, including version 6 (KIP-1319), which the protocol crate
//! lacks.

use std::fmt::Display;

use anyhow::{Result, ensure};
use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Encodable, HeaderVersion};

use super::connection::Received;
use super::names::Names;
use super::pair::Pair;
use super::side::Side;
use crate::requests::topic_name;

/// The first version that identifies topics by id.
const BY_TOPIC_ID: i16 = 6;
/// The version of OffsetCommit whose response has the same layout.
const SAME_RESPONSE: i16 = 10;

impl Pair {
    /// Like [`compare_at`](Self::compare_at). In version 6, each topic is sent with the id that
    /// [`Names`] has for its name.
    pub(crate) async fn compare_txn_offsets(
        &mut self,
        node: i32,
        case: impl Display,
        version: i16,
        make: impl Fn(&Names) -> TxnOffsetCommitRequest,
    ) -> Result<()> {
        if version < BY_TOPIC_ID {
            return self.compare_at(node, case, version, make).await.map(drop);
        }
        let (real, ours) = tokio::try_join!(
            call(&self.real, node, make(&self.real.names)),
            call(&self.ours, node, make(&self.ours.names))
        )?;
        let responses =
            self.judge::<TxnOffsetCommitRequest>(&case.to_string(), version, None, real, ours)?;
        ensure!(responses.real.is_some(), "{case}: Kafka did not respond");
        Ok(())
    }
}

async fn call(
    side: &Side,
    node: i32,
    request: TxnOffsetCommitRequest,
) -> Result<Received<TxnOffsetCommitResponse>> {
    let (key, body) = (ApiKey::TxnOffsetCommit, encode(request, &side.names)?);
    let header = TxnOffsetCommitRequest::header_version(BY_TOPIC_ID);
    let mut connection = side.connect(node).await?;
    (connection.send_as(key as i16, BY_TOPIC_ID, header, &body)).await?;
    let Received { response, took } =
        (connection.receive::<OffsetCommitRequest>(SAME_RESPONSE)).await?;
    let response = response.map(|response| with_names(&response, &side.names));
    Ok(Received { response, took })
}

/// Encodes version 5, and replaces the names.
fn encode(mut request: TxnOffsetCommitRequest, names: &Names) -> Result<BytesMut> {
    let (topics, mut body) = (std::mem::take(&mut request.topics), BytesMut::new());
    request.encode(&mut body, BY_TOPIC_ID - 1)?;
    // The last two bytes are the number of topics and the number of tagged fields.
    body.truncate(body.len() - 2);
    ensure!(topics.len() < 127, "the number must fit into one byte");
    body.put_u8(topics.len() as u8 + 1);
    for topic in topics {
        body.put_slice(names.topic(&topic.name).as_bytes());
        let mut unnamed = BytesMut::new();
        (topic.with_name(topic_name(""))).encode(&mut unnamed, BY_TOPIC_ID - 1)?;
        // The empty name takes one byte.
        body.put_slice(&unnamed[1..]);
    }
    body.put_u8(0);
    Ok(body)
}

fn with_names(response: &OffsetCommitResponse, names: &Names) -> TxnOffsetCommitResponse {
    let topics = response.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(partition.error_code)
        });
        let name = names.normal("topic_id", topic.topic_id.to_string());
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic_name(&name))
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default()
        .with_throttle_time_ms(response.throttle_time_ms)
        .with_topics(topics.collect())
}
