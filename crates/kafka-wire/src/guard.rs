//! Validates every response before the `kafka-protocol` crate decodes it.
//!
//! That crate sizes its collections by the counts that a message declares, so eight bytes can make
//! it request more memory than exists, which aborts the process. [`skim`] walks a message along a
//! constant table of its schema, and checks every declared count and length against the remaining
//! bytes. It allocates nothing, takes linear time, and recurses only as deep as the table. A
//! message that passes contains everything that it declares, so the decoder allocates at most a
//! small multiple of the bytes received.
//!
//! To guard another response, add its table to a submodule such as `cluster.rs`, and to
//! [`response`].
//!
//! A fork of `kafka-protocol`, or our own decoders for rare responses, would cost more to maintain.
//! The client tolerates two faults that [`skim`] rejects. It ignores trailing bytes, as Java does.
//! It also reads a null in a non-nullable field as an empty value, because Azure Event Hubs has
//! sent such a null.

mod admin;
mod cluster;
mod groups;
mod produce;
mod schema;
mod share;
mod telemetry;
#[cfg(test)]
mod tests;
mod transactions;

pub use cluster::{API_VERSIONS, LIST_OFFSETS, METADATA, OFFSET_FOR_LEADER_EPOCH};
pub use groups::{
    CONSUMER_GROUP_HEARTBEAT, CONSUMER_PROTOCOL_ASSIGNMENT, CONSUMER_PROTOCOL_SUBSCRIPTION,
    DESCRIBE_GROUPS, FIND_COORDINATOR, HEARTBEAT, JOIN_GROUP, LEAVE_GROUP, LIST_GROUPS,
    OFFSET_COMMIT, OFFSET_FETCH, SASL_AUTHENTICATE, SASL_HANDSHAKE, SYNC_GROUP,
};
pub use produce::PRODUCE;
pub use schema::Schema;
pub use share::{SHARE_ACKNOWLEDGE, SHARE_FETCH, SHARE_GROUP_HEARTBEAT};
pub use transactions::{
    ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN, INIT_PRODUCER_ID, TXN_OFFSET_COMMIT,
};

use schema::{Field, Kind};

use super::cursor::Cursor;
use super::malformed::{Malformed, Problem};
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use std::borrow::Cow;

/// The most unknown tagged fields that one message may carry. The decoder keeps each in a map of
/// about 400 bytes, so fields of a few bytes each could add up to gigabytes. The limit allows one
/// per partition in a cluster with a million partitions.
const MAX_UNKNOWN_TAGS: u32 = 1 << 20;

/// The schema of an API's response; `None` if the guard has none.
pub fn response(api: ApiKey) -> Option<&'static Schema> {
    match api {
        ApiKey::ApiVersions => Some(&API_VERSIONS),
        ApiKey::Produce => Some(&PRODUCE),
        ApiKey::CreateTopics => Some(&admin::CREATE_TOPICS),
        ApiKey::DeleteTopics => Some(&admin::DELETE_TOPICS),
        ApiKey::CreatePartitions => Some(&admin::CREATE_PARTITIONS),
        ApiKey::DeleteRecords => Some(&admin::DELETE_RECORDS),
        ApiKey::DeleteGroups => Some(&admin::DELETE_GROUPS),
        ApiKey::DescribeConfigs => Some(&admin::DESCRIBE_CONFIGS),
        ApiKey::IncrementalAlterConfigs => Some(&admin::INCREMENTAL_ALTER_CONFIGS),
        ApiKey::ConsumerGroupDescribe => Some(&admin::CONSUMER_GROUP_DESCRIBE),
        ApiKey::ShareGroupDescribe => Some(&admin::SHARE_GROUP_DESCRIBE),
        ApiKey::InitProducerId => Some(&INIT_PRODUCER_ID),
        ApiKey::AddPartitionsToTxn => Some(&ADD_PARTITIONS_TO_TXN),
        ApiKey::AddOffsetsToTxn => Some(&ADD_OFFSETS_TO_TXN),
        ApiKey::TxnOffsetCommit => Some(&TXN_OFFSET_COMMIT),
        ApiKey::EndTxn => Some(&END_TXN),
        ApiKey::Metadata => Some(&METADATA),
        ApiKey::ListGroups => Some(&LIST_GROUPS),
        ApiKey::DescribeGroups => Some(&DESCRIBE_GROUPS),
        ApiKey::ListOffsets => Some(&LIST_OFFSETS),
        ApiKey::OffsetForLeaderEpoch => Some(&OFFSET_FOR_LEADER_EPOCH),
        ApiKey::FindCoordinator => Some(&FIND_COORDINATOR),
        ApiKey::JoinGroup => Some(&JOIN_GROUP),
        ApiKey::SyncGroup => Some(&SYNC_GROUP),
        ApiKey::Heartbeat => Some(&HEARTBEAT),
        ApiKey::LeaveGroup => Some(&LEAVE_GROUP),
        ApiKey::OffsetCommit => Some(&OFFSET_COMMIT),
        ApiKey::OffsetFetch => Some(&OFFSET_FETCH),
        ApiKey::ConsumerGroupHeartbeat => Some(&CONSUMER_GROUP_HEARTBEAT),
        ApiKey::ShareGroupHeartbeat => Some(&SHARE_GROUP_HEARTBEAT),
        ApiKey::ShareFetch => Some(&SHARE_FETCH),
        ApiKey::ShareAcknowledge => Some(&SHARE_ACKNOWLEDGE),
        ApiKey::SaslHandshake => Some(&SASL_HANDSHAKE),
        ApiKey::SaslAuthenticate => Some(&SASL_AUTHENTICATE),
        ApiKey::GetTelemetrySubscriptions => Some(&telemetry::GET_TELEMETRY_SUBSCRIPTIONS),
        ApiKey::PushTelemetry => Some(&telemetry::PUSH_TELEMETRY),
        _ => None,
    }
}

