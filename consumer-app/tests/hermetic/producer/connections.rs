//! Connections that close, fall silent or are slow. A closed connection does not prove a size
//! limit.

use super::tally::Tally;
use super::*;

/// The request size above which Azure Event Hubs closes the connection.
const REQUEST_LIMIT: usize = 1_046_528;

#[test]
fn a_dead_connection_fails_no_record_that_is_sent_after_its_first_deadline() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("message.timeout.ms", "5000")]);
        producer.send(numbered(-1)).await.unwrap();
        broker.inject(next_write(Fault::silence()));
        let mut receipts = Vec::new();
        for number in 0..350 {
            receipts.push(enqueue(&producer, numbered(number)));
            sleep(SECOND / 10).await;
        }
        let results = join_all(receipts).await;
        let last_failed = results.iter().rposition(Result::is_err);
        assert!(
            last_failed < Some(50),
            "{last_failed:?}, at ten records per second"
        );
        let written = numbers(&broker);
        assert!(
            written.is_sorted_by(|a, b| a < b) && written.ends_with(&Vec::from_iter(50..350)),
            "{written:?}"
        );
    });
}

#[test]
fn three_resets_fail_neither_a_burst_nor_a_large_record() {
    for (count, size) in [(500, 1_000), (1, 150_000)] {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &[]);
            producer.send(numbered(-1)).await.unwrap();
            broker.inject(Fault::close().on(ApiKey::Produce).times(3));
            let outputs = (0..count).map(|number| sized(number, size));
            assert_eq!(
                Tally::of(&producer, outputs).await,
                Tally::new(count as usize, 0)
            );
            assert_eq!(numbers(&broker), Vec::from_iter(-1..count));
        });
    }
}

#[test]
fn closes_with_a_response_between_them_do_not_split_a_batch_that_was_written() {
    run(async {
        let broker = broker_of(2, 1);
        broker.move_leader("t", 0, 1).unwrap();
        let closes = || Fault::close().after_applying().on(ApiKey::Produce).times(3);
        broker.inject(closes());
        let producer = start(&broker, &[]);
        let tally = Tally::of(&producer, (0..4).map(|number| sized(number, 100_000)));
        let requests = async |count| {
            while broker.requests_of(ApiKey::Produce).len() < count {
                sleep(SECOND / 100).await;
            }
        };
        let faults = async {
            requests(3).await;
            broker.inject(next_write(Fault::error(ResponseError::RequestTimedOut)));
            requests(4).await;
            broker.move_leader("t", 0, 2).unwrap();
            broker.inject(closes());
        };
        let (tally, ()) = tokio::join!(tally, faults);
        assert_eq!(tally, Tally::new(4, 0));
        assert_eq!(numbers(&broker), [0, 1, 2, 3]);
    });
}

#[test]
fn two_crashes_do_not_fail_a_producers_first_large_record() {
    run(async {
        let broker = broker(1);
        let silence = broker.inject(Fault::silence().on(ApiKey::Produce));
        let producer = start(&broker, &[]);
        let receipt = enqueue(&producer, sized(0, 150_000));
        for crash in 0..2 {
            sleep(5 * SECOND).await;
            broker.kill_node(1).await.unwrap();
            if crash == 1 {
                broker.remove_fault(silence);
            }
            sleep(5 * SECOND).await;
            broker.restart_node(1).await.unwrap();
        }
        assert_eq!(receipt.await.unwrap().offset, Some(0));
    });
}

