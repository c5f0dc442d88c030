//! Malformed responses lead to a clear error or a recovery, never to a panic, a hang or a lost
//! record.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use bytes::Bytes;
use consumer_app::{Consumer, Error};
use test_broker::{ApiKey, Fault, TestBroker};

use crate::support::crafted::{self, FETCH_BY_NAME};
use crate::support::delivered::Delivered;
use crate::support::{
    broker, broker_of, broker_with, builder, configured, consumer, offsets_of, older_broker,
    partitions, poll, poll_error, produce, produce_batches, reader_of, run, tp,
};

const APIS: [ApiKey; 4] = [
    ApiKey::ApiVersions,
    ApiKey::Metadata,
    ApiKey::ListOffsets,
    ApiKey::Fetch,
];

/// Returns a broker with two partitions of three records, and a consumer without an assignment.
fn begin() -> (TestBroker, Consumer) {
    let broker = broker_with(&[3, 3]);
    let settings = [
        ("request.timeout.ms", "5000"),
        ("default.api.timeout.ms", "5000"),
    ];
    let consumer = configured(&broker, &settings);
    (broker, consumer)
}

/// Reads all six records, and returns the errors on the way. Each must be `Unreachable` or
/// `BrokerUnusable`.
async fn recovers(consumer: &mut Consumer, what: &str) -> Vec<Error> {
    let mut delivered = Delivered::default();
    let mut errors = Vec::new();
    let begun = tokio::time::Instant::now();
    while delivered.records < 6 {
        match consumer.poll(Duration::from_secs(1)).await {
            Ok(records) => delivered.take(&records),
            Err(error) => errors.push(error),
        }
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "{what}: {errors:?}"
        );
    }
    for error in &errors {
        let of_brokers = matches!(
            error,
            Error::Unreachable { .. } | Error::BrokerUnusable { .. }
        );
        assert!(of_brokers, "{what}: {error}");
    }
    errors
}

fn random_bytes(random: &mut fastrand::Rng) -> Bytes {
    let length = random.usize(0..300);
    (0..length).map(|_| random.u8(..)).collect()
}

sweep!(the_consumer_recovers_from_a_garbage_response_to_any_api);
fn the_consumer_recovers_from_a_garbage_response_to_any_api(sweep: &Sweep) {
    for api in APIS {
        for seed in sweep.one_in(6, 0..60) {
            run(async {
                let mut random = fastrand::Rng::with_seed(seed);
                let (broker, mut consumer) = begin();
                let bytes = random_bytes(&mut random);
                let fault = if random.bool() {
                    Fault::answer_body(bytes)
                } else {
                    Fault::answer_raw(bytes)
                };
                let fault = broker.inject(fault.on(api).times(random.u32(1..4)));
                consumer.assign(partitions(2)).await.unwrap();
                recovers(&mut consumer, &format!("{api:?} seed {seed}")).await;
                assert!(broker.fault_hits(fault) > 0);
            });
        }
    }
}

#[test]
fn lasting_garbage_is_reported_and_retried_until_it_stops() {
    for api in APIS {
        run(async {
            let (broker, mut consumer) = begin();
            let garbage = Bytes::from_static(&[0xa5; 40]);
            let fault = broker.inject(Fault::answer_body(garbage).on(api));
            consumer.assign(partitions(2)).await.unwrap();
            let error = poll_error(&mut consumer).await;
            let expected = match api {
                ApiKey::ApiVersions | ApiKey::Metadata => {
                    matches!(error, Error::Unreachable { .. })
                }
                _ => matches!(error, Error::BrokerUnusable { .. }),
            };
            assert!(expected, "{api:?}: {error}");
            let text = error.to_string();
            assert!(
                text.contains("broker 1") || text.contains("node-1"),
                "{text}"
            );
            // The retries back off.
            broker.clear_requests();
            tokio::time::sleep(Duration::from_secs(30)).await;
            let requests = broker.requests_of(api).len();
            assert!((15..=150).contains(&requests), "{api:?}: {requests}");
            broker.remove_fault(fault);
            recovers(&mut consumer, &format!("{api:?}")).await;
        });
    }
}

