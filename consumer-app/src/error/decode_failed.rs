//! The failure to decode the batches that `poll_batches` has returned.

use std::fmt;

use super::Error;
use crate::records::PartitionRecords;

/// A corrupt batch, with the records before it.
///
/// [Decoding errors](crate::error#decoding-errors) compares it with the others.
#[derive(thiserror::Error)]
#[error("{source}")]
pub struct DecodeFailed {
    /// The valid records before it.
    pub decoded: PartitionRecords,
    /// The batch, the cause and the offset to seek to.
    pub source: Box<Error>,
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for DecodeFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
