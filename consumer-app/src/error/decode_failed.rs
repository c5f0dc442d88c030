//! The failure to decode the batches that `poll_batches` has returned.

use super::Error;
use crate::records::PartitionRecords;

/// A corrupt batch, with the records before it.
///
/// [Decoding errors](crate::error#decoding-errors) compares it with the others.
#[derive(Debug, thiserror::Error)]
#[error("{source}")]
pub struct DecodeFailed {
    /// The valid records before it.
    pub decoded: PartitionRecords,
    /// The batch, the cause and the offset to seek to.
    pub source: Box<Error>,
}
