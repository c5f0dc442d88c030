use std::fmt;

use crate::{BatchHeader, Compression};

/// An unreadable entry of a `records` field: its offsets, the cause, and whether the offsets are
/// reliable.
///
/// The caller adds the topic and partition. The error repeats until the application seeks to
/// [`step_over`](Self::step_over).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {kind}{}", Offsets(self), Advice(self))]
#[non_exhaustive]
pub struct BatchError {
    base_offset: i64,
    last_offset: Option<i64>,
    verified: bool,
    kind: BatchErrorKind,
}

impl BatchError {
    /// Creates the error for an entry whose header is unreadable after its offset.
    pub(crate) fn entry(base_offset: i64, kind: BatchErrorKind) -> Self {
        Self {
            base_offset,
            last_offset: None,
            verified: false,
            kind,
        }
    }

    /// Creates the error for an entry with a readable header. `verified` is whether its CRC was
    /// checked and matched.
    pub(crate) fn batch(header: &BatchHeader, verified: bool, kind: BatchErrorKind) -> Self {
        Self {
            base_offset: header.base_offset(),
            last_offset: Some(header.last_offset()),
            verified,
            kind,
        }
    }

    /// The entry's declared base offset. For magic 0 or 1 this is the message's offset, which in a
    /// compressed message is that of its *last* record.
    pub fn base_offset(&self) -> i64 {
        self.base_offset
    }

    /// The entry's declared last offset; `None` if its header is unreadable.
    pub fn last_offset(&self) -> Option<i64> {
        self.last_offset
    }

    /// Whether a CRC verifies the offsets. False if the CRC is wrong, was not checked, or does not
    /// cover them. The base offset is never covered; corruption there would appear as a gap or an
    /// overlap.
    pub fn offsets_verified(&self) -> bool {
        self.verified
    }

    /// The offset after the entry, to which the application may seek to skip it; `None` if the
    /// header is unreadable.
    #[doc(alias = "next_offset")]
    pub fn step_over(&self) -> Option<i64> {
        // A negative `lastOffsetDelta` must not lead back into the batch.
        self.last_offset
            .map(|last| last.max(self.base_offset).saturating_add(1))
    }

    /// The cause.
    pub fn kind(&self) -> &BatchErrorKind {
        &self.kind
    }
}

struct Offsets<'a>(&'a BatchError);

impl fmt::Display for Offsets<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.last_offset {
            Some(last) if last == self.0.base_offset => write!(f, "batch at offset {last}")?,
            Some(last) => write!(f, "batch of offsets {} to {last}", self.0.base_offset)?,
            None => write!(f, "entry at offset {}", self.0.base_offset)?,
        }
        if self.0.verified {
            Ok(())
        } else {
            f.write_str(" (offsets unverified)")
        }
    }
}

struct Advice<'a>(&'a BatchError);

impl fmt::Display for Advice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.step_over() {
            Some(next) => write!(f, "; seek to {next} to skip it"),
            None => Ok(()),
        }
    }
}

