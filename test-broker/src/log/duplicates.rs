//! Compares a batch that counts as a duplicate with its original. Kafka compares only their
//! sequence numbers.

use std::collections::BTreeMap;

use bytes::Bytes;
use record_batch::{DecodedBatch, Decoder, FreshBuffers, Record, entries};

use super::PartitionLog;

impl PartitionLog {
    /// Whether the batch at `base_offset` has other records than `duplicate`. Those that the log
    /// has deleted do not count.
    pub(crate) fn differs_from(
        &self,
        base_offset: i64,
        duplicate: &Bytes,
        decoder: &mut Decoder,
    ) -> bool {
        let original = (self.batches.get(self.batch_at(base_offset)))
            .filter(|stored| stored.header.base_offset() == base_offset)
            .and_then(|stored| decode(&stored.bytes, decoder));
        let (Some(original), Some(duplicate)) = (original, decode(duplicate, decoder)) else {
            return false;
        };
        let sent = BTreeMap::from_iter((base_offset..).zip(duplicate.records()));
        original.records().any(|stored| {
            (sent.get(&stored.offset())).is_none_or(|sent| !has_same_contents(sent, &stored))
        })
    }
}

fn decode(batch: &Bytes, decoder: &mut Decoder) -> Option<DecodedBatch> {
    let entry = entries(batch).next()?.ok()?;
    decoder.decode(batch, &entry, &mut FreshBuffers).ok()
}

/// The timestamps are left out, because the broker may have replaced them.
fn has_same_contents<'a>(one: &Record<'a>, other: &Record<'a>) -> bool {
    let headers = |record: &Record<'a>| record.headers().iter().map(|it| (it.key(), it.value()));
    one.key() == other.key() && one.value() == other.value() && headers(one).eq(headers(other))
}