/// The first array of each response, or the frame header, declares an impossible size such as two
/// billion.
#[test]
fn false_counts_and_lengths_cause_no_large_allocation() {
    let compact = [0xff, 0xff, 0xff, 0xff, 0x07];
    let classic = [0x7f, 0xff, 0xff, 0xff];
    let bodies = |head: &[u8]| {
        [&compact[..], &classic[..], &[0xff; 16]].map(|count| Bytes::from([head, count].concat()))
    };
    let lengths = [0x7fff_ffff_u32, 0xffff_ffff, 0, 3, 0x4854_5450, 0x1603_0300];
    for api in APIS {
        let head: &[u8] = match api {
            ApiKey::ApiVersions => &[0; 2],
            ApiKey::Fetch => &[0; 10],
            _ => &[0; 4],
        };
        let lies = bodies(head).map(Fault::answer_body);
        let raw = lengths.map(|length| Fault::answer_raw(length.to_be_bytes().to_vec()));
        for fault in lies.into_iter().chain(raw) {
            run(async {
                let (broker, mut consumer) = begin();
                let what = format!("{fault:?}");
                broker.inject(fault.on(api).times(2));
                consumer.assign(partitions(2)).await.unwrap();
                recovers(&mut consumer, &what).await;
                let used = consumer.metrics().await.unwrap().memory_used;
                assert!(used < 4 << 20, "{what}: {used}");
            });
        }
    }
}

/// Discarding a malformed response must not reduce the memory count below the bytes really
/// buffered.
#[test]
fn discarded_garbage_keeps_the_memory_count_correct() {
    run(async {
        let broker = broker_of(1, 1);
        let consumer = consumer(&broker);
        let garbage = Fault::answer_body(vec![0xa5; 1 << 20]);
        broker.inject(garbage.on(ApiKey::Fetch).times(5));
        consumer.assign(partitions(1)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        produce_batches(&broker, 0, 6, 100_000);
        tokio::time::sleep(Duration::from_secs(2)).await;
        // After the pause, no request in flight holds a memory reservation.
        consumer.pause(&partitions(1)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
        let used = consumer.metrics().await.unwrap().memory_used;
        assert!((600_000..700_000).contains(&used), "{used}");
    });
}

/// One node declares a huge frame and never sends it. This delays the other nodes by one request
/// timeout at most.
#[test]
fn an_incomplete_frame_delays_other_nodes_only_until_its_timeout() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[("request.timeout.ms", "5000")]).await;
        assert!(poll(&mut consumer).await.is_empty());
        let lie = 0x6fff_ffff_u32.to_be_bytes().to_vec();
        broker.inject(Fault::answer_raw(lie).on(ApiKey::Fetch).node(1).times(1));
        let begun = tokio::time::Instant::now();
        for round in 0..200 {
            produce(&broker, 1, 1);
            let mut waited = Duration::ZERO;
            loop {
                let records = poll(&mut consumer).await;
                if !offsets_of(&records, 1).is_empty() {
                    break;
                }
                waited += Duration::from_secs(5);
                assert!(waited <= Duration::from_secs(10), "round {round}");
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert!(
            begun.elapsed() <= Duration::from_secs(20),
            "{:?}",
            begun.elapsed()
        );
        produce(&broker, 0, 1);
        let mut returned = Vec::new();
        while returned.is_empty() {
            returned = offsets_of(&poll(&mut consumer).await, 0);
        }
        assert_eq!(returned, [0]);
    });
}

sweep!(no_flipped_response_byte_causes_a_panic_or_a_hang);
/// Corruption of a single response byte may go undetected, but it must cause neither a panic nor a
/// hang.
fn no_flipped_response_byte_causes_a_panic_or_a_hang(sweep: &Sweep) {
    for api in APIS {
        for mask in [0x01, 0x80, 0xff] {
            for at in sweep.one_in(36, 0..250) {
                run(async {
                    let (broker, mut consumer) = begin();
                    let fault = broker.inject(Fault::flip(at, mask).on(api).times(1));
                    consumer.assign(partitions(2)).await.unwrap();
                    let begun = tokio::time::Instant::now();
                    let mut records = 0;
                    // The loop needs a time limit because a corrupt throttle time can mute the
                    // broker for weeks.
                    while records < 6 && begun.elapsed() < Duration::from_secs(30) {
                        if let Ok(returned) = consumer.poll(Duration::from_secs(1)).await {
                            records += returned.len();
                        }
                    }
                    if broker.fault_hits(fault) == 0 {
                        assert_eq!(records, 6, "{api:?} {at}");
                    }
                    consumer.close(Duration::from_secs(5)).await.unwrap();
                });
            }
        }
    }
}

