//! TxnOffsetCommit v6, which `kafka-protocol` cannot decode. It is v5 with a topic id in place of
//! each name.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId, TransactionalId, TxnOffsetCommitRequest};
use kafka_protocol::protocol::Decodable;
use uuid::Uuid;

use super::decoded;
use super::offset_commit::{skip_tagged_fields, string, undecodable, varint};
use crate::wire::Malformed;

/// The first version that identifies topics by id (KIP-1319).
pub(crate) const TXN_COMMIT_BY_TOPIC_ID: i16 = 6;

/// A TxnOffsetCommit request of any version.
#[derive(Debug)]
pub(crate) struct TxnOffsetCommit {
    pub(crate) request: TxnOffsetCommitRequest,
    /// The id of each topic of `request`; empty if the version has names.
    topic_ids: Vec<Uuid>,
}

impl TxnOffsetCommit {
    pub(super) fn decode(mut body: Bytes, version: i16) -> Result<Self, Malformed> {
        let mut topic_ids = Vec::new();
        if version < TXN_COMMIT_BY_TOPIC_ID {
            let request = decoded(body, version)?;
            return Ok(Self { request, topic_ids });
        }
        let (body, truncated) = (&mut body, |_| Malformed::Truncated);
        let mut request = TxnOffsetCommitRequest::default()
            .with_transactional_id(TransactionalId(string(body)?.unwrap_or_default()))
            .with_group_id(GroupId(string(body)?.unwrap_or_default()))
            .with_producer_id(body.try_get_i64().map_err(truncated)?.into())
            .with_producer_epoch(body.try_get_i16().map_err(truncated)?)
            .with_generation_id(body.try_get_i32().map_err(truncated)?)
            .with_member_id(string(body)?.unwrap_or_default())
            .with_group_instance_id(string(body)?);
        for _ in 1..varint(body)? {
            topic_ids.push(Uuid::from_u128(body.try_get_u128().map_err(truncated)?));
            let mut topic = TxnOffsetCommitRequestTopic::default();
            for _ in 1..varint(body)? {
                let partition =
                    TxnOffsetCommitRequestPartition::decode(body, TXN_COMMIT_BY_TOPIC_ID - 1);
                topic.partitions.push(partition.map_err(undecodable)?);
            }
            skip_tagged_fields(body)?;
            request.topics.push(topic);
        }
        Ok(Self { request, topic_ids })
    }

    /// Each topic, with its id if the version has ids. Its name is then empty.
    pub(crate) fn topics(
        &self,
    ) -> impl Iterator<Item = (Option<Uuid>, &TxnOffsetCommitRequestTopic)> {
        let topics = self.request.topics.iter().enumerate();
        topics.map(|(index, topic)| (self.topic_ids.get(index).copied(), topic))
    }
}
