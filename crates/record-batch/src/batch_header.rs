//! The header of an entry, in each message format.

use std::fmt;

use bytes::Buf;

use crate::{BatchError, BatchErrorKind};

/// The size of an entry's offset and length fields, which the length does not count.
pub(crate) const LOG_OVERHEAD: usize = 12;
/// The size of an entry up to and including its magic byte.
pub(crate) const UP_TO_MAGIC: usize = 17;
/// The size of a v2 batch's header.
pub(crate) const V2_HEADER: usize = 61;
/// The position of the first byte that a v2 batch's CRC covers.
pub(crate) const V2_CRC_START: usize = 21;
/// The position of the first byte that a v0 or v1 message's CRC covers, which is the magic byte.
pub(crate) const LEGACY_CRC_START: usize = 16;
/// The size of a v0 message before its key length.
pub(crate) const V0_HEADER: usize = 18;
/// The size of a v1 message before its key length.
pub(crate) const V1_HEADER: usize = 26;

/// The size of the key length and the value length in a v0 or v1 message.
const KEY_AND_VALUE_LENGTH: usize = 8;

pub(crate) const CODEC_MASK: u8 = 0b0000_0111;
pub(crate) const LOG_APPEND_TIME: u8 = 0b0000_1000;
pub(crate) const TRANSACTIONAL: u8 = 0b0001_0000;
const CONTROL: u8 = 0b0010_0000;
const DELETE_HORIZON: u8 = 0b0100_0000;

/// Reads the length field of the entry at the start of `bytes`. It counts the bytes after that
/// field.
pub(crate) fn length_field(bytes: &[u8]) -> Option<i32> {
    let (_, rest) = bytes.split_at_checked(size_of::<i64>())?;
    rest.first_chunk().map(|length| i32::from_be_bytes(*length))
}

/// A batch's compression codec (the producer's `compression.type`), stored in bits 0 to 2 of its
/// attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Compression {
    /// Not compressed.
    None,
    /// One or more gzip members.
    Gzip,
    /// One bare snappy block, or an xerial stream of blocks.
    Snappy,
    /// One or more lz4 frames.
    Lz4,
    /// One or more zstd frames; requires magic 2 (KIP-110).
    Zstd,
}

impl Compression {
    /// The codec with this id; `None` for the unassigned ids 5, 6 and 7.
    pub fn from_id(id: u8) -> Option<Self> {
        match id {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// The codec's id in the batch attributes.
    pub fn id(self) -> u8 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        })
    }
}

/// The source of a batch's timestamps (the topic's `message.timestamp.type`, KIP-32).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// Messages of magic 0 have no timestamp.
    NoTimestamp,
    /// Set by the producer or its application.
    CreateTime,
    /// Set by the broker on append.
    LogAppendTime,
}

impl fmt::Display for TimestampType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoTimestamp => "NoTimestampType",
            Self::CreateTime => "CreateTime",
            Self::LogAppendTime => "LogAppendTime",
        })
    }
}

/// The header of one entry in a `records` field: a v2 batch, or a message of magic 0 or 1.
///
/// The header is unverified, since the CRC is checked only when the batch is decoded. It suffices
/// to skip an aborted batch, a control batch, or one that was already consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    base_offset: i64,
    length: i32,
    partition_leader_epoch: i32,
    magic: u8,
    crc: u32,
    attributes: u8,
    last_offset_delta: i32,
    base_timestamp: i64,
    max_timestamp: i64,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    record_count: i32,
}

impl BatchHeader {
    /// Reads the header of the entry at the start of `bytes`. The rest of the entry may be missing.
    ///
    /// # Errors
    /// [`BatchErrorKind::UnknownMagic`], [`BatchErrorKind::LengthTooSmall`], or
    /// [`BatchErrorKind::Truncated`] if `bytes` ends within the header.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let offset = bytes.first_chunk().map_or(-1, |b| i64::from_be_bytes(*b));
        let error = |kind| BatchError::entry(offset, kind);
        let truncated = |needed| {
            let present = bytes.len();
            error(BatchErrorKind::Truncated { needed, present })
        };
        let at_least = |found: i32, smallest: usize| {
            let smallest = smallest as i32;
            if found < smallest {
                Err(error(BatchErrorKind::LengthTooSmall { found, smallest }))
            } else {
                Ok(())
            }
        };

