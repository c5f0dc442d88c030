//! The error for a malformed message, and its text.

use std::fmt;

/// Describes what is wrong with a broker's message, and where.
///
/// The position counts bytes from the start of the message body, after the response header.
///
/// ```
/// use kafka_wire::guard::{self, METADATA};
///
/// // Metadata v1 whose list of brokers claims 2^31 - 1 entries
/// let error = guard::skim(&METADATA, 1, &[0x7f, 0xff, 0xff, 0xff]).unwrap_err();
/// assert_eq!(
///     error.to_string(),
///     "MetadataResponse v1, byte 0, brokers: claims 2147483647 entries of at least 12 bytes each, 0 bytes are left",
/// );
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{message} v{version}, byte {position}, {field}: {problem}")]
#[non_exhaustive]
pub struct Malformed {
    /// The message's name in Kafka's schema files.
    pub message: &'static str,
    /// The version in which the message was read.
    pub version: i16,
    /// The byte position of the invalid field.
    pub position: usize,
    /// The name of the invalid field.
    pub field: &'static str,
    /// What is wrong with the field.
    pub problem: Problem,
}

/// The ways in which a message can be malformed. `left` counts the bytes after the offending count
/// or length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Problem {
    /// The message ends inside a field.
    Ended {
        /// The size of the field in bytes.
        needed: usize,
        /// The remaining bytes.
        left: usize,
    },
    /// An array declares more entries than the remaining bytes can hold.
    Count {
        /// The declared number of entries.
        claimed: u32,
        /// The minimum size of one entry in bytes.
        least: usize,
        /// The remaining bytes.
        left: usize,
    },
    /// A string, byte array or tagged field declares more bytes than remain.
    Length {
        /// The declared length.
        claimed: u32,
        /// The remaining bytes.
        left: usize,
    },
    /// A count or length is below -1.
    Negative {
        /// The declared count or length.
        claimed: i32,
    },
    /// A field is null although the schema forbids it.
    Null,
    /// The presence byte of a nullable structure is neither 1 nor -1 (null).
    Presence {
        /// The byte's value.
        claimed: i8,
    },
    /// A varint does not fit into 32 bits.
    Varint,
    /// A string is not valid UTF-8.
    NotUtf8,
    /// The content of a tagged field is shorter than its declared size (KIP-482).
    TagSize {
        /// The declared size.
        claimed: usize,
        /// The size of the content.
        used: usize,
    },
    /// The message has more unknown tagged fields than any broker sends.
    UnknownTags {
        /// The most unknown tagged fields that are accepted.
        limit: u32,
    },
    /// The response has more partitions than were requested.
    MoreThanAsked {
        /// The most partitions that are accepted.
        limit: usize,
    },
    /// Bytes follow the end of the message.
    Trailing {
        /// The number of extra bytes.
        left: usize,
    },
    /// The schema does not have this version.
    Version,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Ended { needed, left } => {
                write!(f, "needs {needed} bytes, {left} are left")
            }
            Self::Count {
                claimed,
                least,
                left,
            } => write!(
                f,
                "claims {claimed} entries of at least {least} bytes each, {left} bytes are left"
            ),
            Self::Length { claimed, left } => {
                write!(f, "claims {claimed} bytes, {left} are left")
            }
            Self::Negative { claimed } => write!(f, "claims the size {claimed}"),
            Self::Null => f.write_str("must not be null"),
            Self::Presence { claimed } => {
                write!(
                    f,
                    "has the presence marker {claimed}, expected 1 or -1 (null)"
                )
            }
            Self::Varint => f.write_str("is a varint of more than 32 bits"),
            Self::NotUtf8 => f.write_str("is not UTF-8"),
            Self::TagSize { claimed, used } => {
                write!(f, "claims {claimed} bytes, its content takes {used}")
            }
            Self::UnknownTags { limit } => {
                write!(f, "more than {limit} unknown tagged fields")
            }
            Self::MoreThanAsked { limit } => {
                write!(f, "more than the {limit} requested")
            }
            Self::Trailing { left } => write!(f, "{left} bytes follow the end of the message"),
            Self::Version => f.write_str("the message has no such version"),
        }
    }
}