/// Validates a whole message: the body of a response, without its header.
///
/// # Errors
///
/// The first field whose count or length exceeds the remaining bytes, or bytes after the last
/// field.
#[doc(alias = "validate")]
pub fn skim(schema: &Schema, version: i16, body: &[u8]) -> Result<(), Malformed> {
    skimmed(schema, version, body, None)?.cursor.finish("end")
}

/// Validates the start of a message as `version`, and returns the length of that part. Another
/// client may have written a newer version with further fields, as the ConsumerProtocol messages
/// allow (KIP-429).
///
/// # Errors
///
/// The first field whose count or length exceeds the remaining bytes.
#[doc(alias = "validate_prefix")]
pub fn skim_prefix(schema: &Schema, version: i16, bytes: &[u8]) -> Result<usize, Malformed> {
    Ok(skimmed(schema, version, bytes, None)?.cursor.position())
}

/// Checks a response like [`skim`] and returns the bytes to decode. It tolerates two deviations of
/// Kafka-compatible services: trailing bytes are dropped, and a null string, byte array or array
/// that the schema forbids becomes an empty one.
pub(super) fn admit(schema: &Schema, version: i16, body: Bytes) -> Result<Bytes, Malformed> {
    let skimmer = skimmed(schema, version, &body, Some(Cow::Borrowed(&body)))?;
    let end = skimmer.cursor.position();
    let mut admitted = match skimmer.repaired {
        Some(Cow::Owned(repaired)) => Bytes::from(repaired),
        _ => body,
    };
    admitted.truncate(end);
    Ok(admitted)
}

fn skimmed<'a>(
    schema: &Schema,
    version: i16,
    bytes: &'a [u8],
    repaired: Option<Cow<'a, [u8]>>,
) -> Result<Skimmer<'a>, Malformed> {
    let flexible = schema.is_flexible(version);
    let mut skimmer = Skimmer {
        cursor: Cursor::new(bytes, schema.name, version, flexible),
        unknown_tags: 0,
        repaired,
    };
    if !schema.has(version) {
        return Err(skimmer.cursor.fault(0, "version", Problem::Version));
    }
    skimmer.structure(schema.fields)?;
    Ok(skimmer)
}

struct Skimmer<'a> {
    cursor: Cursor<'a>,
    unknown_tags: u32,
    /// The message with forbidden nulls replaced; `None` if they are errors.
    repaired: Option<Cow<'a, [u8]>>,
}