/// What is wrong with an entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BatchErrorKind {
    /// The magic byte is not 0, 1 or 2.
    #[error("unknown magic {found}, expected 0, 1 or 2")]
    UnknownMagic {
        /// The magic byte found.
        found: i8,
    },

    /// The length field is negative or smaller than the fixed part of an entry of this magic.
    #[error("length field is {found}, the smallest possible is {smallest}")]
    LengthTooSmall {
        /// The value of the length field.
        found: i32,
        /// The smallest length of an entry of its magic, in bytes after the length field.
        smallest: i32,
    },

    /// The entry is shorter than its length field declares, and a complete entry is required.
    #[error("{needed} bytes needed, {present} present")]
    Truncated {
        /// The size of the whole entry in bytes.
        needed: usize,
        /// The number of bytes available.
        present: usize,
    },

    /// The input continues after the batch, and exactly one batch is required.
    #[error("{extra} trailing bytes after the batch")]
    MoreThanOneBatch {
        /// The number of bytes after the first batch.
        extra: usize,
    },

    /// The stored checksum does not match the bytes.
    #[error("computed CRC {computed:#010x} does not match stored CRC {stored:#010x}")]
    WrongCrc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },

    /// The codec id is unknown, or not allowed with this magic.
    #[error("codec {codec} is not known in entries of magic {magic}")]
    UnknownCompression {
        /// The number in bits 0 to 2 of the attributes.
        codec: u8,
        /// The magic of the entry.
        magic: u8,
    },

    /// The record count is negative, or more than the bytes can hold.
    #[error("record count is {count}, {bytes} bytes of records hold at most {most}")]
    ImpossibleRecordCount {
        /// The record count in the header.
        count: i32,
        /// The decompressed size of the records.
        bytes: usize,
        /// The most records that fit into that size.
        most: usize,
    },

    /// The last offset overflows an `i64`.
    #[error("lastOffsetDelta {last_offset_delta} overflows the offset")]
    OffsetOverflow {
        /// The last offset delta in the header.
        last_offset_delta: i32,
    },

    /// A produced batch's record count does not match its last offset delta.
    #[doc(alias = "RecordCountMismatch")]
    #[error("record count is {count}, lastOffsetDelta {last_offset_delta}")]
    CountAgainstOffsets {
        /// The record count in the header.
        count: i32,
        /// The last offset delta in the header, which must be `count - 1`.
        last_offset_delta: i32,
    },

    /// The compressed bytes are invalid for their codec.
    #[error("cannot decompress {codec}: {reason}")]
    Decompression {
        /// The codec.
        codec: Compression,
        /// The codec's error message.
        reason: String,
    },

    /// Decompression would produce more bytes than the configured cap.
    #[error(
        "the {codec} batch decompresses to more than {cap} bytes (max.decompressed.batch.bytes)"
    )]
    TooLarge {
        /// The codec.
        codec: Compression,
        /// The cap that was configured, in bytes.
        cap: usize,
    },

    /// A record does not parse.
    #[error("record {index} of the batch: {problem}")]
    InvalidRecord {
        /// The record's index in the batch, from 0.
        index: usize,
        /// What is wrong with the record.
        problem: RecordProblem,
    },

    /// Bytes are left after the last record.
    #[error("{left} trailing bytes after the last of {count} records")]
    BytesLeft {
        /// The number of trailing bytes.
        left: usize,
        /// The record count in the header.
        count: i32,
    },
}

impl BatchErrorKind {
    /// Whether the bytes may be valid, but their magic or codec is unsupported.
    pub fn is_unsupported(&self) -> bool {
        matches!(
            self,
            Self::UnknownMagic { .. } | Self::UnknownCompression { .. }
        )
    }

    /// Whether the batch may be valid, but exceeds the configured cap on decompressed bytes.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::TooLarge { .. })
    }

    /// Whether the bytes are corrupt: neither unsupported nor too large.
    pub fn is_corrupt(&self) -> bool {
        !self.is_unsupported() && !self.is_too_large()
    }
}

/// What is wrong with one record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordProblem {
    /// A varint is truncated, or longer than its type allows.
    #[error("{field}: not a varint")]
    Varint {
        /// The field.
        field: &'static str,
    },

    /// A length is negative where that is not allowed, or exceeds the remaining bytes.
    #[error("{field}: {length} bytes claimed, {left} left")]
    Length {
        /// The field.
        field: &'static str,
        /// The declared length.
        length: i64,
        /// The remaining bytes.
        left: usize,
    },

    /// The header count is negative, or more than the bytes can hold.
    #[error("{count} headers claimed in {left} bytes")]
    HeaderCount {
        /// The declared header count.
        count: i32,
        /// The remaining bytes.
        left: usize,
    },

    /// The record's fields are shorter than its declared length.
    #[error("{left} trailing bytes after the last field")]
    BytesLeft {
        /// The number of trailing bytes.
        left: usize,
    },

    /// A record's offset does not increase, or lies outside the batch's base and last offsets. The
    /// consumer's position would be ambiguous.
    #[error("offset {offset} is not between {least} and {most}")]
    Offset {
        /// The record's offset.
        offset: i64,
        /// The smallest valid offset: the previous record's plus one, or the base offset.
        least: i64,
        /// The last offset of the batch.
        most: i64,
    },

    /// A message inside a compressed wrapper has a different magic from the wrapper.
    #[error("magic {found} in a wrapper of magic {wrapper}")]
    InnerMagic {
        /// The magic of the inner message.
        found: i8,
        /// The magic of the wrapper.
        wrapper: u8,
    },

    /// A message inside a compressed wrapper is itself compressed.
    #[error("nested compression with codec {codec}")]
    NestedCompression {
        /// The codec of the inner message.
        codec: u8,
    },

    /// The stored checksum of a message of magic 0 or 1 does not match its bytes.
    #[error("computed CRC {computed:#010x} does not match stored CRC {stored:#010x}")]
    WrongCrc {
        /// The checksum in the message.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },

    /// The key of a control record is shorter than 4 bytes, or its version is negative.
    #[error("invalid control record key of {length} bytes")]
    ControlKey {
        /// The length of the key.
        length: usize,
    },

    /// A compressed wrapper contains no messages.
    #[error("empty compressed message set")]
    EmptyWrapper,
}
