//! The cost of reading record batches, stage by stage. The measured times are lower quartiles on an
//! AMD EPYC with AVX-512 under other load, and each budget is about 1.5 times its measurement.
//!
//! | stage | work | measured | budget |
//! |---|---|---|---|
//! | scan | finding the next fetch offset in a `records` field of 64 batches | 18 ns per batch | 27 |
//! | crc | checking the header and CRC of a 14.9 KB batch | 0.018 ns per byte | 0.027 |
//! | walk | iterating over a batch's 140 records of 100 bytes | 4.2 ns per record | 6.4 |
//! | decode none | checking that batch's CRC and validating each record | 5.4 ns per record | 8.2 |
//! | decode gzip | the same, with decompression; timed without the faster `libdeflate` | 124 ns per record | 187 |
//! | decode snappy | the same, with decompression | 61 ns per record | 92 |
//! | decode lz4 |  | 29 ns per record | 43 |
//! | decode zstd |  | 97 ns per record | 145 |

use bytes::Bytes;
use record_batch::{
    Compression, DecodeOptions, DecodedBatch, Decoder, Entry, FreshBuffers, Record, entries,
    produced, scan,
};
use stage_bench::{Per, Stages};
use test_broker::{BatchBuilder, ProducerRecord};

/// The number of 100-byte records that fill a producer's default `batch.size` of 16 KiB.
const RECORDS: u64 = 140;

/// The number of batches in a `records` field of about 1 MiB.
const BATCHES: u64 = 64;

/// Generates a value that compresses about as well as JSON, from a small vocabulary and a seeded
/// generator.
fn value(random: &mut fastrand::Rng) -> String {
    const WORDS: [&str; 16] = [
        "order", "customer", "amount", "EUR", "2026", "Berlin", "created", "shipped", "null",
        "true", "7f3a", "\":\"", "\",\"", "id", "name", "0.99",
    ];
    let mut value = String::new();
    while value.len() < 90 {
        value.push_str(WORDS[random.usize(..WORDS.len())]);
        value.push(char::from(random.u8(b'a'..=b'z')));
    }
    value.truncate(90);
    value
}

fn batch(compression: Compression, base_offset: u64) -> Bytes {
    let mut random = fastrand::Rng::with_seed(base_offset);
    let builder = BatchBuilder::new()
        .base_offset(base_offset as i64)
        .compression(compression);
    let records = (0..RECORDS).map(|n| {
        let record = ProducerRecord::new(value(&mut random)).key(format!("key {n}"));
        record.timestamp(1_700_000_000_000 + n as i64)
    });
    records.fold(builder, BatchBuilder::record).build()
}

fn decode(decoder: &mut Decoder, field: &Bytes, entry: &Entry) -> DecodedBatch {
    decoder
        .decode(field, entry, &mut FreshBuffers)
        .expect("a valid batch")
}

fn only_entry(field: &Bytes) -> Entry {
    entries(field)
        .next()
        .expect("an entry")
        .expect("a valid entry")
}

/// Reads every field of a record except its headers.
fn accumulate(sum: u64, record: &Record<'_>) -> u64 {
    let lengths = record.key().map_or(0, <[u8]>::len) + record.value().map_or(0, <[u8]>::len);
    sum.wrapping_add(record.offset().cast_unsigned())
        .wrapping_add(record.timestamp().cast_unsigned())
        .wrapping_add(lengths as u64)
}

/// Measures the header scan of a whole `records` field, which finds the next fetch offset.
fn scanning(stages: &mut Stages) {
    let field: Vec<u8> = (0..BATCHES)
        .flat_map(|n| batch(Compression::None, n * RECORDS))
        .collect();
    // The budget is 27 ns per batch.
    stages.add(
        "scan",
        Per {
            count: BATCHES,
            unit: "batch",
        },
        || field.as_slice(),
        |field| scan(field, 0).next_offset,
    );
}

/// Measures a batch's CRC check, and the iteration over a decoded batch.
fn walking(stages: &mut Stages) {
    let field = batch(Compression::None, 0);
    let bytes = field.len() as u64;
    // The budget is 0.027 ns per byte.
    stages.add(
        "crc",
        Per::byte(bytes),
        || &field,
        |field| produced::validate(field).is_ok(),
    );
    let decoded = decode(
        &mut Decoder::new(DecodeOptions::default()),
        &field,
        &only_entry(&field),
    );
    // The budget is 6.4 ns per record.
    stages.add(
        "walk",
        Per::record(RECORDS),
        || &decoded,
        |decoded| {
            decoded
                .records()
                .fold(0, |sum, record| accumulate(sum, &record))
        },
    );
}

/// Measures decoding a fetched batch: the CRC check, decompression and the validation of each
/// record.
fn decoding(stages: &mut Stages) {
    // The budgets are 8.2, 187, 92, 43 and 145 ns per record, in this order.
    let decoders = [
        ("decode none", Compression::None),
        ("decode gzip", Compression::Gzip),
        ("decode snappy", Compression::Snappy),
        ("decode lz4", Compression::Lz4),
        ("decode zstd", Compression::Zstd),
    ];
    for (name, compression) in decoders {
        let field = batch(compression, 0);
        let entry = only_entry(&field);
        let mut decoder = Decoder::new(DecodeOptions::default());
        stages.add(
            name,
            Per::record(RECORDS),
            || (),
            |()| decode(&mut decoder, &field, &entry),
        );
    }
}

fn main() {
    stage_bench::run("record-batch", |stages| {
        scanning(stages);
        walking(stages);
        decoding(stages);
    });
}