/// A faulty broker's Fetch response (KIP-227) repeats partitions, and includes partitions and
/// topics that were not requested.
#[test]
fn duplicate_and_unrequested_partitions_deliver_no_extra_records() {
    for unrequested in [false, true] {
        run(async {
            let broker = older_broker(2, ApiKey::Fetch, 4..=FETCH_BY_NAME);
            produce(&broker, 0, 3);
            produce(&broker, 1, 3);
            let entry = |partition, offset| {
                crafted::with_record(crafted::partition_data(partition, 3), offset, "value 0")
            };
            let mut all = vec![entry(0, 0), entry(0, 0), entry(1, 0), entry(0, 0)];
            if unrequested {
                all.push(entry(7, 0));
            }
            let mut response = crafted::fetch_response(9, all);
            if unrequested {
                let mut other = response.responses[0].clone();
                other.topic = crafted::topic_name("never requested");
                response.responses.push(other);
            }
            broker.inject(
                Fault::answer_body(crafted::body(&response, FETCH_BY_NAME))
                    .on(ApiKey::Fetch)
                    .times(1),
            );
            let mut consumer = reader_of(&broker, 2, &[]).await;
            let mut delivered = Delivered::default();
            while delivered.records < 6 {
                let records = poll(&mut consumer).await;
                assert!(records.iter().all(|record| record.topic() == "t"));
                delivered.take(&records);
            }
            assert!(poll(&mut consumer).await.is_empty());
        });
    }
}

/// The broker returns random bytes as the records of partition 0.
#[test]
fn garbage_records_fail_only_their_partition() {
    for seed in 0..60 {
        run(async {
            let mut random = fastrand::Rng::with_seed(seed);
            let broker = broker_with(&[3, 0]);
            let length = random.usize(1..400);
            let mut bytes: Vec<u8> = (0..length).map(|_| random.u8(..)).collect();
            if random.bool() && length > 17 {
                // The bytes get a plausible batch header, up to the magic byte.
                bytes[..8].fill(0);
                bytes[8..12].copy_from_slice(&(length as u32 - 12).to_be_bytes());
                bytes[16] = random.u8(0..3);
            }
            let fault = broker.inject(Fault::records(bytes).partition("t", 0));
            let mut consumer = reader_of(&broker, 2, &[]).await;
            produce(&broker, 1, 5);
            let (mut errors, mut others, mut own) = (0, 0, 0);
            for _ in 0..10 {
                match consumer.poll(Duration::from_secs(1)).await {
                    Ok(records) => {
                        others += offsets_of(&records, 1).len();
                        own += offsets_of(&records, 0).len();
                    }
                    Err(error) => {
                        assert_eq!(error.partition(), Some(&tp(0)), "seed {seed}: {error}");
                        errors += 1;
                    }
                }
            }
            assert_eq!((others, own), (5, 0), "seed {seed}");
            assert!(errors > 0, "seed {seed}");
            broker.remove_fault(fault);
            consumer.seek(&tp(0), 0).await.unwrap();
            let mut returned = Vec::new();
            while returned.len() < 3 {
                if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                    returned.extend(offsets_of(&records, 0));
                }
            }
            assert_eq!(returned, [0, 1, 2], "seed {seed}");
        });
    }
}

#[test]
fn all_configuration_errors_are_reported_together() {
    run(async {
        let broker = broker(1);
        let error = builder(&broker)
            .set("fetch.min.byts", "1")
            .set("max.poll.records", "0")
            .set("isolation.level", "read_everything")
            .set("buffer.memory", "1000")
            .set("interceptor.classes", "org.example.Mine")
            .set("bootstrap.servers", "no port:at all")
            .spawn_local()
            .expect_err("the configuration is invalid");
        assert!(matches!(error, Error::Config(_)));
        let text = error.to_string();
        for part in [
            "fetch.min.byts",
            "fetch.min.bytes",
            "max.poll.records",
            "read_everything",
            "read_committed",
            "buffer.memory",
            "interceptor.classes",
            "no port",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        assert!(!error.is_retriable());
    });
}