/// Sends this many records of 1,000 bytes to each partition of a broker with [`REQUEST_LIMIT`]. All
/// must be written once.
async fn burst_through_the_limit(counts: &[i32], keys: &[(&str, &str)]) {
    let broker = TestBroker::builder()
        .topic("t", counts.len() as i32)
        .max_request_bytes(REQUEST_LIMIT)
        .start_in_memory()
        .unwrap();
    broker.set_link(Link::default().round_trip(SECOND / 10));
    let producer = start(&broker, keys);
    let outputs = (0..).zip(counts).flat_map(|(partition, count)| {
        (0..*count).map(move |number| sized(number, 1_000).partition(partition))
    });
    let total = counts.iter().sum::<i32>() as usize;
    assert_eq!(Tally::of(&producer, outputs).await, Tally::new(total, 0));
    assert_eq!(broker.records("t").unwrap().len(), total);
    assert_eq!(numbers(&broker), Vec::from_iter(0..counts[0]));
}

#[test]
fn a_batch_below_the_brokers_request_limit_does_not_fail_as_too_large() {
    run(async {
        // The short backoff keeps the partitions' retries together. Its jitter differs between the
        // bursts.
        for _ in 0..8 {
            burst_through_the_limit(&[900, 500, 900, 900], &[("retry.backoff.ms", "1")]).await;
        }
    });
}

#[test]
fn the_defaults_work_on_a_broker_that_closes_the_connection_at_a_megabyte() {
    for counts in [&[3_000][..], &[1_000; 18], &[20; 200]] {
        run(burst_through_the_limit(counts, &[]));
    }
}

#[test]
fn a_lookup_does_not_end_an_upload_that_advances() {
    run(async {
        let broker = broker(4);
        broker.set_link(
            Link::default()
                .round_trip(SECOND / 50)
                .bytes_per_second(100_000),
        );
        let producer = start(&broker, &[("allow.auto.create.topics", "false")]);
        producer.send(numbered(-1)).await.unwrap();
        let tally = Tally::of(
            &producer,
            (0..4_000).map(|number| sized(number, 1_000).partition(number % 4)),
        );
        sleep(SECOND).await;
        drop(enqueue(&producer, Output::to("missing")));
        assert_eq!(tally.await, Tally::new(4_000, 0));
    });
}

#[test]
fn a_batch_above_the_brokers_request_limit_is_written_once_in_parts() {
    run(async {
        let builder = TestBroker::builder().topic("t", 1);
        let broker = builder
            .max_request_bytes(300_000)
            .start_in_memory()
            .unwrap();
        let outputs = (0..900).map(|number| sized(number, 1_000));
        let producer = start(&broker, &[]);
        assert_eq!(Tally::of(&producer, outputs).await, Tally::new(900, 0));
        assert_eq!(numbers(&broker), Vec::from_iter(0..900));
    });
}

#[test]
fn a_low_request_limit_costs_one_connection_per_halving_and_not_per_part() {
    run(async {
        let builder = TestBroker::builder().topic("t", 1);
        let broker = builder
            .max_request_bytes(130_000)
            .start_in_memory()
            .unwrap();
        let outputs = (0..900).map(|number| sized(number, 1_000));
        let producer = start(&broker, &[]);
        assert_eq!(Tally::of(&producer, outputs).await, Tally::new(900, 0));
        assert_eq!(numbers(&broker), Vec::from_iter(0..900));
        // The broker closes five at the whole batch, one at a half and one at a quarter. Eight
        // parts would need four more.
        let connections = broker.requests_of(ApiKey::ApiVersions).len();
        assert!(connections <= 9, "{connections}");
    });
}

#[test]
fn the_halves_of_a_batch_that_was_written_before_its_connection_closed_are_no_duplicates() {
    run(async {
        let broker = broker(1);
        broker.inject(Fault::close().after_applying().on(ApiKey::Produce).times(5));
        let producer = start(&broker, &[]);
        let results = join_all((0..4).map(|number| producer.send(sized(number, 100_000)))).await;
        for error in results.into_iter().map(Result::unwrap_err) {
            assert_eq!(
                (error.outcome(), error.is_retriable()),
                (Outcome::Unknown, true)
            );
        }
        producer.send(numbered(4)).await.unwrap();
        assert_eq!(numbers(&broker), [0, 1, 2, 3, 4]);
    });
}
