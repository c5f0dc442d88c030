//! Writes v2 batches. Record headers keep their order, duplicate names and null values.

mod compress;

use bytes::{BufMut, Bytes};

pub use self::compress::compress;
use crate::batch_header::{LOG_OVERHEAD, TRANSACTIONAL, V2_HEADER};
use crate::produced;

/// The size of a batch without its records.
pub const HEADER_BYTES: usize = V2_HEADER;

/// The flag in [`BatchFields::attributes`] of a batch that belongs to a transaction.
pub const TRANSACTIONAL_FLAG: i16 = TRANSACTIONAL as i16;

/// The header fields of a batch, written without validation. The default is an uncompressed CreateTime batch without a
/// producer id.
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
    /// A batch with a valid CRC. `records` is the output of [`put_record`], passed through [`compress`] as `attributes` declares.
    ///
    /// # Panics
    /// If the records exceed the format's 2 GiB limit.
    pub fn encode(&self, records: &[u8]) -> Bytes {
        self.encode_in_place([&[0; HEADER_BYTES], records].concat())
    }

    /// Like [`encode`](Self::encode), for records that follow [`HEADER_BYTES`] of room for the header.
    #[doc(hidden)]
    pub fn encode_in_place(&self, mut batch: Vec<u8>) -> Bytes {
        let size = batch.len();
        let (producer_id, producer_epoch, base_sequence) = self.producer;
        let mut header = &mut batch[..HEADER_BYTES];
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
        produced::write_crc(&mut batch).expect("one whole batch");
        batch.into()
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
    put_varint(buffer, length as i64);
    buffer.push(0); // attributes
    put_varint(buffer, timestamp_delta);
    put_varint(buffer, i64::from(offset_delta));
    put_nullable(buffer, key);
    put_nullable(buffer, value);
    put_varint(buffer, headers.len() as i64);
    for (name, value) in headers {
        put_nullable(buffer, Some(name));
        put_nullable(buffer, value.as_deref());
    }
}

fn nullable_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint_size(bytes.len() as i64) + bytes.len())
}

const fn varint_size(value: i64) -> usize {
    (zigzag(value) | 1).ilog2() as usize / 7 + 1
}

const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

fn put_nullable(buffer: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => {
            put_varint(buffer, bytes.len() as i64);
            buffer.extend_from_slice(bytes);
        }
        None => put_varint(buffer, -1),
    }
}

/// Appends a zigzag varint: seven bits per byte, least significant first.
fn put_varint(buffer: &mut Vec<u8>, value: i64) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        buffer.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    buffer.push(rest as u8);
}
