//! Writes v2 batches. Record headers keep their order, duplicate names and null values.

mod compress;

use bytes::{BufMut, Bytes};

pub use self::compress::{compress, compress_parts, has_levels};
use crate::batch_header::{LOG_OVERHEAD, TRANSACTIONAL, UP_TO_MAGIC, V2_CRC_START, V2_HEADER};
use crate::crc;

/// The size of a batch without its records.
pub const HEADER_BYTES: usize = V2_HEADER;

/// The flag in [`BatchFields::attributes`] of a batch that belongs to a transaction.
pub const TRANSACTIONAL_FLAG: i16 = TRANSACTIONAL as i16;

/// The header fields of a batch, written without validation. The default is an uncompressed
/// CreateTime batch without a producer id.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct BatchFields {
    /// The base of the records' offset deltas.
    pub base_offset: i64,
    /// `partitionLeaderEpoch`.
    pub leader_epoch: i32,
    /// The codec and the flags.
    pub attributes: i16,
    /// The last offset minus the base offset.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas.
    pub base_timestamp: i64,
    /// The largest timestamp.
    pub max_timestamp: i64,
    /// The producer's id, epoch and first sequence number.
    pub producer: (i64, i16, i32),
    /// The number of records.
    pub record_count: i32,
}

impl Default for BatchFields {
    fn default() -> Self {
        Self {
            base_offset: 0,
            leader_epoch: -1,
            attributes: 0,
            last_offset_delta: 0,
            base_timestamp: 0,
            max_timestamp: 0,
            producer: (-1, -1, -1),
            record_count: 0,
        }
    }
}

impl BatchFields {
    /// A batch with a valid CRC. `records` is the output of [`put_record`], passed through
    /// [`compress`] as `attributes` declares.
    ///
    /// # Panics
    /// If the records exceed the format's 2 GiB limit.
    pub fn encode(&self, records: &[u8]) -> Bytes {
        [&self.header(&[records])[..], records].concat().into()
    }

    /// The bytes that precede `records`, which may be divided at any byte.
    #[doc(hidden)]
    pub fn header(&self, records: &[impl AsRef<[u8]>]) -> [u8; HEADER_BYTES] {
        let records = records.iter().map(AsRef::as_ref);
        let size = HEADER_BYTES + records.clone().map(<[u8]>::len).sum::<usize>();
        let (producer_id, producer_epoch, base_sequence) = self.producer;
        let mut bytes = [0; HEADER_BYTES];
        let mut header = &mut bytes[..];
        header.put_i64(self.base_offset);
        header.put_i32(i32::try_from(size - LOG_OVERHEAD).expect("a batch of less than 2 GiB"));
        header.put_i32(self.leader_epoch);
        header.put_i8(2); // magic
        header.put_u32(0); // CRC
        header.put_i16(self.attributes);
        header.put_i32(self.last_offset_delta);
        header.put_i64(self.base_timestamp);
        header.put_i64(self.max_timestamp);
        header.put_i64(producer_id);
        header.put_i16(producer_epoch);
        header.put_i32(base_sequence);
        header.put_i32(self.record_count);
        let crc = crc::of_parts(&bytes, records);
        bytes[UP_TO_MAGIC..V2_CRC_START].copy_from_slice(&crc.to_be_bytes());
        bytes
    }
}

/// Appends one record with its length prefix.
pub fn put_record(
    buffer: &mut Vec<u8>,
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(Bytes, Option<Bytes>)],
) {
    let put = |bytes: &[u8]| buffer.extend_from_slice(bytes);
    write_record(put, timestamp_delta, offset_delta, key, value, headers);
}

/// Like [`put_record`], but passes the record's bytes to `put`, in several parts.
#[doc(hidden)]
#[inline]
pub fn write_record(
    mut put: impl FnMut(&[u8]),
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(Bytes, Option<Bytes>)],
) {
    let header_bytes = headers
        .iter()
        .map(|(name, value)| nullable_size(Some(name)) + nullable_size(value.as_deref()));
    let length = size_of::<i8>()
        + varint_size(timestamp_delta)
        + varint_size(i64::from(offset_delta))
        + nullable_size(key)
        + nullable_size(value)
        + varint_size(headers.len() as i64)
        + header_bytes.sum::<usize>();
    let mut numbers = Varints::default();
    // A varint of 0 is also the record's empty attributes.
    for number in [length as i64, 0, timestamp_delta, offset_delta.into()] {
        numbers.push(number);
    }
    numbers.field(&mut put, key);
    numbers.field(&mut put, value);
    numbers.push(headers.len() as i64);
    for (name, value) in headers {
        numbers.field(&mut put, Some(name));
        numbers.field(&mut put, value.as_deref());
    }
    numbers.flush(&mut put);
}

/// Collects the varints between two keys, values or headers, so that they take one write.
#[derive(Default)]
struct Varints {
    bytes: [u8; 32],
    len: usize,
}

impl Varints {
    /// Appends a zigzag varint: seven bits per byte, least significant first.
    #[inline]
    const fn push(&mut self, value: i64) {
        let mut rest = zigzag(value);
        while rest >= 0x80 {
            self.bytes[self.len] = rest as u8 | 0x80;
            self.len += 1;
            rest >>= 7;
        }
        self.bytes[self.len] = rest as u8;
        self.len += 1;
    }

    #[inline]
    fn field(&mut self, put: &mut impl FnMut(&[u8]), field: Option<&[u8]>) {
        self.push(field.map_or(-1, |bytes| bytes.len() as i64));
        self.flush(put);
        put(field.unwrap_or_default());
    }

    #[inline]
    fn flush(&mut self, put: &mut impl FnMut(&[u8])) {
        put(&self.bytes[..std::mem::take(&mut self.len)]);
    }
}

#[inline]
fn nullable_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint_size(bytes.len() as i64) + bytes.len())
}

#[inline]
const fn varint_size(value: i64) -> usize {
    (zigzag(value) | 1).ilog2() as usize / 7 + 1
}

const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}
