//! What a poll may still deliver and decompress.

use super::Room;
use crate::records::Chunk;

/// The limits on the rest of a poll.
#[derive(Clone, Copy)]
pub(in crate::reader) struct Allowance {
    /// The number of records that may still be delivered.
    pub(in crate::reader) records: usize,
    /// The number of batches that may still be decompressed although the budget is full.
    pub(in crate::reader) overdraws: usize,
    /// Whether to copy small batches out of their response, because the application held much
    /// memory before this poll. This poll's own records do not count as held.
    pub(in crate::reader) copies: bool,
    /// Whether a batch was left compressed because the budget was full.
    pub(in crate::reader) lacked_memory: bool,
    /// The caller's memory for copies of the records, if it has a limit.
    pub(in crate::reader) room: Option<Room>,
}

impl Allowance {
    #[inline]
    pub(super) fn spend(&mut self, chunk: &Chunk) {
        self.records = self.records.saturating_sub(chunk.len());
        if let Some(room) = &mut self.room {
            room.spend(chunk);
        }
    }

    /// Spends one overdraft to decompress a batch beyond the budget. Returns `false` if none is
    /// left.
    pub(super) const fn overdraw(&mut self) -> bool {
        let may = self.overdraws > 0;
        if may {
            self.overdraws -= 1;
        } else {
            self.lacked_memory = true;
        }
        may
    }
}
