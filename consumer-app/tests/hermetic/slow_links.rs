//! Links on which a full response would take longer than `request.timeout.ms`.

use std::time::Duration;

use consumer_app::testing::{ApiKey, Link, TestBroker, share_builder};
use tokio::time::Instant;

use crate::support::{broker, consumer, fill_each, reader_of, run};

const SECOND: Duration = Duration::from_secs(1);

fn distant(partitions: i32, rate: u64) -> TestBroker {
    let broker = broker(partitions);
    broker.set_link(
        Link::default()
            .round_trip(SECOND / 10)
            .bytes_per_second(rate),
    );
    broker
}

#[test]
fn a_request_takes_the_round_trip_of_its_nodes_current_link() {
    run(async {
        let broker = distant(1, 0);
        let consumer = consumer(&broker);
        consumer.list_topics().await.unwrap();
        consumer.list_topics().await.unwrap();
        broker
            .set_node_link(1, Link::default().round_trip(SECOND * 3))
            .unwrap();
        let began = Instant::now();
        consumer.list_topics().await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 3);
        assert!(broker.set_node_link(2, Link::default()).is_err());
    });
}

#[test]
fn a_backlog_arrives_steadily_at_most_of_the_links_rate() {
    run(async {
        let (broker, began) = (distant(10, 100_000), Instant::now());
        fill_each(&broker, 0..10, 20, 30_000);
        let mut consumer = reader_of(&broker, 10, &[]).await;
        let mut count = consumer.poll(SECOND * 45).await.unwrap().len();
        while count < 200 {
            let records = consumer.poll(SECOND * 6).await.unwrap();
            assert!(!records.is_empty(), "a gap after {count} records");
            count += records.len();
        }
        assert!(
            (60..75).contains(&began.elapsed().as_secs()),
            "{:?}",
            began.elapsed()
        );
    });
}

#[test]
fn a_share_groups_responses_arrive_within_their_locks() {
    run(async {
        let broker = distant(5, 100_000);
        fill_each(&broker, 0..5, 30, 30_000);
        let mut consumer = share_builder(&broker, "g").spawn_share_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let (mut count, began) = (0, Instant::now());
        while count < 150 && began.elapsed() < SECOND * 56 {
            count += consumer.poll(SECOND).await.unwrap().len();
        }
        assert_eq!(count, 150);
    });
}

#[test]
fn the_health_explains_a_batch_that_takes_longer_than_the_request_timeout() {
    run(async {
        let broker = distant(1, 5000);
        fill_each(&broker, 0..1, 1, 200_000);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        assert!(consumer.poll(SECOND * 35).await.unwrap().is_empty());
        let health = consumer.health().await.to_string();
        assert!(health.contains("is arriving slowly"), "{health}");
        assert_eq!(broker.requests_of(ApiKey::Fetch).len(), 1);
        assert_eq!(consumer.poll(SECOND * 10).await.unwrap().len(), 1);
        assert_eq!(consumer.health().await.to_string(), "healthy");
    });
}

#[test]
fn a_metadata_response_may_take_longer_than_the_request_timeout() {
    run(async {
        let broker = distant(200, 1000);
        let consumer = crate::support::configured(&broker, &[("request.timeout.ms", "2000")]);
        assert_eq!(consumer.partitions_for("t").await.unwrap().len(), 200);
    });
}

#[test]
fn a_slowdown_stops_the_records_no_longer_than_the_request_timeout() {
    run(async {
        let broker = distant(1, 30_000_000);
        fill_each(&broker, 0..1, 300, 100_000);
        let (mut consumer, mut next) = (reader_of(&broker, 1, &[]).await, 0);
        while next < 300 {
            let records = consumer.poll(SECOND * 30).await.unwrap();
            assert!(!records.is_empty(), "a gap after {next} records");
            for record in &records {
                assert_eq!(record.offset(), next);
                next += 1;
            }
            if next >= 100 {
                let link = Link::default().round_trip(SECOND / 10);
                broker.set_link(link.bytes_per_second(100_000));
            }
        }
    });
}

#[test]
fn batches_that_no_request_can_make_smaller_are_awaited() {
    run(async {
        let broker = distant(1, 15_000);
        fill_each(&broker, 0..1, 3, 900_000);
        let settings = [("max.partition.fetch.bytes", "100000")];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        for _ in 0..3 {
            assert_eq!(consumer.poll(SECOND * 64).await.unwrap().len(), 1);
        }
    });
}
