//! The partitions of records without a key.

use super::*;

/// Sends records of 200 B without a key to `t` for one second.
async fn stream(producer: &Producer, per_second: u32) {
    let value = bytes::Bytes::from(vec![0; 200]);
    // The clock has a resolution of a millisecond.
    let bursts = per_second.min(1_000);
    for _ in 0..bursts {
        for _ in 0..per_second / bursts {
            drop(enqueue(producer, Output::to("t").value(value.clone())));
        }
        sleep(SECOND / bursts).await;
    }
}

fn counts(broker: &TestBroker, partitions: i32) -> Vec<i64> {
    let count = |partition| broker.offsets("t", partition).unwrap().high_watermark;
    Vec::from_iter((0..partitions).map(count))
}

#[test]
fn slow_and_fast_streams_are_spread_evenly() {
    for (per_second, seconds) in [(10, 24), (100_000, 1)] {
        run(async {
            let broker = broker_of(3, 12);
            let producer = start(&broker, &[]);
            for _ in 0..seconds {
                stream(&producer, per_second).await;
            }
            producer.flush().await.unwrap();
            let share = i64::from(per_second * seconds / 12);
            let counts = counts(&broker, 12);
            let is_even = |count: &i64| (count - share).abs() <= share / 20;
            assert!(counts.iter().all(is_even), "{counts:?}");
        });
    }
}

#[test]
fn a_burst_has_short_turns_and_a_bulk_load_fills_its_batches() {
    run(async {
        let broker = broker(100);
        let producer = start(&broker, &[]);
        producer.send(Output::to("t")).await.unwrap();
        let value = bytes::Bytes::from(vec![0; 10_000]);
        let mut partitions = Vec::new();
        let outputs = (0..3_000).map(|_| Output::to("t").value(value.clone()));
        for receipt in Vec::from_iter(outputs.map(|output| enqueue(&producer, output))) {
            partitions.push(receipt.await.unwrap().partition);
        }
        let turns = |records: &[i32]| records.chunk_by(|one, next| one == next).count();
        assert!(turns(&partitions[..100]) >= 24, "{partitions:?}");
        assert!(turns(&partitions[2_000..]) <= 11, "{partitions:?}");
    });
}

#[test]
fn the_other_brokers_get_records_in_every_second_of_one_brokers_silence() {
    for (per_second, round_trip_ms) in [(10, 4), (100, 4), (500, 2), (50, 100)] {
        run(async {
            let broker = broker_of(3, 30);
            // The silent broker's turns follow each other.
            for partition in 0..30 {
                broker
                    .move_leader("t", partition, partition / 10 + 1)
                    .unwrap();
            }
            broker.set_link(Link::default().round_trip(SECOND / 1_000 * round_trip_ms));
            let producer = start(&broker, &[]);
            stream(&producer, per_second).await;
            broker.freeze_node(1).unwrap();
            let written = || counts(&broker, 30)[10..].iter().sum::<i64>();
            let before = written();
            for second in 0..6 {
                let earlier = written();
                stream(&producer, per_second).await;
                assert!(
                    written() > earlier,
                    "{per_second} per second, at {second} s"
                );
            }
            assert!(written() - before >= i64::from(5 * per_second));
        });
    }
}

#[test]
fn a_partition_without_a_leader_gets_no_record_while_the_others_are_throttled() {
    run(async {
        let broker = broker(3);
        broker.remove_leader("t", 1).unwrap();
        broker.inject(Fault::throttle(SECOND).on(ApiKey::Produce));
        let producer = start(&broker, &[]);
        for _ in 0..3 {
            stream(&producer, 10).await;
        }
        producer.flush().await.unwrap();
    });
}

#[test]
fn a_broker_with_a_long_throttle_gets_no_record_while_the_others_are_only_slow() {
    run(async {
        let broker = three_brokers();
        broker.set_link(Link::default().round_trip(2 * SECOND));
        broker.inject(Fault::throttle(200 * SECOND).on(ApiKey::Produce).node(1));
        let producer = start(&broker, &[]);
        producer.send(numbered(0)).await.unwrap();
        for _ in 0..10 {
            stream(&producer, 10).await;
        }
        producer.flush().await.unwrap();
        assert_eq!(counts(&broker, 1), [1]);
    });
}

/// KAFKA-10888. A slow broker gets its third, and a silent one its turns of the first half second.
#[test]
fn a_slow_or_silent_broker_attracts_no_extra_keyless_records() {
    for (fault, least) in [(Fault::delay(SECOND / 5), 65), (Fault::silence(), 85)] {
        run(async {
            let broker = three_brokers();
            broker.inject(fault.on(ApiKey::Produce).node(3));
            let producer = start(&broker, &[]);
            for _ in 0..100 {
                drop(enqueue(&producer, Output::to("t")));
                sleep(SECOND / 50).await;
            }
            let counts =
                [0, 1].map(|partition| broker.offsets("t", partition).unwrap().high_watermark);
            assert!(
                counts[0] + counts[1] >= least && counts[0].abs_diff(counts[1]) < 10,
                "{counts:?}"
            );
        });
    }
}

#[test]
fn keyless_records_reach_a_broker_that_another_topic_keeps_busy() {
    for interval in [SECOND / 50, SECOND / 1000] {
        run(async {
            let broker = three_brokers();
            broker.create_topic("other", 1).unwrap();
            broker.move_leader("other", 0, 1).unwrap();
            broker.set_link(Link::default().round_trip(SECOND / 250));
            let producer = start(&broker, &[]);
            let other = async {
                loop {
                    drop(enqueue(&producer, Output::to("other")));
                    sleep(3 * SECOND / 1000).await;
                }
            };
            let keyless = async {
                for _ in 0..90 {
                    sleep(interval).await;
                    producer
                        .enqueue(Output::to("t").value(vec![0; 1_000]))
                        .await
                        .unwrap();
                }
            };
            tokio::select! { () = keyless => {}, () = other => {} }
            producer.flush().await.unwrap();
            let counts = [0, 1, 2].map(|it| broker.offsets("t", it).unwrap().high_watermark);
            assert!(counts.iter().all(|count| *count >= 20), "{counts:?}");
        });
    }
}

#[test]
fn a_slow_stream_of_keyless_records_is_spread_evenly_after_a_burst() {
    run(async {
        let broker = broker(3);
        let producer = start(&broker, &[]);
        let output = |size| Output::to("t").value(vec![0; size]);
        (0..20).for_each(|_| drop(enqueue(&producer, output(90_000))));
        producer.flush().await.unwrap();
        let mut counts = [0; 3];
        for _ in 0..90 {
            sleep(SECOND).await;
            counts[producer.send(output(100)).await.unwrap().partition as usize] += 1;
        }
        assert!(counts.iter().all(|count| *count >= 20), "{counts:?}");
    });
}
