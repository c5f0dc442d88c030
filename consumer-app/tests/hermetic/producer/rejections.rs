//! A rejected record fails alone, and costs little traffic.

use super::tally::{Tally, produced_bytes};
use super::*;

const COMPACTED: (&str, &str) = ("cleanup.policy", "compact");
const VALUE_BYTES: usize = 100;

/// A broker at a round trip of 10 ms, with these configs for its topic `t`.
fn broker_with(builder: test_broker::Builder, configs: &[(&str, &str)]) -> TestBroker {
    let broker = builder.start_in_memory().unwrap();
    broker
        .create_topic_with("t", 1, configs.iter().copied())
        .unwrap();
    broker.set_link(Link::default().round_trip(SECOND / 100));
    broker
}

fn compacted() -> TestBroker {
    broker_with(TestBroker::builder(), &[COMPACTED])
}

fn keyless() -> Output {
    Output::to("t").partition(0).value(vec![0; VALUE_BYTES])
}

/// Sends `count` records, of which those that `is_valid` accepts have their number as their key.
/// Fails as soon as the traffic exceeds `factor` times their values.
async fn send_within(
    factor: usize,
    broker: &TestBroker,
    keys: &[(&str, &str)],
    count: i32,
    is_valid: fn(&i32) -> bool,
) -> Tally {
    let producer = start(broker, keys);
    let outputs = (0..count).map(|number| match is_valid(&number) {
        true => sized(number, VALUE_BYTES),
        false => keyless(),
    });
    let mut tally = std::pin::pin!(Tally::of(&producer, outputs));
    let (values, mut step) = (count as usize * VALUE_BYTES, SECOND / 100);
    loop {
        let result = tokio::time::timeout(step, &mut tally).await;
        let sent = produced_bytes(broker);
        assert!(
            sent <= factor * values,
            "{sent} bytes were sent for {values} bytes of values"
        );
        match result {
            Ok(tally) => return tally,
            Err(_) => step += step / 4,
        }
    }
}

#[test]
fn rejecting_a_tenth_of_the_records_at_most_triples_the_bytes_and_fails_no_other() {
    for keys in [&[][..], &[("batch.size", "16384")]] {
        run(async {
            let (broker, is_valid) = (compacted(), |number: &i32| number % 10 != 5);
            assert_eq!(
                send_within(3, &broker, keys, 20_000, is_valid).await,
                Tally::new(18_000, 2_000)
            );
            assert!(
                numbers(&broker)
                    .into_iter()
                    .eq((0..20_000).filter(is_valid))
            );
        });
    }
}

#[test]
fn records_that_the_response_names_are_not_sent_again() {
    run(async {
        assert_eq!(
            send_within(2, &compacted(), &[], 20_000, |_| false).await,
            Tally::new(0, 20_000)
        );
    });
}

actor_kit::long_test!(rejections_that_name_no_record_cause_no_quadratic_traffic);
fn rejections_that_name_no_record_cause_no_quadratic_traffic() {
    run(async {
        let broker = compacted();
        broker.inject(Fault::error(ResponseError::InvalidRecord).on(ApiKey::Produce));
        assert_eq!(
            send_within(50, &broker, &[], 2_000, |_| true).await,
            Tally::new(0, 2_000)
        );
    });
}

#[test]
fn an_invalid_record_fails_alone_before_produce_version_8() {
    run(async {
        let builder = TestBroker::builder().api_versions(ApiKey::Produce, 3..=7);
        let (broker, is_valid) = (broker_with(builder, &[COMPACTED]), |number: &i32| {
            number % 100 != 5
        });
        assert_eq!(
            send_within(50, &broker, &[], 300, is_valid).await,
            Tally::new(297, 3)
        );
        assert!(numbers(&broker).into_iter().eq((0..300).filter(is_valid)));
    });
}

#[test]
fn a_batch_is_split_if_it_exceeds_a_segment_or_grows_by_recompression() {
    for (codec, configs) in [
        ("none", &[("segment.bytes", "5000")][..]),
        (
            "lz4",
            &[
                ("compression.type", "uncompressed"),
                ("max.message.bytes", "5000"),
            ],
        ),
    ] {
        run(async {
            let broker = broker_with(TestBroker::builder(), configs);
            let producer = start(&broker, &[("compression.type", codec)]);
            let large = enqueue(&producer, sized(-1, 6_000));
            let outputs = (0..300).map(|number| sized(number, VALUE_BYTES));
            assert_eq!(Tally::of(&producer, outputs).await, Tally::new(300, 0));
            assert_eq!(
                failure(large.await),
                (SendErrorKind::TooLarge, Outcome::NotWritten)
            );
            assert_eq!(numbers(&broker), Vec::from_iter(0..300));
        });
    }
}

