//! The types that carry records from a Fetch response to the application.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use record_batch::{AbortedTransaction, scan};

use crate::error::PartitionError;
use crate::ids::FetchEpoch;
use crate::memory::{Claim, Memory};
use crate::model::{Completed, Item};
use crate::shared::PartitionState;

/// The `records` field of one partition in a response, with what is needed to decode it.
#[derive(Clone)]
pub struct FetchedRecords {
    /// A slice of the response's buffer, which counts against the budget for as long as the slice
    /// exists.
    pub bytes: Bytes,
    /// The aborted transactions that overlap these records (KIP-98).
    pub aborted: Vec<AbortedTransaction>,
    /// A guard that counts the response's memory as needed by the consumer, rather than as held by
    /// the application. The buffer sets it when the response arrives.
    pub claim: Option<Claim>,
}

/// Omits the records' contents, because the buffer's state is logged after a panic and records may
/// be confidential.
impl fmt::Debug for FetchedRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FetchedRecords")
            .field("bytes", &format_args!("{} bytes", self.bytes.len()))
            .field("aborted", &self.aborted)
            .finish()
    }
}

impl Completed<FetchedRecords> {
    /// Copies this fetch and the partition's `later` ones into one buffer, as if one response had
    /// returned them all.
    #[cold]
    pub(crate) fn append(
        &mut self,
        later: impl Iterator<Item = Item<FetchedRecords>>,
        memory: &Memory,
    ) {
        let mut joined = self.data.bytes.to_vec();
        let mut last = 0;
        for item in later {
            let Item::Data(next) = item else { continue };
            // The next fetch begins with the batch that the broker has cut off.
            last += scan(&joined[last..], self.from).whole_bytes;
            joined.truncate(last);
            joined.extend_from_slice(&next.data.bytes);
            self.data.aborted.extend(next.data.aborted);
            self.next = next.next;
            self.bytes += next.bytes;
        }
        let (bytes, claim) = memory.adopt(joined);
        self.data.bytes = bytes;
        self.data.claim = Some(claim);
    }
}

/// One partition's records or error, as leased to the reader.
#[derive(Debug)]
pub enum LeasedItem {
    /// Records.
    Data {
        /// The shared state of the partition that the records belong to.
        state: Arc<PartitionState>,
        /// The partition's leased records.
        completed: Completed<FetchedRecords>,
    },
    /// A partition error that `poll` must return to the application.
    Error(LeasedError),
}

/// A partition's error that the reader has yet to return to the application.
#[derive(Debug)]
pub struct LeasedError {
    /// The partition.
    pub state: Arc<PartitionState>,
    /// The partition's data epoch when the error was leased. A seek or reset raises that epoch, and
    /// the reader then discards the error instead of returning it.
    pub epoch: FetchEpoch,
    /// The error for `poll` to return.
    pub error: PartitionError,
}

impl LeasedError {
    /// Whether the error still applies: no seek, reset or unassignment has happened since.
    pub fn is_valid(&self) -> bool {
        self.state.is_valid(self.epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine's state, including its buffered records, is logged when an actor panics.
    #[test]
    fn debug_output_omits_record_contents() {
        let fetched = FetchedRecords {
            bytes: Bytes::from_static(b"card 4111"),
            aborted: Vec::new(),
            claim: None,
        };
        let shown = format!("{fetched:?}");
        assert!(!shown.contains("4111"), "{shown}");
        assert!(shown.contains("9 bytes"), "{shown}");
    }
}
