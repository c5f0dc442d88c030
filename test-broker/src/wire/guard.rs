//! Validates a request before it is decoded.
//!
//! `kafka-protocol` allocates an array by its declared count, so eight bytes can abort the process,
//! and an abort cannot be caught. Each request is therefore first walked by its layout (`schema`),
//! which validates every count and length against the available bytes. The decoder follows the same
//! path, so it allocates only for validated counts.

use kafka_protocol::messages::ApiKey;

use super::schema::{Reader, layout_of};

/// The limit on array elements and tagged fields in one request. An element can take two bytes on
/// the wire and hundreds once decoded, so the frame size alone does not bound the memory.
const MAX_ELEMENTS: usize = 1_000_000;

/// The reason why a request cannot be decoded. As in Kafka, the connection is then closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Malformed {
    #[error("the request ends within a field")]
    Truncated,
    #[error("a length below -1")]
    NegativeLength,
    #[error("an array of {count} elements in {left} bytes")]
    Count { count: usize, left: usize },
    #[error("more than {MAX_ELEMENTS} array elements and tagged fields in one request")]
    TooManyElements,
    #[error("a variable-length integer of more than 32 bits")]
    Varint,
    #[error("tagged field {number} is not {size} bytes long")]
    TagSize { number: u32, size: usize },
    #[error("the request cannot be decoded: {0}")]
    Undecodable(String),
}

/// How many array elements and tagged fields a request may still have.
pub(super) struct Budget {
    elements: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            elements: MAX_ELEMENTS,
        }
    }
}

impl Budget {
    pub(super) fn spend(&mut self, elements: usize) -> Result<(), Malformed> {
        let left = self.elements.checked_sub(elements);
        self.elements = left.ok_or(Malformed::TooManyElements)?;
        Ok(())
    }
}

/// Validates a request body. The broker must support `api` in `version`.
pub(crate) fn check(api: ApiKey, version: i16, body: &[u8]) -> Result<(), Malformed> {
    let Some(layout) = layout_of(api) else {
        return Err(Malformed::Undecodable(format!("{api:?} is not supported")));
    };
    layout.check(&mut Reader::new(body), version, &mut Budget::default())
}

#[cfg(test)]
#[path = "guard_tests.rs"]
mod tests;