        let length = length_field(bytes).ok_or(truncated(UP_TO_MAGIC))?;
        at_least(length, V0_HEADER + KEY_AND_VALUE_LENGTH - LOG_OVERHEAD)?;
        let magic = *bytes.get(UP_TO_MAGIC - 1).ok_or(truncated(UP_TO_MAGIC))?;
        let (header, length_fields) = match magic {
            0 => (V0_HEADER, KEY_AND_VALUE_LENGTH),
            1 => (V1_HEADER, KEY_AND_VALUE_LENGTH),
            2 => (V2_HEADER, 0),
            unknown => {
                let found = unknown.cast_signed();
                return Err(error(BatchErrorKind::UnknownMagic { found }));
            }
        };
        at_least(length, header + length_fields - LOG_OVERHEAD)?;
        let fields = bytes.get(..header).ok_or(truncated(header))?;
        Ok(match magic {
            2 => Self::v2(fields),
            _ => Self::legacy(magic, fields),
        })
    }

    /// Splits a complete v2 batch off the start of `bytes`, and returns its header, its bytes and
    /// the remainder.
    #[inline(always)]
    pub(crate) fn split_v2(bytes: &[u8]) -> Option<(Self, &[u8], &[u8])> {
        let header = Self::v2(bytes.get(..V2_HEADER)?);
        let (batch, rest) = bytes.split_at_checked(header.size())?;
        (header.magic == 2 && batch.len() >= V2_HEADER).then_some((header, batch, rest))
    }

    /// Reads the [`V2_HEADER`] bytes of a header. Inlined, so that a caller loads only the fields
    /// that it uses.
    #[inline(always)]
    fn v2(mut fields: &[u8]) -> Self {
        #[inline(always)]
        fn next<const N: usize>(fields: &mut &[u8]) -> [u8; N] {
            let Some((field, rest)) = fields.split_first_chunk() else {
                return [0; N];
            };
            *fields = rest;
            *field
        }
        let fields = &mut fields;
        Self {
            base_offset: i64::from_be_bytes(next(fields)),
            length: i32::from_be_bytes(next(fields)),
            partition_leader_epoch: i32::from_be_bytes(next(fields)),
            magic: u8::from_be_bytes(next(fields)),
            crc: u32::from_be_bytes(next(fields)),
            attributes: next::<2>(fields)[1],
            last_offset_delta: i32::from_be_bytes(next(fields)),
            base_timestamp: i64::from_be_bytes(next(fields)),
            max_timestamp: i64::from_be_bytes(next(fields)),
            producer_id: i64::from_be_bytes(next(fields)),
            producer_epoch: i16::from_be_bytes(next(fields)),
            base_sequence: i32::from_be_bytes(next(fields)),
            record_count: i32::from_be_bytes(next(fields)),
        }
    }

    /// Reads the [`V0_HEADER`] or [`V1_HEADER`] bytes of a header.
    fn legacy(magic: u8, mut fields: &[u8]) -> Self {
        let base_offset = fields.get_i64();
        let length = fields.get_i32();
        let crc = fields.get_u32();
        fields.advance(size_of_val(&magic));
        let attributes = fields.get_u8();
        let timestamp = if magic == 0 { -1 } else { fields.get_i64() };
        Self {
            base_offset,
            length,
            partition_leader_epoch: -1,
            magic,
            crc,
            attributes,
            last_offset_delta: 0,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count: -1,
        }
    }

    /// The offset of the batch's original first record, which compaction may have removed.
    ///
    /// For magic 0 or 1 this is the message's offset, which in a compressed message is that of its
    /// *last* record.
    pub fn base_offset(&self) -> i64 {
        self.base_offset
    }

    /// The offset of the batch's original last record, which compaction may have removed. It is
    /// below the base offset if a faulty producer wrote a negative `lastOffsetDelta`.
    pub fn last_offset(&self) -> i64 {
        self.base_offset
            .saturating_add(i64::from(self.last_offset_delta))
    }

    /// The offset to fetch after this entry: the last offset plus 1. The last record's offset
    /// cannot be used, because compaction may have removed the last records, or all of them.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// Whether the whole entry lies below `position`, so that it need not be decoded. With a
    /// negative `lastOffsetDelta` the base offset must be below `position` too, or records could be
    /// lost silently.
    ///
    /// The result is as unverified as the header. A consumer receives such a batch only if its
    /// position advanced during the fetch, so it costs little to decode the batch anyway and start
    /// at [`DecodedBatch::cursor_at`](crate::DecodedBatch::cursor_at).
    pub fn is_before(&self, position: i64) -> bool {
        self.last_offset().max(self.base_offset) < position
    }

    /// `lastOffsetDelta`, 0 for a message of magic 0 or 1.
    pub fn last_offset_delta(&self) -> i32 {
        self.last_offset_delta
    }

    /// The size of the whole entry in bytes, including its offset and length fields.
    #[inline]
    pub fn size(&self) -> usize {
        usize::try_from(self.length).map_or(LOG_OVERHEAD, |length| LOG_OVERHEAD + length)
    }

    /// The leader epoch in which the broker appended the batch; `None` for magic 0 and 1, or if it
    /// is -1.
    #[inline]
    pub fn partition_leader_epoch(&self) -> Option<i32> {
        (self.partition_leader_epoch >= 0).then_some(self.partition_leader_epoch)
    }

    /// The version of the entry's format: 0, 1 or 2.
    pub fn magic(&self) -> u8 {
        self.magic
    }

    /// The stored checksum: CRC-32C for magic 2, CRC-32 for 0 and 1.
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// The compression codec; `None` if its id is unknown or not allowed with this magic.
    pub fn compression(&self) -> Option<Compression> {
        match Compression::from_id(self.codec_id()) {
            Some(Compression::Zstd) if self.magic < 2 => None,
            codec => codec,
        }
    }

    /// The raw codec id: bits 0 to 2 of the attributes.
    pub fn codec_id(&self) -> u8 {
        self.attributes & CODEC_MASK
    }

    /// Whether the producer or the broker set the timestamps.
    #[inline]
    pub fn timestamp_type(&self) -> TimestampType {
        if self.magic == 0 {
            TimestampType::NoTimestamp
        } else if self.attributes & LOG_APPEND_TIME != 0 {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    /// The stored base of the records' timestamp deltas, in milliseconds; -1 if there is none.
    pub fn base_timestamp(&self) -> i64 {
        self.base_timestamp
    }

    /// The batch's largest timestamp in milliseconds; -1 if there is none. Under LogAppendTime it
    /// applies to every record. For magic 1 it is the message's timestamp.
    pub fn max_timestamp(&self) -> i64 {
        self.max_timestamp
    }

    /// The time in milliseconds after which the log cleaner may remove this batch's tombstones and
    /// markers, if set (KIP-534). It is stored in the base timestamp field.
    pub fn delete_horizon(&self) -> Option<i64> {
        (self.magic == 2 && self.attributes & DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }

    /// Whether the batch belongs to a transaction (KIP-98).
    pub fn is_transactional(&self) -> bool {
        self.magic == 2 && self.attributes & TRANSACTIONAL != 0
    }

    /// Whether the batch holds a control record, such as a transaction marker. Such records are
    /// never delivered.
    #[inline]
    pub fn is_control(&self) -> bool {
        self.magic == 2 && self.attributes & CONTROL != 0
    }

    /// The id of the idempotent or transactional producer, if any (KIP-98).
    pub fn producer_id(&self) -> Option<i64> {
        (self.producer_id >= 0).then_some(self.producer_id)
    }

    /// The producer's epoch, -1 without a producer id.
    pub fn producer_epoch(&self) -> i16 {
        self.producer_epoch
    }

    /// The sequence number of the first record, or -1. It wraps to 0 after 2^31 - 1.
    pub fn base_sequence(&self) -> i32 {
        self.base_sequence
    }

    /// The stored record count, which is unverified and may be negative. `None` for magic 0 and 1,
    /// whose compressed messages have no count.
    #[inline]
    pub fn record_count(&self) -> Option<i32> {
        (self.magic == 2).then_some(self.record_count)
    }
}
