//! Compression, which runs outside the lock and changes a batch's size.

use record_batch::{Compression, DecodeOptions, Decoder, FreshBuffers, entries};

use super::*;

fn with_value(value: &[u8]) -> Message {
    let value = Bytes::copy_from_slice(value);
    Message::new("out".into(), 0, None, Some(value), Vec::new())
}

/// Acknowledges every request until the machine is idle, and returns the values of their records.
fn write_all(test: &mut Harness) -> Vec<Vec<u8>> {
    let (mut values, mut decoder) = (Vec::new(), Decoder::new(DecodeOptions::default()));
    while let request = test.produce()
        && let [(_, bytes)] = &request[..]
    {
        assert!(bytes.len() <= test.machine.writer.config.max_request_size);
        let entry = entries(bytes).next().unwrap().unwrap();
        let batch = decoder.decode(bytes, &entry, &mut FreshBuffers).unwrap();
        values.extend(batch.records().map(|it| it.value().unwrap().to_vec()));
        test.respond(&request, ErrorCode::NONE);
    }
    values
}

#[test]
fn a_batch_that_outgrows_the_request_limit_in_compression_is_split() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    let mut values = vec![vec![0; 100_000]; 2];
    let mut random = fastrand::Rng::with_seed(1);
    values.iter_mut().for_each(|value| random.fill(value));
    let mut splits = 0;
    for codec in [Gzip, Snappy, Lz4, Zstd] {
        for limit in (200_080..200_140).step_by(10) {
            let mut test = Harness::new();
            let config = &mut test.machine.writer.config;
            config.compression = codec;
            (config.batch_size, config.max_request_size) = (limit, limit);
            test.send(0, values.iter().map(|it| with_value(it)).collect());
            assert!(write_all(&mut test) == values, "{codec:?}, {limit}");
            if test.compressions > values.len() {
                splits += 1;
            }
        }
    }
    assert!(splits > 0, "no batch has outgrown its limit");
}
