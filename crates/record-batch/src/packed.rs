//! The cheapest copy of a record.

use crate::{Headers, Record, TimestampType};

/// A record in one allocation. Unlike [`OwnedRecord`](crate::OwnedRecord), it has no reference count.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PackedRecord {
    /// The key, the value and the encoded headers.
    bytes: Box<[u8]>,
    key_len: Option<u32>,
    value_len: Option<u32>,
    offset: i64,
    timestamp: i64,
    timestamp_type: TimestampType,
    leader_epoch: i32,
}

impl From<Record<'_>> for PackedRecord {
    fn from(record: Record<'_>) -> Self {
        // A batch has at most u32::MAX bytes.
        let len = |field: &[u8]| field.len() as u32;
        let key = record.key.unwrap_or_default();
        let value = record.value.unwrap_or_default();
        let headers = record.headers.encoded();
        // For a small record, the loops of `concat` would cost more than the copying.
        let mut bytes = Vec::with_capacity(key.len() + value.len() + headers.len());
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value);
        bytes.extend_from_slice(headers);
        Self {
            bytes: bytes.into(),
            key_len: record.key.map(len),
            value_len: record.value.map(len),
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: record.timestamp_type,
            leader_epoch: record.leader_epoch,
        }
    }
}

impl PackedRecord {
    /// The bytes of the key, the value and the encoded headers.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// A borrowed view, equal to the original record.
    #[inline]
    pub fn as_record(&self) -> Record<'_> {
        let mut rest = &*self.bytes;
        let [key, value] =
            [self.key_len, self.value_len].map(|len| rest.split_off(..len? as usize));
        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            timestamp_type: self.timestamp_type,
            leader_epoch: self.leader_epoch,
            key,
            value,
            headers: Headers::new(rest),
        }
    }
}
