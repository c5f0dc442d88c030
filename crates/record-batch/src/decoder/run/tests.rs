use super::*;
use crate::DecodeOptions;
use crate::encode::{BatchFields, put_record};

/// Returns vectors of twice the requested capacity, as a pool may.
#[derive(Default)]
struct Pool {
    requested: usize,
    sealed: usize,
}

impl Buffers for Pool {
    fn take(&mut self, capacity: usize) -> Vec<u8> {
        self.requested = capacity;
        Vec::with_capacity(2 * capacity)
    }

    fn seal(&mut self, filled: Vec<u8>) -> Bytes {
        self.sealed = filled.capacity();
        filled.into()
    }
}

fn body(offset: i64, size: usize) -> Vec<u8> {
    let mut body = Vec::new();
    put_record(&mut body, 0, 0, None, Some(&vec![offset as u8; size]), &[]);
    body
}

/// Decodes the first run out of `batches` compressed batches, each with one value of `size` bytes.
fn first_run(batches: i64, size: usize) -> (BatchRun, Decoder, Pool) {
    let batch = |base_offset| {
        let fields = BatchFields {
            base_offset,
            attributes: Compression::Zstd as i16,
            record_count: 1,
            ..BatchFields::default()
        };
        fields.encode(&zstd::bulk::compress(&body(base_offset, size), 1).unwrap())
    };
    let records: Bytes = (0..batches).flat_map(batch).collect();
    let (mut decoder, mut pool) = (Decoder::new(DecodeOptions::default()), Pool::default());
    let filter = &mut TransactionFilter::read_uncommitted();
    let run = decoder.decode_run(&records, 0, RunLimits::new(0, 500), filter, &mut pool);
    (run.unwrap(), decoder, pool)
}

#[test]
fn a_full_run_does_not_decompress_the_next_batch() {
    for size in [2_000, 5_000, 10_000] {
        let (run, decoder, _) = first_run(100, size);
        assert!((run.records + 3) * size > 64 << 10, "{size}");
        assert!(decoder.scratch == body(run.next_offset - 1, size), "{size}");
    }
}

#[test]
fn a_recycled_buffer_does_not_exceed_the_limit() {
    let (.., pool) = first_run(100, 2_000);
    assert_eq!(pool.sealed, 64 << 10);
}

#[test]
fn a_single_batch_requests_only_its_size() {
    let (run, _, pool) = first_run(1, 10_000);
    assert_eq!(pool.requested, run.bytes.len());
}
