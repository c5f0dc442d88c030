//! The decoder of both responses. No declared count sizes an allocation.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, NodeId};
use uuid::Uuid;

use super::{PartitionKey, RENEWAL_SINCE};
use crate::cursor::Cursor;
use crate::guard::{SHARE_ACKNOWLEDGE, SHARE_FETCH};
use crate::malformed::Malformed;

/// A ShareFetch or ShareAcknowledge response.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ShareResponse {
    /// The broker's throttle time (KIP-219).
    pub throttle: Duration,
    /// The error of the whole request.
    pub error: ErrorCode,
    /// The group's lock duration, if the response has it.
    pub lock_timeout: Option<Duration>,
    /// The partitions with records or results.
    pub partitions: Vec<PartitionResponse>,
}

/// One partition of a [`ShareResponse`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct PartitionResponse {
    /// The partition.
    pub key: PartitionKey,
    /// Why nothing was fetched.
    pub fetch_error: ErrorCode,
    /// The result of all acknowledgements for this partition.
    pub acknowledge_error: ErrorCode,
    /// The broker's explanation of `acknowledge_error`, if it has sent one.
    pub acknowledge_message: Option<String>,
    /// The current leader and its epoch. Meaningful only with a leadership error (KIP-951).
    pub leader: Option<(NodeId, i32)>,
    /// Whole batches, which may include records that were not acquired.
    pub records: Bytes,
    /// The acquired offset ranges: ascending, disjoint, non-empty and non-negative.
    pub acquired: Vec<AcquiredRange>,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for PartitionResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PartitionResponse")
            .field("key", &self.key)
            .field("fetch_error", &self.fetch_error)
            .field("acknowledge_error", &self.acknowledge_error)
            .field("acknowledge_message", &self.acknowledge_message)
            .field("leader", &self.leader)
            .field("records", &self.records.len())
            .field("acquired", &self.acquired)
            .finish()
    }
}

/// Offsets that are locked for this member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcquiredRange {
    /// The offsets, which may include transaction markers and compacted records.
    pub offsets: Range<i64>,
    /// The delivery attempt, starting at 1.
    pub delivery_count: u16,
}

impl ShareResponse {
    /// Decodes the response to a request of [`ShareRequest::api`](super::ShareRequest::api).
    /// `frame` starts after the correlation id.
    ///
    /// # Errors
    /// A count or length does not fit into the frame.
    pub fn decode(api: ApiKey, version: i16, frame: &Bytes) -> Result<Self, Malformed> {
        let is_fetch = api == ApiKey::ShareFetch;
        let schema = if is_fetch {
            &SHARE_FETCH
        } else {
            &SHARE_ACKNOWLEDGE
        };
        let cursor = &mut Cursor::new(frame, schema.name(), version, true);
        cursor.skip_tags()?;
        let mut response = Self {
            throttle: millis(cursor.i32("throttle_time_ms")?),
            error: error(cursor)?,
            ..Self::default()
        };
        if is_fetch || version >= RENEWAL_SINCE {
            let timeout = millis(cursor.i32("acquisition_lock_timeout_ms")?);
            response.lock_timeout = Some(timeout).filter(|timeout| !timeout.is_zero());
        }
        for_each(cursor, "responses", |cursor| {
            let topic_id = cursor.uuid("topic_id")?;
            for_each(cursor, "partitions", |cursor| {
                response
                    .partitions
                    .push(partition(cursor, frame, topic_id, is_fetch)?);
                Ok(())
            })
        })?;
        // Addresses come from the metadata refresh that follows every leadership error.
        for_each(cursor, "node_endpoints", |cursor| {
            cursor.i32("node_id")?;
            cursor.string("host")?;
            cursor.i32("port")?;
            cursor.string("rack").map(drop)
        })?;
        cursor.skip_tags()?;
        Ok(response)
    }
}

fn partition(
    cursor: &mut Cursor<'_>,
    frame: &Bytes,
    topic_id: Uuid,
    is_fetch: bool,
) -> Result<PartitionResponse, Malformed> {
    let mut partition = PartitionResponse {
        key: PartitionKey::new(topic_id, cursor.i32("partition_index")?),
        fetch_error: if is_fetch {
            error(cursor)?
        } else {
            ErrorCode::NONE
        },
        acknowledge_error: ErrorCode(cursor.i16("error_code")?),
        acknowledge_message: cursor.string("error_message")?.map(text),
        ..PartitionResponse::default()
    };
    let node = cursor.i32("leader_id")?;
    let epoch = cursor.i32("leader_epoch")?;
    partition.leader = (node >= 0).then_some((NodeId(node), epoch));
    cursor.skip_tags()?;
    if is_fetch {
        partition.records = frame.slice_ref(cursor.bytes("records")?.unwrap_or_default());
        partition.acquired = acquired(cursor)?;
    }
    Ok(partition)
}

fn acquired(cursor: &mut Cursor<'_>) -> Result<Vec<AcquiredRange>, Malformed> {
    let mut ranges = Vec::new();
    for_each(cursor, "acquired_records", |cursor| {
        ranges.push(AcquiredRange {
            offsets: cursor.i64("first_offset")?..cursor.i64("last_offset")?.saturating_add(1),
            delivery_count: cursor.i16("delivery_count")?.try_into().unwrap_or(0),
        });
        Ok(())
    })?;
    ranges.sort_by_key(|range| range.offsets.start);
    let mut end = 0;
    ranges.retain_mut(|AcquiredRange { offsets, .. }| {
        offsets.start = offsets.start.max(end);
        end = end.max(offsets.end);
        offsets.start < offsets.end
    });
    Ok(ranges)
}

/// Reads an array of structures.
fn for_each(
    cursor: &mut Cursor<'_>,
    field: &'static str,
    mut read: impl FnMut(&mut Cursor<'_>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    for _ in 0..cursor.count(1, field)?.unwrap_or(0) {
        read(cursor)?;
        cursor.skip_tags()?;
    }
    Ok(())
}

fn error(cursor: &mut Cursor<'_>) -> Result<ErrorCode, Malformed> {
    let code = cursor.i16("error_code")?;
    cursor.string("error_message")?;
    Ok(ErrorCode(code))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn millis(value: i32) -> Duration {
    Duration::from_millis(value.try_into().unwrap_or(0))
}
