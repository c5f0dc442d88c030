//! OffsetFetch v10, which `kafka-protocol` cannot decode. It is v9 with a topic id in place of each
//! name.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};
use uuid::Uuid;

use super::decoded;
use super::offset_commit::{skip_tagged_fields, string, varint};
use crate::wire::Malformed;

/// The first version that identifies topics by id (KIP-848).
pub(crate) const LOOK_UP_BY_TOPIC_ID: i16 = 10;

pub(super) fn decode(mut body: Bytes, version: i16) -> Result<OffsetFetchRequest, Malformed> {
    if version < LOOK_UP_BY_TOPIC_ID {
        return decoded(body, version);
    }
    let body = &mut body;
    let groups = array(body, group)?.unwrap_or_default();
    let require_stable = body.try_get_u8().map_err(|_| Malformed::Truncated)? != 0;
    Ok(OffsetFetchRequest::default()
        .with_groups(groups)
        .with_require_stable(require_stable))
}

fn group(body: &mut Bytes) -> Result<OffsetFetchRequestGroup, Malformed> {
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(string(body)?.unwrap_or_default()))
        .with_member_id(string(body)?)
        .with_member_epoch(int32(body)?)
        .with_topics(array(body, topic)?);
    skip_tagged_fields(body)?;
    Ok(group)
}

fn topic(body: &mut Bytes) -> Result<OffsetFetchRequestTopics, Malformed> {
    let id = body.try_get_u128().map_err(|_| Malformed::Truncated)?;
    let topic = OffsetFetchRequestTopics::default()
        .with_topic_id(Uuid::from_u128(id))
        .with_partition_indexes(array(body, int32)?.unwrap_or_default());
    skip_tagged_fields(body)?;
    Ok(topic)
}

fn int32(body: &mut Bytes) -> Result<i32, Malformed> {
    body.try_get_i32().map_err(|_| Malformed::Truncated)
}

fn array<T>(
    body: &mut Bytes,
    element: fn(&mut Bytes) -> Result<T, Malformed>,
) -> Result<Option<Vec<T>>, Malformed> {
    let length = varint(body)?.checked_sub(1);
    length
        .map(|length| (0..length).map(|_| element(body)).collect())
        .transpose()
}