impl Skimmer<'_> {
    fn structure(&mut self, fields: &'static [Field]) -> Result<(), Malformed> {
        let version = self.cursor.version();
        for field in fields {
            if field.tag.is_none() && field.is_in(version) {
                self.field(field)?;
            }
        }
        if self.cursor.is_flexible() {
            self.tagged_fields(fields)?;
        }
        Ok(())
    }

    fn field(&mut self, field: &'static Field) -> Result<(), Malformed> {
        let position = self.cursor.position();
        let nullable = field.is_nullable_in(self.cursor.version());
        let present = match field.kind {
            Kind::Struct(fields) if nullable => self.nullable_structure(fields, field.name)?,
            _ => self.value(&field.kind, field.name)?,
        };
        if present || nullable {
            Ok(())
        } else {
            self.forbidden_null(position, field.name)
        }
    }

    /// Rejects or repairs the null between `position` and the cursor. Null and empty have encodings
    /// of the same size.
    fn forbidden_null(&mut self, position: usize, name: &'static str) -> Result<(), Malformed> {
        let Some(repaired) = &mut self.repaired else {
            return Err(self.cursor.fault(position, name, Problem::Null));
        };
        let length = &mut repaired.to_mut()[position..self.cursor.position()];
        if self.cursor.is_flexible() {
            // A compact length is a varint of the length plus one, lowest bits first.
            length[0] |= 1;
        } else {
            length.fill(0);
        }
        Ok(())
    }

    /// Validates a presence byte and, unless it marks null, the structure after it. Returns `false`
    /// for null.
    fn nullable_structure(
        &mut self,
        fields: &'static [Field],
        name: &'static str,
    ) -> Result<bool, Malformed> {
        let position = self.cursor.position();
        match self.cursor.i8(name)? {
            1 => self.structure(fields).map(|()| true),
            -1 => Ok(false),
            claimed => Err(self
                .cursor
                .fault(position, name, Problem::Presence { claimed })),
        }
    }

    /// Validates one value. Returns `false` for null.
    fn value(&mut self, kind: &'static Kind, name: &'static str) -> Result<bool, Malformed> {
        match kind {
            Kind::Fixed(size) => self.cursor.take(*size, name).map(|_| true),
            Kind::String => self.cursor.string(name).map(|text| text.is_some()),
            Kind::Bytes => self.cursor.bytes(name).map(|bytes| bytes.is_some()),
            Kind::Struct(fields) => self.structure(fields).map(|()| true),
            Kind::Array(entry) => self.array(entry, name),
        }
    }

    fn array(&mut self, entry: &'static Kind, name: &'static str) -> Result<bool, Malformed> {
        let least = entry.least(self.cursor.version(), self.cursor.is_flexible());
        let Some(count) = self.cursor.count(least, name)? else {
            return Ok(false);
        };
        if let Kind::Fixed(size) = entry {
            // The product cannot overflow, because `count` entries fit into the remaining bytes.
            self.cursor.take(count * size, name)?;
            return Ok(true);
        }
        for _ in 0..count {
            let position = self.cursor.position();
            if !self.value(entry, name)? {
                self.forbidden_null(position, name)?;
            }
        }
        Ok(true)
    }

    fn tagged_fields(&mut self, fields: &'static [Field]) -> Result<(), Malformed> {
        let version = self.cursor.version();
        for _ in 0..self.cursor.tags()? {
            let position = self.cursor.position();
            let tag = self.cursor.unsigned_varint("tag")?;
            let known = fields
                .iter()
                .find(|field| field.tag == Some(tag) && field.is_in(version));
            let Some(field) = known else {
                self.unknown_tags += 1;
                if self.unknown_tags > MAX_UNKNOWN_TAGS {
                    let limit = MAX_UNKNOWN_TAGS;
                    let problem = Problem::UnknownTags { limit };
                    return Err(self.cursor.fault(position, "tagged fields", problem));
                }
                self.cursor.section("unknown tagged field")?;
                continue;
            };
            let section = self.cursor.section(field.name)?;
            let start = section.position();
            let claimed = section.left();
            let outer = std::mem::replace(&mut self.cursor, section);
            self.field(field)?;
            // The decoder ignores the declared size of a known field, so the two must agree.
            if self.cursor.left() > 0 {
                let used = self.cursor.position() - start;
                let problem = Problem::TagSize { claimed, used };
                return Err(self.cursor.fault(start, field.name, problem));
            }
            self.cursor = outer;
        }
        Ok(())
    }
}
