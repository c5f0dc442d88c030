use std::cell::RefCell;
use std::rc::Rc;

use allocation_counter::measure;
use bytes::Bytes;
use record_batch::{Buffers, DecodeOptions, Decoder, TransactionFilter, Verdict, entries, scan};

use crate::support::encoder::{Codec, TestBatch, TestMessage, TestRecord, lz4};

/// Recycles one vector, as a pool does.
#[derive(Default)]
struct Recycling(Option<Vec<u8>>);

impl Buffers for Recycling {
    fn take(&mut self, capacity: usize) -> Vec<u8> {
        let mut vec = self.0.take().unwrap_or_default();
        vec.reserve(capacity.saturating_sub(vec.len()));
        vec
    }

    fn seal(&mut self, filled: Vec<u8>) -> Bytes {
        Bytes::from(filled)
    }

    fn give_back(&mut self, unused: Vec<u8>) {
        self.0 = Some(unused);
    }
}

impl Recycling {
    fn recycle(&mut self, batch: record_batch::DecodedBatch) {
        let bytes = batch.bytes().clone();
        drop(batch);
        self.0 = bytes.try_into_mut().ok().map(Vec::from);
    }
}

fn batch(count: i32) -> TestBatch {
    let records: Vec<_> = (0..count)
        .map(|delta| TestRecord {
            headers: vec![(b"trace".to_vec(), Some(delta.to_be_bytes().to_vec()))],
            timestamp_delta: (delta / 10).into(),
            ..TestRecord::at(delta, &format!("value {delta}"))
        })
        .collect();
    TestBatch::new(0, &records)
}

/// Counts the allocations for decoding a batch with a warm decoder and reading every field of its
/// records.
fn allocations(codec: Codec, count: i32) -> u64 {
    let bytes = Bytes::from(batch(count).codec(codec).encode());
    let mut decoder = Decoder::new(DecodeOptions::default());
    let mut buffers = Recycling::default();
    let mut read = || {
        let entry = entries(&bytes).next().unwrap().unwrap();
        let batch = decoder.decode(&bytes, &entry, &mut buffers).unwrap();
        let mut sum = 0;
        for record in batch.records() {
            sum += record.offset() + record.timestamp();
            sum += (record.key().unwrap().len() + record.value().unwrap().len()) as i64;
            for header in record.headers() {
                sum += header.value().map_or(0, <[u8]>::len) as i64;
            }
            sum += record.headers().last("trace").unwrap().key().len() as i64;
        }
        assert_eq!(batch.len(), count as usize);
        buffers.recycle(batch);
        sum
    };
    let first = read();
    let mut again = 0;
    let counted = measure(|| again = read());
    assert_eq!(first, again);
    counted.count_total
}

#[test]
fn no_allocation_per_record() {
    for codec in Codec::ALL {
        let (few, many) = (allocations(codec, 100), allocations(codec, 10_000));
        // A batch allocates a reference count, regardless of its number of records.
        assert!(
            many <= few,
            "{codec:?}: {few} for 100 records, {many} for 10,000"
        );
        assert!(few <= 6, "{codec:?}: {few}");
        if codec == Codec::None {
            assert_eq!(many, 0);
        }
    }
}

#[test]
fn scanning_and_transaction_filtering_do_not_allocate() {
    let log: Vec<u8> = (0..1000)
        .flat_map(|i| TestBatch::run(i * 3, 3).of_producer(i % 7).encode())
        .collect();
    let counted = measure(|| {
        let mut filter = TransactionFilter::read_uncommitted();
        assert_eq!(scan(&log, 0).next_offset, 3000);
        for entry in entries(&log) {
            assert_eq!(filter.judge(entry.unwrap().header()), Verdict::Deliver);
        }
    });
    assert_eq!(counted.count_total, 0);
}

#[test]
fn uncompressed_v1_messages_are_decoded_without_allocating() {
    let log = Bytes::from(
        (0..100)
            .flat_map(|offset| TestMessage::new(1, offset).encode())
            .collect::<Vec<_>>(),
    );
    // The first clone allocates the reference count, which must happen before the measurement.
    let _held = log.clone();
    let mut decoder = Decoder::new(DecodeOptions::default());
    let mut buffers = Recycling::default();
    let counted = measure(|| {
        for entry in entries(&log) {
            let batch = decoder.decode(&log, &entry.unwrap(), &mut buffers).unwrap();
            assert_eq!(batch.records().count(), 1);
        }
    });
    assert_eq!(counted.count_total, 0);
}

