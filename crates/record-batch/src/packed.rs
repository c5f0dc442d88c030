//! The cheapest copy of a record.

use crate::{Headers, Record, TimestampType};

/// A record in one allocation. Unlike [`OwnedRecord`](crate::OwnedRecord), it has no reference
/// count.
#[derive(Clone, PartialEq, Eq)]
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

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for PackedRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PackedRecord")
            .field("offset", &self.offset)
            .field("key", &self.key_len)
            .field("value", &self.value_len)
            .finish_non_exhaustive()
    }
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

/// The length of a null key or value.
const NULL: u16 = u16::MAX;

/// The form in which a small record shares a buffer with others. The caller keeps its length, its
/// offset and its leader epoch.
#[doc(hidden)]
impl<'a> Record<'a> {
    /// The bytes that [`pack`](Self::pack) adds to the record's [size](Self::packed_size).
    pub const PACKED_HEADER: usize = 13;

    /// The [size](PackedRecord::size) of its copy.
    #[inline]
    pub fn packed_size(&self) -> usize {
        let fields = [self.key, self.value, Some(self.headers.encoded())];
        fields.into_iter().flatten().map(<[u8]>::len).sum()
    }

    /// Appends the record, whose key and value must each be shorter than 65,535 bytes.
    #[inline]
    pub fn pack(&self, buffer: &mut Vec<u8>) {
        let length =
            |field: Option<&[u8]>| field.map_or(NULL, |bytes| bytes.len() as u16).to_ne_bytes();
        let mut header = [0; Self::PACKED_HEADER];
        header[..8].copy_from_slice(&self.timestamp.to_ne_bytes());
        header[8..10].copy_from_slice(&length(self.key));
        header[10..12].copy_from_slice(&length(self.value));
        header[12] = match self.timestamp_type {
            TimestampType::NoTimestamp => 0,
            TimestampType::CreateTime => 1,
            TimestampType::LogAppendTime => 2,
        };
        buffer.extend_from_slice(&header);
        buffer.extend_from_slice(self.key.unwrap_or_default());
        buffer.extend_from_slice(self.value.unwrap_or_default());
        buffer.extend_from_slice(self.headers.encoded());
    }

    /// Reads exactly the bytes that one call of [`pack`](Self::pack) has appended.
    #[inline]
    pub fn unpack(bytes: &'a [u8], offset: i64, leader_epoch: Option<i32>) -> Option<Self> {
        let (timestamp, rest) = bytes.split_first_chunk()?;
        let (&[k0, k1, v0, v1, kind], mut rest) = rest.split_first_chunk()?;
        let [key, value] = [[k0, k1], [v0, v1]].map(|length| match u16::from_ne_bytes(length) {
            NULL => None,
            length => rest.split_off(..length.into()),
        });
        Some(Self {
            offset,
            timestamp: i64::from_ne_bytes(*timestamp),
            timestamp_type: match kind {
                0 => TimestampType::NoTimestamp,
                1 => TimestampType::CreateTime,
                _ => TimestampType::LogAppendTime,
            },
            leader_epoch: leader_epoch.unwrap_or(-1),
            key,
            value,
            headers: Headers::new(rest),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_record_keeps_every_field_and_tells_null_from_empty() {
        let fields = [None, Some(&b""[..]), Some(&b"text"[..])];
        let kinds = [
            TimestampType::NoTimestamp,
            TimestampType::CreateTime,
            TimestampType::LogAppendTime,
        ];
        for (index, timestamp_type) in (0..9).zip(kinds.into_iter().cycle()) {
            let record = Record {
                offset: 7,
                timestamp: index as i64 - 1,
                timestamp_type,
                leader_epoch: index as i32 - 1,
                key: fields[index / 3],
                value: fields[index % 3],
                // One header, `h`, with a null value.
                headers: Headers::new(&[2, 2, b'h', 1]),
            };
            let mut buffer = Vec::new();
            record.pack(&mut buffer);
            assert_eq!(buffer.len(), Record::PACKED_HEADER + record.packed_size());
            let copy = Record::unpack(&buffer, 7, record.leader_epoch());
            assert_eq!(copy, Some(record));
        }
    }
}
