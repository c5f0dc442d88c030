//! Ten thousand seeks in both directions leak no resources, and each costs only a few actor
//! messages.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::Consumer;
use test_broker::TestBroker;

use crate::support::{broker_of, fill_each, partitions, poll, reader_of, run, settle, tp};

/// The number of records in each partition.
const RECORDS: i64 = 400;

/// The resources that an idle consumer holds, in the client and at the brokers.
#[derive(Debug, PartialEq, Eq)]
struct Held {
    memory_used: u64,
    unasked_partitions: usize,
    fetch_connections: u64,
    sessions_lost: u64,
    connections_open: u64,
    fetch_sessions: usize,
    cached_partitions: usize,
    sessions_evicted: u64,
}

/// Seeks to the end, waits until all partitions are back in their fetch sessions, and returns the
/// resources in use.
async fn at_rest(consumer: &mut Consumer, broker: &TestBroker) -> Held {
    for partition in &consumer.assignment() {
        consumer.seek(partition, RECORDS).await.unwrap();
    }
    for _ in 0..3 {
        assert!(poll(consumer).await.is_empty());
    }
    let (own, theirs) = (consumer.metrics().await.unwrap(), broker.counters());
    Held {
        memory_used: own.memory_used,
        unasked_partitions: own.unasked_partitions,
        fetch_connections: own.fetch_connections,
        sessions_lost: own.sessions_lost,
        connections_open: theirs.connections_open,
        fetch_sessions: theirs.fetch_sessions,
        cached_partitions: theirs.cached_partitions,
        sessions_evicted: theirs.sessions_evicted,
    }
}

sweep!(many_seeks_inside_and_outside_the_buffer_leak_nothing);
fn many_seeks_inside_and_outside_the_buffer_leak_nothing(sweep: &Sweep) {
    let seeks: u64 = sweep.size(1_000, 10_000);
    run(async {
        let broker = broker_of(2, 4);
        fill_each(&broker, 0..4, RECORDS as usize, 1000);
        let settings = [
            ("max.poll.records", "5"),
            ("max.partition.fetch.bytes", "20000"),
        ];
        let mut consumer = reader_of(&broker, 4, &settings).await;
        let mut random = fastrand::Rng::with_seed(10_000);
        let mut seek = async |consumer: &mut Consumer| {
            let partition = tp(random.i32(0..4));
            let position = consumer.position(&partition).unwrap();
            // One fetch returns 20 records, and the consumer prefetches twice that many.
            let to = match random.u8(0..3) {
                0 => (position + random.i64(0..20)).min(RECORDS),
                1 => (position - random.i64(0..20)).max(0),
                _ => random.i64(0..=RECORDS),
            };
            consumer.seek(&partition, to).await.unwrap();
            match random.u8(0..4) {
                // The next seek happens while this one's Fetch is in flight.
                0 => {}
                // The next seek happens after this one's Fetch has completed.
                1 => settle().await,
                // The next seek happens after part of the fetched records has been delivered.
                _ => {
                    let polled = poll(consumer).await;
                    let own = polled.iter().find(|r| *r.topic_partition() == partition);
                    assert!(own.is_none_or(|first| first.offset() == to), "to {to}");
                }
            }
        };
        // The warm-up opens every fetch connection, and lets the consumer learn the batch size.
        poll(&mut consumer).await;
        for _ in 0..100 {
            seek(&mut consumer).await;
        }
        let before = at_rest(&mut consumer, &broker).await;
        let counts = consumer.metrics().await.unwrap();
        for _ in 0..seeks {
            seek(&mut consumer).await;
        }
        let after = consumer.metrics().await.unwrap();
        let (messages, requests) = (
            after.messages - counts.messages,
            after.fetch_requests - counts.fetch_requests,
        );
        println!("seeks: {messages} messages and {requests} requests for {seeks}");
        assert_eq!(at_rest(&mut consumer, &broker).await, before);
        // A seek costs one message, its response five, and the poll that takes the records one.
        assert!(messages <= 7 * seeks, "{messages} messages");
        assert!(requests <= seeks, "{requests} requests");

        consumer.assign(partitions(0)).await.unwrap();
        // The next poll drops the records that the reader still holds.
        let _ = consumer.poll(Duration::ZERO).await;
        settle().await;
        assert_eq!(consumer.metrics().await.unwrap().memory_used, 0);
    });
}
