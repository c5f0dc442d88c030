//! Polls for a caller that has room for only some records, or for none.

use std::time::Duration;

use super::{Held, Reader};
use crate::error::{Error, Result};
use crate::records::Records;

impl Reader {
    /// Replaces `max.poll.records` for later polls.
    pub(crate) const fn limit_records(&mut self, count: usize) {
        self.options.max_poll_records = count;
    }

    /// Applies rebalances and reports errors, but delivers nothing. Unlike a pause, this keeps partitions in their fetch sessions.
    pub(crate) async fn poll_events(&mut self) -> Result<()> {
        let polled = self.poll_with::<Records>(Duration::ZERO, |reader, _| {
            let index = reader
                .parts
                .iter()
                .position(|held| matches!(held, Held::Error(_)))?;
            match reader.parts.remove(index)? {
                Held::Error(leased) => Some(Err(leased.error.into())),
                Held::Part(_) => None,
            }
        });
        match polled.await {
            // The caller is not starved of records: it wants none.
            Ok(_) | Err(Error::MemoryHeld { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