#[test]
fn oversized_records_that_wait_together_cost_no_request_each() {
    run(async {
        let broker = broker_with(TestBroker::builder(), &[("max.message.bytes", "5000")]);
        let (producer, is_valid) = (start(&broker, &[]), |number: &i32| number % 2 == 0);
        let size = |number| {
            if is_valid(&number) {
                10
            } else {
                6_000 + number as usize
            }
        };
        let outputs = (0..200).map(|number| sized(number, size(number)));
        let Tally {
            written, failed, ..
        } = Tally::of(&producer, outputs).await;
        let (count, error) = failed.unwrap();
        assert_eq!((written, count), (100, 100));
        assert!(error.contains("MESSAGE_TOO_LARGE"), "{error}");
        assert!(numbers(&broker).into_iter().eq((0..200).filter(is_valid)));
        let requests = broker.requests_of(ApiKey::Produce).len();
        assert!(requests <= 150, "{requests} requests");

        // The limit may be raised at any time, so a later record reaches the broker.
        broker.clear_requests();
        assert!(producer.send(sized(-1, 7_000)).await.is_err());
        assert_eq!(broker.requests_of(ApiKey::Produce).len(), 1);
    });
}

/// KAFKA-12548.
#[test]
fn each_rejected_record_of_a_batch_reports_its_own_reason() {
    run(async {
        let broker = compacted();
        let producer = start(&broker, &[("linger.ms", "100")]);
        let microseconds = 1_700_000_000_000_000;
        let outputs = [
            numbered(0),
            keyless(),
            numbered(-1).timestamp(microseconds),
            numbered(1),
        ];
        let results = join_all(outputs.map(|output| producer.send(output))).await;
        for (index, reason) in [(1, "without a key"), (2, "is out of the range")] {
            let error = results[index].clone().unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
        assert_eq!(
            (numbers(&broker), broker.requests_of(ApiKey::Produce).len()),
            (vec![0, 1], 2)
        );
    });
}

/// KAFKA-14034.
#[test]
fn a_rejected_batch_does_not_duplicate_the_batch_in_doubt_before_it() {
    run(async {
        let broker = compacted();
        let producer = start(&broker, &[("batch.size", "0")]);
        producer.send(numbered(0)).await.unwrap();
        broker.inject(next_write(
            Fault::error(ResponseError::RequestTimedOut).after_applying(),
        ));
        let outputs = [numbered(1), keyless(), numbered(2)];
        assert_eq!(Tally::of(&producer, outputs).await, Tally::new(2, 1));
        assert_eq!(numbers(&broker), [0, 1, 2]);
    });
}

#[test]
fn an_invalid_record_in_a_batch_in_doubt_fails_no_other() {
    let leader_acks = [("acks", "1"), ("allow.leader.acks", "true")];
    let modes = [&[][..], &leader_acks];
    let cases = modes.map(|mode| [(mode, "1000000"), (mode, "600")]);
    for &(mode, batch_size) in cases.as_flattened() {
        run(async {
            let broker = compacted();
            let keys = [mode, &[("batch.size", batch_size)]].concat();
            let producer = start(&broker, &keys);
            producer.send(numbered(-1)).await.unwrap();
            broker.inject(next_write(Fault::close()));
            let outputs = (0..20).map(|number| match number {
                1 => keyless(),
                _ => sized(number, VALUE_BYTES),
            });
            let tally = Tally::of(&producer, outputs).await;
            assert_eq!(tally.written, 19, "{keys:?}: {tally:?}");
            let valid = (-1..20).filter(|number| *number != 1);
            assert_eq!(numbers(&broker), Vec::from_iter(valid));
        });
    }
}

#[test]
fn the_rest_of_a_written_batch_is_no_duplicate_after_a_record_has_become_too_old() {
    const NOW: i64 = 1_700_000_000_000;
    run(async {
        let builder = TestBroker::builder().clock(test_broker::Clock::starting_at(NOW));
        let broker = broker_with(builder, &[("message.timestamp.before.max.ms", "10000")]);
        let producer = start(&broker, &[("retry.backoff.ms", "1000")]);
        let aged = |number, age: i64| numbered(number).timestamp(NOW - age);
        producer.send(aged(0, 0)).await.unwrap();
        broker.inject(next_write(Fault::close().after_applying()));
        let outputs = [aged(1, 0), aged(2, 9_500), aged(3, 0)];
        for result in join_all(outputs.map(|output| producer.send(output))).await {
            assert_eq!(failure(result).1, Outcome::Unknown);
        }
        producer.send(aged(4, 0)).await.unwrap();
        assert_eq!(numbers(&broker), [0, 1, 2, 3, 4]);
    });
}

/// KAFKA-8350.
#[test]
fn splitting_ends_although_the_batch_size_far_exceeds_the_topics_limit() {
    run(async {
        let broker = TestBroker::builder().start_in_memory().unwrap();
        broker
            .create_topic_with("t", 1, [("max.message.bytes", "2000")])
            .unwrap();
        let producer = start(&broker, &[]);
        (0..300).for_each(|number| drop(enqueue(&producer, sized(number, 100))));
        producer.flush().await.unwrap();
        assert_eq!(numbers(&broker), Vec::from_iter(0..300));
        assert!(broker.requests_of(ApiKey::Produce).len() < 60);
    });
}

/// The first attempts for `sizes` end in doubt, and are not written. Returns the numbers of the
/// records that fail.
async fn failures_after_doubt(
    doubt: Option<Fault>,
    keys: &[(&str, &str)],
    sizes: &[usize],
) -> Vec<i32> {
    let builder = TestBroker::builder().nodes(2).replication_factor(2);
    let broker = broker_with(builder, &[("max.message.bytes", "5000")]);
    broker.move_leader("t", 0, 1).unwrap();
    let producer = start(&broker, keys);
    producer.send(numbered(-1)).await.unwrap();
    match doubt {
        Some(fault) => drop(broker.inject(next_write(fault))),
        None => broker.move_leader("t", 0, 2).unwrap(),
    }
    let sends = (0..)
        .zip(sizes)
        .map(|(number, size)| enqueue(&producer, sized(number, *size)));
    let (mut written, mut failed) = (vec![-1], Vec::new());
    for (number, result) in (0..).zip(join_all(sends).await) {
        match result {
            Ok(_) => written.push(number),
            Err(_) => failed.push(number),
        }
    }
    assert_eq!(numbers(&broker), written);
    failed
}

#[test]
fn an_oversized_record_fails_alone_after_a_leader_change_or_a_lost_connection() {
    let cases: [(&[usize], &[i32]); 5] = [
        (&[6_000, 10, 10, 10, 10, 10], &[0]),
        (&[10, 10, 6_000, 10, 10, 10], &[2]),
        (&[6_000, 3_000, 3_000, 3_000, 3_000], &[0]),
        (&[6_000, 12_000, 12_000, 10, 10], &[0, 1, 2]),
        (&[12_000, 1_400, 1_400, 1_400, 1_400, 1_400], &[0]),
    ];
    for doubt in [None, Some(Fault::close())] {
        for batch_size in ["0", "4000", "10000", "1000000"] {
            for (sizes, oversized) in cases {
                let keys = [("batch.size", batch_size)];
                let failed = run(failures_after_doubt(doubt.clone(), &keys, sizes));
                assert_eq!(failed, oversized, "{doubt:?}, {batch_size}, {sizes:?}");
            }
        }
    }
}

/// The broker would take the second record alone for a duplicate of the first, if it had that one.
#[test]
fn a_single_record_never_takes_the_sequence_number_of_one_in_doubt() {
    let (keys, sizes) = ([("batch.size", "7000")], [8_000, 3_000, 3_000]);
    assert_eq!(run(failures_after_doubt(None, &keys, &sizes)), [0, 1, 2]);
}

#[test]
fn the_batches_behind_a_written_record_that_has_become_too_old_are_written_once() {
    const NOW: i64 = 1_700_000_000_000;
    run(async {
        let builder = TestBroker::builder().clock(test_broker::Clock::starting_at(NOW));
        let broker = broker_with(builder, &[("message.timestamp.before.max.ms", "10000")]);
        let producer = start(
            &broker,
            &[("retry.backoff.ms", "1000"), ("batch.size", "0")],
        );
        let aged = |number, age: i64| numbered(number).timestamp(NOW - age);
        producer.send(aged(0, 0)).await.unwrap();
        let timed_out = Fault::error(ResponseError::RequestTimedOut).after_applying();
        broker.inject(timed_out.on(ApiKey::Produce).times(3));
        let outputs = [aged(1, 9_500), aged(2, 0), aged(3, 0)];
        let results = join_all(outputs.map(|output| producer.send(output))).await;
        let offsets = results.into_iter().map(|result| match result {
            Ok(written) => Ok(written.offset),
            Err(error) => Err(error.outcome()),
        });
        assert_eq!(
            Vec::from_iter(offsets),
            [Err(Outcome::Unknown), Ok(Some(2)), Ok(Some(3))]
        );
        assert_eq!(numbers(&broker), [0, 1, 2, 3]);
    });
}
