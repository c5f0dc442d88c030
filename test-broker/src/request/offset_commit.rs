//! OffsetCommit v10, which `kafka-protocol` cannot decode. It is v9 with a topic id in place of
//! each name.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest};
use kafka_protocol::protocol::{Decodable, StrBytes};
use uuid::Uuid;

use super::decoded;
use crate::wire::Malformed;

/// The first version that identifies topics by id (KIP-848).
pub(crate) const COMMIT_BY_TOPIC_ID: i16 = 10;

pub(super) fn decode(mut body: Bytes, version: i16) -> Result<OffsetCommitRequest, Malformed> {
    if version < COMMIT_BY_TOPIC_ID {
        return decoded(body, version);
    }
    let body = &mut body;
    let mut request = OffsetCommitRequest::default()
        .with_group_id(GroupId(string(body)?.unwrap_or_default()))
        .with_generation_id_or_member_epoch(body.try_get_i32().map_err(|_| Malformed::Truncated)?)
        .with_member_id(string(body)?.unwrap_or_default())
        .with_group_instance_id(string(body)?);
    for _ in 1..varint(body)? {
        let id = body.try_get_u128().map_err(|_| Malformed::Truncated)?;
        let mut topic = OffsetCommitRequestTopic::default().with_topic_id(Uuid::from_u128(id));
        for _ in 1..varint(body)? {
            let partition = OffsetCommitRequestPartition::decode(body, COMMIT_BY_TOPIC_ID - 1);
            topic.partitions.push(partition.map_err(undecodable)?);
        }
        skip_tagged_fields(body)?;
        request.topics.push(topic);
    }
    Ok(request)
}

pub(super) fn skip_tagged_fields(body: &mut Bytes) -> Result<(), Malformed> {
    for _ in 0..varint(body)? {
        varint(body)?;
        let length = varint(body)?;
        take(body, length)?;
    }
    Ok(())
}

pub(super) fn string(body: &mut Bytes) -> Result<Option<StrBytes>, Malformed> {
    let Some(length) = varint(body)?.checked_sub(1) else {
        return Ok(None);
    };
    StrBytes::from_utf8(take(body, length)?)
        .map(Some)
        .map_err(undecodable)
}

fn take(body: &mut Bytes, length: usize) -> Result<Bytes, Malformed> {
    if body.len() < length {
        return Err(Malformed::Truncated);
    }
    Ok(body.split_to(length))
}

pub(super) fn varint(body: &mut Bytes) -> Result<usize, Malformed> {
    let mut value = 0;
    for shift in (0..32).step_by(7) {
        let byte = body.try_get_u8().map_err(|_| Malformed::Truncated)?;
        value |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed::Varint)
}

pub(super) fn undecodable(error: impl ToString) -> Malformed {
    Malformed::Undecodable(error.to_string())
}
