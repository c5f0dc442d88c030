use std::collections::HashMap;

use bytes::Bytes;
use record_batch::{BatchHeader, Compression, DecodedBatch, Decoder, FreshBuffers, entries};

use super::PartitionLog;
use crate::records::BatchBuilder;

impl PartitionLog {
    /// Compacts the log like Kafka's cleaner, keeping each key's last record and all keyless
    /// records. Batches keep their offsets. An emptied batch is removed unless it is its producer's
    /// last, which preserves the sequence numbers. Transactional and control batches are unchanged.
    ///
    /// Returns the number of records removed.
    pub(crate) fn compact(&mut self, decoder: &mut Decoder) -> usize {
        let mut latest: HashMap<Bytes, i64> = HashMap::new();
        let decoded: Vec<Option<DecodedBatch>> = self
            .batches
            .iter()
            .map(|batch| {
                let header = &batch.header;
                if header.magic() != 2 || header.is_control() || header.is_transactional() {
                    return None;
                }
                let entry = entries(&batch.bytes).next()?.ok()?;
                decoder.decode(&batch.bytes, &entry, &mut FreshBuffers).ok()
            })
            .collect();
        for record in decoded.iter().flatten().flat_map(DecodedBatch::records) {
            if let Some(key) = record.key() {
                latest.insert(Bytes::copy_from_slice(key), record.offset());
            }
        }
        let last_of_producer: HashMap<i64, i64> = self
            .batches
            .iter()
            .filter_map(|batch| Some((batch.header.producer_id()?, batch.header.base_offset())))
            .collect();
        let mut removed = 0;
        let mut decoded = decoded.into_iter();
        self.batches.retain_mut(|batch| {
            let Some(old) = decoded.next().flatten() else {
                return true;
            };
            let rewritten = rewrite(&old, &latest);
            let kept = rewritten.records();
            removed += old.len() - kept;
            let header = old.header();
            let last_of_its_producer = header
                .producer_id()
                .and_then(|producer| last_of_producer.get(&producer))
                == Some(&header.base_offset());
            if kept == old.len() {
                return true;
            }
            if kept == 0 && !last_of_its_producer {
                return false;
            }
            batch.bytes = rewritten.build();
            if let Ok(header) = BatchHeader::parse(&batch.bytes) {
                batch.header = header;
            }
            true
        });
        self.rebuild(decoder);
        removed
    }
}

/// Rebuilds a batch without the records that a later one with the same key supersedes.
fn rewrite(old: &DecodedBatch, latest: &HashMap<Bytes, i64>) -> BatchBuilder {
    let batch = BatchBuilder::copy_of(old, |record| {
        let superseded = |key| latest.get(key).is_some_and(|last| *last != record.offset());
        !record.key().is_some_and(superseded)
    });
    match batch.records() {
        0 => batch.compression(Compression::None),
        _ => batch,
    }
}
