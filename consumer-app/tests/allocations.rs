//! Counts allocations. Polling and reading records allocates equally often for any number of
//! records, and the memory left allocated does not grow with the number of seeks. This is a
//! separate test target because it replaces the allocator.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use allocation_counter::measure;
use consumer_app::share::AcknowledgeType;
use consumer_app::{Consumer, RebalanceListener, Records, TopicPartition, testing};
use futures_util::FutureExt;
use record_batch::Compression;
use test_broker::{ApiKey, ProducerRecord};

mod allocations {
    mod commits;
    mod dead_letters;
    mod joins;
    mod pipeline;
    mod producer;
    mod producer_heap;
    mod recv;
    mod seeks;
}

/// Polls once, expecting the reader to hold fetched records already.
fn poll_ready(consumer: &mut Consumer) -> Records {
    let mut context = Context::from_waker(Waker::noop());
    match pin!(consumer.poll(Duration::from_secs(1))).poll(&mut context) {
        Poll::Ready(records) => records.unwrap(),
        Poll::Pending => panic!("the lease is empty"),
    }
}

/// Reads every field of every record, and returns the number of bytes read.
fn read(records: &Records) -> usize {
    let mut read = 0;
    for record in records {
        assert!(record.offset() >= 0 && record.timestamp() > 0 && record.topic() == "t");
        let headers = record.headers();
        read += record.key().unwrap().len() + record.value().unwrap().len();
        read += headers
            .iter()
            .filter_map(|header| header.value())
            .map(<[u8]>::len)
            .sum::<usize>();
    }
    read
}

/// A listener that does nothing.
struct NoopListener;

impl RebalanceListener for NoopListener {}

/// Counts the allocations of polling and reading `max_poll_records` prefetched records. With a
/// `protocol`, the consumer is a group member with auto-commit and a listener. Without one, it uses
/// manual assignment.
async fn allocations(codec: Compression, max_poll_records: usize, protocol: Option<&str>) -> u64 {
    let broker = testing::broker("t", 1);
    let records = (0..21_000).map(|n| {
        ProducerRecord::new(format!("value {n}"))
            .key("key")
            .header("trace", "12345678")
            .timestamp(1_700_000_000_000 + n)
    });
    broker.produce_compressed("t", 0, codec, records).unwrap();
    let builder = testing::builder(&broker).set("max.poll.records", &max_poll_records.to_string());
    let mut consumer = match protocol {
        None => builder,
        Some(protocol) => builder
            .group_id("g")
            .set("group.protocol", protocol)
            .rebalance_listener(NoopListener),
    }
    .spawn_local()
    .unwrap();
    match protocol {
        None => consumer.assign([TopicPartition::new("t", 0)]).await,
        Some(_) => consumer.subscribe(["t"]).await,
    }
    .unwrap();
    let first = consumer.poll(Duration::from_secs(5)).await.unwrap();
    assert_eq!(first.len(), max_poll_records);
    // Once the next Fetch is in flight, the actors are idle and allocate nothing.
    let fetched = |requests: &[test_broker::RequestRecord]| {
        requests
            .iter()
            .filter(|request| request.api_key == ApiKey::Fetch)
            .count()
            >= 2
    };
    broker.wait_for_requests(fetched).await;
    let mut sum = 0;
    let counted = measure(|| {
        let records = poll_ready(&mut consumer);
        assert_eq!(records.len(), max_poll_records);
        sum = read(&records);
    });
    assert!(sum > max_poll_records * 15);
    counted.count_total
}

#[test]
fn allocations_of_a_poll_do_not_grow_with_its_records() {
    let none = Compression::None;
    for (codec, protocol) in [
        (none, None),
        (Compression::Lz4, None),
        (Compression::Zstd, None),
        (none, Some("classic")),
        (none, Some("consumer")),
    ] {
        let counts: Vec<u64> = [1, 10, 1000, 10_000]
            .into_iter()
            .map(|records| testing::run(allocations(codec, records, protocol)))
            .collect();
        assert!(
            counts.iter().all(|&count| count == counts[0]),
            "{codec}, {protocol:?}: {counts:?}"
        );
        assert!(counts[0] <= 8, "{codec}, {protocol:?}: {counts:?}");
    }
}

/// This also rules out a lock or a message per batch: only a pooled buffer causes those during
/// decoding, and sealing such a buffer allocates.
#[test]
fn single_record_batches_cause_no_allocation_per_batch() {
    for codec in (0..5).filter_map(Compression::from_id) {
        let count = |records: usize| {
            testing::run(async {
                let broker = testing::broker("t", 1);
                for _ in 0..3 * records {
                    let record = ProducerRecord::new("value").key("key").timestamp(1);
                    broker.produce_compressed("t", 0, codec, [record]).unwrap();
                }
                let mut consumer = testing::builder(&broker)
                    .set("max.poll.records", &records.to_string())
                    .spawn_local()
                    .unwrap();
                consumer
                    .assign([TopicPartition::new("t", 0)])
                    .await
                    .unwrap();
                consumer.poll(Duration::from_secs(5)).await.unwrap();
                measure(|| assert_eq!(read(&poll_ready(&mut consumer)), 8 * records)).count_total
            })
        };
        assert_eq!(count(500), count(1), "{codec}");
    }
}

/// Each message to the actor allocates, so this also counts messages.
#[test]
fn a_share_consumer_allocates_nothing_per_record_or_acknowledgement() {
    for codec in [Compression::None, Compression::Lz4] {
        let count = |records: usize| {
            testing::run(async {
                let broker = testing::broker("t", 1);
                for _ in 0..records {
                    broker.produce_compressed("t", 0, codec, ["value"]).unwrap();
                }
                let builder = testing::share_builder(&broker, "g")
                    .set("share.acknowledgement.mode", "explicit");
                let mut consumer = builder.spawn_share_local().unwrap();
                consumer.subscribe(["t"]).await.unwrap();
                // The records of a cancelled poll wait for the next one.
                {
                    let poll = pin!(consumer.poll(Duration::from_secs(5)));
                    assert!(poll.now_or_never().is_none());
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
                let counted = measure(|| {
                    let polled = consumer
                        .poll(Duration::ZERO)
                        .now_or_never()
                        .unwrap()
                        .unwrap();
                    assert_eq!(polled.len(), records);
                    for record in &polled {
                        consumer
                            .acknowledge(&record, AcknowledgeType::Accept)
                            .unwrap();
                    }
                    consumer.commit_async();
                });
                counted.count_total
            })
        };
        assert_eq!(count(500), count(1), "{codec}");
    }
}
