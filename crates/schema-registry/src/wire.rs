//! Confluent's framing: a magic byte and a schema id, before the data or in a header.

use std::fmt;

use uuid::Uuid;

use crate::Error;

/// The record header that may hold the key's schema id.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The record header that may hold the value's schema id.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// Identifies the writer's schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SchemaId {
    /// Follows magic byte 0.
    Number(i32),
    /// Follows magic byte 1.
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "schema {number}"),
            Self::Guid(guid) => write!(f, "schema {guid}"),
        }
    }
}

/// The magic byte and a numeric id.
pub(crate) type Prefix = [u8; 5];

pub(crate) const fn prefix(id: i32) -> Prefix {
    let [first, second, third, fourth] = id.to_be_bytes();
    [0, first, second, third, fourth]
}

/// Returns the id and the bytes after it.
#[inline]
pub(crate) fn split_id(bytes: &[u8]) -> Result<(SchemaId, &[u8]), Error> {
    let split = match bytes {
        [] => None,
        [0, 0x80..=0xff, ..] => return Err(Error::malformed("the schema id is negative")),
        [0, rest @ ..] => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest)),
        [1, rest @ ..] => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Guid(Uuid::from_bytes(*id)), rest)),
        [magic, ..] => {
            return Err(Error::malformed(format_args!(
                "unknown magic byte {magic:#04x}; the producer did not use a schema registry serializer"
            )));
        }
    };
    split.ok_or_else(|| Error::malformed("too short to hold a schema id"))
}