/// Records the calls that it receives.
#[derive(Clone, Default)]
struct CallLog(Rc<RefCell<Vec<&'static str>>>);

impl Buffers for CallLog {
    fn take(&mut self, capacity: usize) -> Vec<u8> {
        self.0.borrow_mut().push("take");
        // The vector has stale contents and is too small.
        vec![0xee; capacity / 100]
    }

    fn seal(&mut self, filled: Vec<u8>) -> Bytes {
        self.0.borrow_mut().push("seal");
        filled.into()
    }

    fn give_back(&mut self, unused: Vec<u8>) {
        self.0.borrow_mut().push("give back");
        drop(unused);
    }
}

#[test]
fn every_buffer_taken_is_sealed_or_returned() {
    for codec in Codec::ALL {
        let calls = CallLog::default();
        let mut buffers = calls.clone();
        let good = batch(500).codec(codec);
        let cut = {
            let body = codec.compress(&good.body);
            good.encode_body(&body[..body.len() - 1])
        };
        let miscounted = TestBatch {
            count: 499,
            ..good.clone()
        };
        let mut decoder = Decoder::new(DecodeOptions::default());
        let mut decode = |bytes: Vec<u8>| {
            let bytes = Bytes::from(bytes);
            let entry = entries(&bytes).next().unwrap().unwrap();
            decoder
                .decode(&bytes, &entry, &mut buffers)
                .map(|batch| batch.len())
        };
        assert_eq!(decode(good.encode()), Ok(500));
        assert!(decode(cut).is_err());
        assert!(decode(miscounted.encode()).is_err());
        let expected: &[_] = match codec {
            Codec::None => &[],
            _ => &["take", "seal", "take", "give back", "take", "give back"],
        };
        assert_eq!(*calls.0.borrow(), expected, "{codec:?}");
    }
}

/// Records the requested capacity, the final capacity and the length of each sealed vector.
#[derive(Default)]
struct Sizes {
    taken: usize,
    sealed: Vec<[usize; 3]>,
}

impl Buffers for Sizes {
    fn take(&mut self, capacity: usize) -> Vec<u8> {
        self.taken = capacity;
        Vec::with_capacity(capacity)
    }

    fn seal(&mut self, filled: Vec<u8>) -> Bytes {
        self.sealed
            .push([self.taken, filled.capacity(), filled.len()]);
        filled.into()
    }
}

/// The decompressed size is estimated from earlier batches, but one that compressed to almost
/// nothing must not inflate the estimate.
#[test]
fn a_highly_compressed_batch_does_not_inflate_the_next_buffer() {
    let values = |compressible: usize| -> Vec<TestRecord> {
        // This is the generator of Numerical Recipes, whose high bytes no codec can compress.
        let mut random = 7_u32;
        let mut byte = move || {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (random >> 24) as u8
        };
        let records = (0..5).map(|delta| TestRecord {
            offset_delta: delta,
            timestamp_delta: 0,
            key: None,
            value: Some(if delta < compressible as i32 {
                vec![0; 100_000]
            } else {
                (0..100_000).map(|_| byte()).collect()
            }),
            headers: Vec::new(),
        });
        records.collect()
    };
    for codec in Codec::ALL {
        let mut decoder = Decoder::new(DecodeOptions::default());
        let mut sizes = Sizes::default();
        for compressible in [5, 4, 5, 4] {
            let bytes = Bytes::from(
                TestBatch::new(0, &values(compressible))
                    .codec(codec)
                    .encode(),
            );
            let entry = entries(&bytes).next().unwrap().unwrap();
            decoder.decode(&bytes, &entry, &mut sizes).unwrap();
        }
        for (nth, [taken, capacity, length]) in sizes.sealed.into_iter().enumerate() {
            if nth > 0 && matches!(codec, Codec::Lz4 | Codec::Lz4Checked) {
                assert_eq!(taken, capacity, "the blocks bound the size exactly");
            }
            assert!(
                capacity <= 2 * length + 5_000,
                "{codec:?}: {capacity} for {length}"
            );
        }
    }
}

/// The blocks of an lz4 frame bound its output. Garbage blocks can suggest 255 times their size, so
/// the bound is limited by earlier batches.
#[test]
fn the_buffer_for_hostile_lz4_blocks_is_bounded_by_earlier_batches() {
    let frame = lz4(&[], lz4_flex::frame::FrameInfo::new());
    let (header, _) = frame.split_at(7);
    let garbage_block = [&257_u32.to_le_bytes()[..], &[0xff; 257]].concat();
    let hostile = [header, &garbage_block.repeat(2_000), &[0; 4]].concat();
    let batch = TestBatch::run(0, 100).codec(Codec::Lz4);
    let mut decoder = Decoder::new(DecodeOptions::default());
    let mut sizes = Sizes::default();
    let mut decode = |bytes: Vec<u8>| {
        let bytes = Bytes::from(bytes);
        let entry = entries(&bytes).next().unwrap().unwrap();
        let decoded = decoder.decode(&bytes, &entry, &mut sizes).map(|_| ());
        (decoded.is_ok(), sizes.taken)
    };
    // The decoder has seen no earlier batch yet.
    assert!(
        matches!(decode(batch.encode_body(&hostile)), (false, taken) if taken <= 5 * hostile.len())
    );
    assert!(matches!(decode(batch.encode()), (true, _)));
    let largest = batch.body.len();
    let (read, taken) = decode(batch.encode_body(&hostile));
    assert!(!read && taken <= 2 * largest, "{taken} for {largest}");
}
