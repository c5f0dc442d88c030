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

#[test]
fn a_withdrawal_during_compression_leaves_the_other_outputs_unchanged() {
    let ticket = |sequence: u8| Ticket {
        partition: 0,
        sequence: sequence.into(),
        write: 0,
    };
    // Outputs 0 and 1 are being compressed, and the others form the next batch.
    for withdrawn in [0..1, 0..2, 0..4, 1..3, 2..4] {
        let mut test = Harness::new();
        test.machine.writer.config.compression = Compression::Gzip;
        test.send(0, vec![with_value(b"first")]);
        write_all(&mut test);
        let admit = |test: &mut Harness, number| {
            (test.machine.writer).admit_output(ticket(number), with_value(&[number]).view());
        };
        (0..2).for_each(|number| admit(&mut test, number));
        let Some(Effect::Compress(job, parts)) = test.advance().pop() else {
            panic!("no compression has begun");
        };
        (2..4).for_each(|number| admit(&mut test, number));

        let writer = &mut test.machine.writer;
        writer.withdraw(&withdrawn.clone().map(ticket).collect());
        writer.compressed(
            job,
            compress_parts(Compression::Gzip, None, &[&parts.concat()]),
        );
        let kept = Vec::from_iter((0..4).filter(|number| !withdrawn.contains(number)));
        assert_eq!(write_all(&mut test).concat(), kept);
    }
}

#[test]
fn a_backlog_is_compressed_only_as_far_as_its_requests_need() {
    let mut value = vec![0; 900_000];
    fastrand::Rng::with_seed(1).fill(&mut value);
    let mut test = Harness::new();
    let config = &mut test.machine.writer.config;
    config.compression = Compression::Lz4;
    config.max_request_size = 2_000_000;
    let messages = (0..12).map(|partition| with_value(&value).in_partition(partition));
    test.send(0, messages.collect());
    assert_eq!(test.produce().len(), 2);
    assert!(test.compressions < 12, "{}", test.compressions);
}
