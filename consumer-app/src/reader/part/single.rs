//! Copies a part's next record, without the chunks that a poll builds.

use std::time::Instant;

use buffer_actor::{Memory, Portion};
use record_batch::{Decoder, PackedRecord};

use super::{Allowance, Found, Part};

impl Part {
    /// Like [`deliver`](Self::deliver), for one record. At the end of the part, at a corrupt batch
    /// and with a full budget it returns `None`, and leaves the case to `deliver`. The position may
    /// still have passed markers or aborted records.
    pub(in crate::reader) fn deliver_one(
        &mut self,
        now: Instant,
        decoder: &mut Decoder,
        memory: &Memory,
    ) -> Option<PackedRecord> {
        self.delivered = false;
        let before = self.position;
        let at = self.at;
        // Without an allowance of records, small batches are opened one at a time, and form no run.
        let mut allowance = Allowance {
            records: 0,
            overdraws: 0,
            copies: false,
            lacked_memory: false,
            room: None,
        };
        let (record, bytes) = match self.next_batch(&mut allowance, decoder, memory) {
            Ok(Found::Batch) => self.copy_next().unzip(),
            _ => (None, None),
        };
        if record.is_none() && self.position == before {
            return None;
        }
        let epoch = self.completed.epoch;
        let records_end = bytes.is_some().then_some(self.position);
        self.delivered = self
            .state
            .deliver(epoch, self.position, self.leader_epoch, records_end);
        if !self.delivered {
            return None;
        }
        let portion = Portion {
            records: record.is_some().into(),
            bytes: bytes.unwrap_or(0) as u64,
            fetched_bytes: self.at.saturating_sub(at.max(self.counted)) as u64,
        };
        self.state.consumed(now, portion);
        self.state
            .mark_read(self.completed.origin.ticket, self.at.max(self.counted));
        record
    }

    /// Takes one record from the open batch, and returns it with its size in the batch.
    fn copy_next(&mut self) -> Option<(PackedRecord, usize)> {
        let open = self.batch.as_mut()?;
        let mut records = open.batch.records_from(open.cursor);
        let record = records.next()?;
        let bytes = records.cursor().bytes() - open.cursor.bytes();
        let copy = record.into();
        let leader_epoch = record.leader_epoch();
        let mut next = record.offset().saturating_add(1);
        open.cursor = records.cursor();
        if open.cursor.index() == open.batch.len() {
            // Compaction may have removed the batch's last offsets.
            next = open.batch.next_offset();
            self.batch = None;
        }
        self.advance(next, leader_epoch);
        Some((copy, bytes))
    }
}
