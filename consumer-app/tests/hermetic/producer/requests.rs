//! Round trips, the pipeline, lookups and request sizes.

use super::*;

#[test]
fn a_send_takes_one_round_trip_and_a_backlog_has_five_requests_in_flight() {
    for (in_flight, round_trips) in [("1000000", 5), ("1", 21)] {
        run(async {
            let broker = broker(1);
            broker.set_link(Link::default().round_trip(SECOND / 10));
            let producer = start(
                &broker,
                &[("batch.size", "1000"), ("max.in.flight", in_flight)],
            );
            producer.send(numbered(0)).await.unwrap();
            let began = Instant::now();
            producer.send(numbered(1)).await.unwrap();
            assert_eq!(began.elapsed(), SECOND / 10);
            join_all((2..23).map(|number| producer.send(sized(number, 1_000)))).await;
            assert_eq!(began.elapsed(), SECOND / 10 * (1 + round_trips));
            assert_eq!(numbers(&broker), Vec::from_iter(0..23));
        });
    }
}

#[test]
fn a_frozen_broker_delays_no_refresh_for_the_others() {
    run(async {
        let broker = three_brokers();
        let producer = start(&broker, &[("metadata.max.age.ms", "3000")]);
        broker.freeze_node(3).unwrap();
        for number in 0..30 {
            let began = Instant::now();
            producer.send(numbered(number)).await.unwrap();
            assert_eq!(began.elapsed(), Duration::ZERO);
            sleep(SECOND).await;
        }
        assert!(broker.requests_of(ApiKey::Metadata).len() >= 7);
    });
}

#[test]
fn requests_shrink_below_a_limit_at_which_the_broker_disconnects() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 16)
            .max_request_bytes(300_000)
            .start_in_memory()
            .unwrap();
        let producer = start(&broker, &[]);
        (0..16)
            .for_each(|partition| drop(enqueue(&producer, sized(0, 100_000).partition(partition))));
        producer.flush().await.unwrap();
        assert_eq!(broker.records("t").unwrap().len(), 16);
        let (large, small) = tokio::join!(biased; producer.send(sized(1, 400_000)), async { sleep(SECOND / 100).await; producer.send(numbered(2)).await });
        assert!(
            large
                .as_ref()
                .is_err_and(|error| error.to_string().contains("max.request.size")),
            "{large:?}"
        );
        assert_eq!(
            (failure(large), small.is_ok()),
            ((SendErrorKind::TooLarge, Outcome::Unknown), true)
        );
    });
}

#[test]
fn an_upload_may_take_longer_than_the_request_timeout() {
    run(async {
        let broker = broker(4);
        broker.set_link(Link::default().bytes_per_second(500_000));
        let producer = start(&broker, &[("request.timeout.ms", "4000")]);
        (0..4)
            .for_each(|partition| drop(enqueue(&producer, sized(0, 900_000).partition(partition))));
        producer.flush().await.unwrap();
        assert_eq!(producer.metrics().await.unwrap().record_retry_total, 0);
    });
}

#[test]
fn senders_that_await_a_slow_broker_do_not_take_turns() {
    run(async {
        let (broker, write) = (broker(1), SECOND * 3 / 10);
        broker.inject(Fault::delay(write).on(ApiKey::Produce));
        let producer = &start(&broker, &[]);
        join_all((0..2).map(async |sender| {
            sleep(write / 2 * sender).await;
            for number in 0..10 {
                producer.send(numbered(number)).await.unwrap();
            }
        }))
        .await;
        assert_eq!(broker.requests_of(ApiKey::Produce).len(), 11);
    });
}

/// The records of one request share its result, so a request of `max.request.size` would take 16 s
/// here.
#[test]
fn a_slow_link_gets_requests_that_arrive_within_a_short_deadline() {
    run(async {
        let broker = broker(20);
        broker.set_link(Link::default().bytes_per_second(1_000_000));
        let producer = start(&broker, &[("delivery.timeout.ms", "10000")]);
        let outputs = (0..20).map(|partition| sized(0, 800_000).partition(partition));
        let tally = super::tally::Tally::of(&producer, outputs).await;
        assert_eq!(tally.written, 10, "{tally:?}");
        let (_, error) = tally.failed.unwrap();
        assert!(error.contains("lower buffer.memory"), "{error}");
    });
}

#[test]
fn no_record_times_out_with_a_full_buffer_on_a_slow_link_to_a_thousand_partitions() {
    run(async {
        let broker = broker(1_000);
        broker.set_link(
            Link::default()
                .round_trip(SECOND / 10)
                .bytes_per_second(1_000_000),
        );
        let (producer, value) = (start(&broker, &[]), bytes::Bytes::from(vec![7; 25_000]));
        for number in 0..3_000 {
            let output = Output::to("t")
                .partition(number % 1_000)
                .value(value.clone());
            producer.enqueue(output).await.unwrap();
        }
        producer.flush().await.unwrap();
        assert_eq!(producer.metrics().await.unwrap().record_send_total, 3_000);
    });
}

/// KAFKA-13834.
#[test]
fn a_quiet_partition_does_not_wait_for_its_brokers_backlog() {
    for codec in ["none", "lz4"] {
        run(async {
            let (broker, round_trip) = (broker(4), SECOND / 50);
            broker.set_link(Link::default().round_trip(round_trip));
            let keys = [("max.request.size", "2000"), ("compression.type", codec)];
            let producer = start(&broker, &keys);
            producer.send(numbered(0)).await.unwrap();
            let output = |partition| {
                let value = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(1_200));
                Output::to("t").partition(partition).value(value)
            };
            (0..300).for_each(|number| drop(enqueue(&producer, output(number % 3))));
            for _ in 0..5 {
                let began = Instant::now();
                producer.send(output(3)).await.unwrap();
                assert!(began.elapsed() <= 4 * round_trip, "{:?}", began.elapsed());
            }
        });
    }
}

#[test]
fn compressed_retries_do_not_keep_a_healthy_partition_waiting() {
    run(async {
        let broker = broker(21);
        broker.set_link(Link::default().round_trip(3 * SECOND / 2));
        let producer = start(&broker, &[("compression.type", "lz4")]);
        producer.send(numbered(0)).await.unwrap();
        for partition in 1..21 {
            let fault = Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce);
            broker.inject(fault.partition("t", partition));
            drop(enqueue(&producer, numbered(0).partition(partition)));
            sleep(SECOND * 7 / 10).await;
        }
        for number in 1..6 {
            let began = Instant::now();
            producer.send(numbered(number)).await.unwrap();
            assert!(began.elapsed() < 5 * SECOND, "{:?}", began.elapsed());
        }
    });
}
