use bytes::Bytes;
use record_batch::{DecodedBatch, Decoder, FreshBuffers, Record, entries};

use super::PartitionLog;

/// The result of a ListOffsets lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FoundOffset {
    pub(crate) offset: i64,
    /// The record's timestamp in milliseconds; -1 unless the lookup was by timestamp.
    pub(crate) timestamp: i64,
    pub(crate) leader_epoch: Option<i32>,
}

impl FoundOffset {
    fn of(record: &Record<'_>) -> Self {
        Self {
            offset: record.offset(),
            timestamp: record.timestamp(),
            leader_epoch: record.leader_epoch(),
        }
    }
}

fn decode(bytes: &Bytes, decoder: &mut Decoder) -> Option<DecodedBatch> {
    let entry = entries(bytes).next()?.ok()?;
    decoder.decode(bytes, &entry, &mut FreshBuffers).ok()
}

impl PartitionLog {
    /// The first record with a timestamp at or after `timestamp`. Batches that cannot be decoded
    /// are skipped.
    pub(crate) fn find_by_timestamp(
        &self,
        timestamp: i64,
        decoder: &mut Decoder,
    ) -> Option<FoundOffset> {
        self.batches
            .iter()
            .filter(|batch| batch.header.max_timestamp() >= timestamp)
            .find_map(|batch| {
                let batch = decode(&batch.bytes, decoder)?;
                let found = batch.records().find(|record| {
                    record.timestamp() >= timestamp && record.offset() >= self.log_start_offset
                });
                found.map(|record| FoundOffset::of(&record))
            })
    }

    /// The first record with the largest timestamp in the log (KIP-734).
    pub(crate) fn find_max_timestamp(&self, decoder: &mut Decoder) -> Option<FoundOffset> {
        let times = self
            .batches
            .iter()
            .map(|batch| batch.header.max_timestamp());
        let largest = times.max().filter(|largest| *largest >= 0)?;
        let mut batches = self.batches.iter();
        let batch = batches.find(|batch| batch.header.max_timestamp() == largest)?;
        let batch = decode(&batch.bytes, decoder)?;
        let found = batch.records().find(|record| record.timestamp() == largest);
        found.map(|record| FoundOffset::of(&record))
    }
}
