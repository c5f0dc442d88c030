//! Writes v2 batches. Record headers keep their order, duplicate names and null values.

use bytes::{BufMut, Bytes};

use crate::batch_header::LOG_OVERHEAD;
use crate::produced;

const HEADER_BYTES: usize = 61;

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
    /// A batch with a valid CRC. `records` is the output of [`put_record`], compressed as `attributes` declares.
    ///
    /// # Panics
    /// If the records exceed the format's 2 GiB limit.
    pub fn encode(&self, records: &[u8]) -> Bytes {
        let size = HEADER_BYTES + records.len();
        let (producer_id, producer_epoch, base_sequence) = self.producer;
        let mut batch = Vec::with_capacity(size);
        batch.put_i64(self.base_offset);
        batch.put_i32(i32::try_from(size - LOG_OVERHEAD).expect("a batch of less than 2 GiB"));
        batch.put_i32(self.leader_epoch);
        batch.put_i8(2); // magic
        batch.put_u32(0); // CRC
        batch.put_i16(self.attributes);
        batch.put_i32(self.last_offset_delta);
        batch.put_i64(self.base_timestamp);
        batch.put_i64(self.max_timestamp);
        batch.put_i64(producer_id);
        batch.put_i16(producer_epoch);
        batch.put_i32(base_sequence);
        batch.put_i32(self.record_count);
        batch.put_slice(records);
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
    let start = buffer.len();
    buffer.put_i8(0); // attributes
    put_varint(buffer, timestamp_delta);
    put_varint(buffer, i64::from(offset_delta));
    put_nullable(buffer, key);
    put_nullable(buffer, value);
    put_varint(buffer, headers.len() as i64);
    for (name, value) in headers {
        put_nullable(buffer, Some(name));
        put_nullable(buffer, value.as_deref());
    }
    // The length is known only now: append it, then move it to the front.
    let length = buffer.len() - start;
    put_varint(buffer, length as i64);
    buffer[start..].rotate_left(length);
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
    let mut rest = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while rest >= 0x80 {
        buffer.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    buffer.push(rest as u8);
}
