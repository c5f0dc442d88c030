//! Converts a partition's record bytes into fields: some for each batch, and one for a truncated
//! batch at the end.

use std::hash::{DefaultHasher, Hash, Hasher};

use record_batch::{BatchHeader, TimestampType, entries};

use super::fields::Fields;

/// The position of the CRC in a v2 batch. `MAX_TIMESTAMP` is that of its largest timestamp.
const CRC: std::ops::Range<usize> = 17..21;
const MAX_TIMESTAMP: std::ops::Range<usize> = 35..43;

pub(crate) fn fields(records: &[u8]) -> Fields {
    let mut fields = Fields::default();
    fields.push("bytes", records.len().to_string());
    let mut whole = 0;
    for (index, entry) in entries(records).enumerate() {
        match entry {
            Ok(entry) => {
                whole = entry.range().end;
                let bytes = records.get(entry.range()).unwrap_or_default();
                fields.extend(&format!("batch[{index}]"), batch(entry.header(), bytes));
            }
            Err(error) => fields.push(format!("batch[{index}]"), error.to_string()),
        }
    }
    let rest = records.get(whole..).unwrap_or_default();
    if !rest.is_empty() {
        fields.push("cut", format!("{} bytes {}", rest.len(), digest(rest)));
    }
    fields
}

fn batch(header: &BatchHeader, bytes: &[u8]) -> Fields {
    let mut fields = Fields::default();
    let offsets = header.base_offset()..=header.last_offset();
    fields.push("offsets", format!("{offsets:?}"));
    fields.push("size", header.size().to_string());
    fields.push(
        "leader_epoch",
        format!("{:?}", header.partition_leader_epoch()),
    );
    fields.push("max_timestamp", header.max_timestamp().to_string());
    fields.push("record_count", format!("{:?}", header.record_count()));
    let producer = (
        header.producer_id(),
        header.producer_epoch(),
        header.base_sequence(),
    );
    fields.push("producer", format!("{producer:?}"));
    fields.push("bytes", digest(&comparable(header, bytes)));
    fields
}

/// Returns the batch with its log append time zeroed, and also the CRC, which covers that time.
fn comparable(header: &BatchHeader, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if header.timestamp_type() == TimestampType::LogAppendTime {
        for range in [CRC, MAX_TIMESTAMP] {
            if let Some(part) = bytes.get_mut(range) {
                part.fill(0);
            }
        }
    }
    bytes
}

/// Returns a hash that is the same in every run.
fn digest(bytes: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}
