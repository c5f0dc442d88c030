//! A broker without a free fetch session slot. Each request then lists every partition, so the
//! consumer should send few requests without delaying any record.

use std::time::Duration;

use consumer_app::Consumer;
use test_broker::{ApiKey, Fault, ResponseError, SessionCacheConfig, TestBroker};

use crate::support::traffic::{fetch_offset_of, fetches};
use crate::support::{
    builder, offsets_of, partitions, poll, produce, produce_each, reader_of, run, settle, tp,
};

const PARTITIONS: i32 = 24;

/// Returns a broker whose fetch session cache has `slots` slots.
fn broker(slots: usize) -> TestBroker {
    let mut cache = SessionCacheConfig::default();
    cache.slots = slots;
    cache.shards = 1;
    TestBroker::builder()
        .topic("t", PARTITIONS)
        .session_cache(cache)
        .start_in_memory()
        .unwrap()
}

/// Returns a consumer that has read one record from each partition but the last, and has had no
/// fetch session for 100 s.
async fn sessionless(broker: &TestBroker, keys: &[(&str, &str)]) -> Consumer {
    let mut builder = builder(broker);
    for (key, value) in keys {
        builder = builder.set(key, value);
    }
    let mut consumer = builder.spawn_local().unwrap();
    consumer.assign(partitions(PARTITIONS)).await.unwrap();
    for partition in 0..PARTITIONS - 1 {
        produce(broker, partition, 1);
    }
    let mut read = 0;
    while read < PARTITIONS - 1 {
        read += poll(&mut consumer).await.len() as i32;
    }
    tokio::time::sleep(Duration::from_secs(100)).await;
    broker.clear_requests();
    consumer
}

/// With ordinary 500 ms long polls, these two minutes would cost 240 requests of 24 partitions
/// each.
#[test]
fn an_application_that_is_busy_for_long_costs_few_requests() {
    run(async {
        let broker = broker(0);
        let mut consumer = sessionless(&broker, &[("max.poll.records", "1")]).await;
        produce_each(&broker, 0..PARTITIONS, 1);
        settle().await;
        broker.clear_requests();
        let mut read = 0;
        for _ in 0..PARTITIONS {
            read += poll(&mut consumer).await.len();
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
        assert_eq!(read, PARTITIONS as usize);
        let requests = fetches(&broker);
        // The limit allows one long poll per 10 s, plus the attempts to create a session, which are
        // a minute apart.
        assert!(
            requests.len() <= 12 + 2 * 2 + 1,
            "{} requests",
            requests.len()
        );
    });
}

#[test]
fn new_records_are_delivered_without_delay() {
    run(async {
        let broker = broker(0);
        let mut consumer = sessionless(&broker, &[]).await;
        for round in 0..20 {
            tokio::time::sleep(Duration::from_millis(1_370)).await;
            let begun = tokio::time::Instant::now();
            let partition = round % (PARTITIONS - 1);
            produce(&broker, partition, 1);
            assert_eq!(offsets_of(&poll(&mut consumer).await, partition).len(), 1);
            assert!(begun.elapsed() <= Duration::from_millis(2));
        }
    });
}

/// A resumed partition does not wait for the pending long poll, even if it has no records at first.
#[test]
fn a_resumed_partition_does_not_wait_for_the_pending_long_poll() {
    run(async {
        let broker = broker(0);
        let mut consumer = sessionless(&broker, &[]).await;
        for round in 0..10 {
            let partition = round % 5;
            tokio::time::sleep(Duration::from_millis(3_700)).await;
            consumer.pause([&tp(partition)]).await.unwrap();
            consumer.seek_to_end(&tp(partition)).await.unwrap();
            consumer.resume([&tp(partition)]).await.unwrap();
            // By now the second fetch connection has found the partition empty.
            tokio::time::sleep(Duration::from_millis(20)).await;
            let begun = tokio::time::Instant::now();
            produce(&broker, partition, 1);
            assert_eq!(offsets_of(&poll(&mut consumer).await, partition).len(), 1);
            assert!(begun.elapsed() <= Duration::from_millis(2), "{round}");
        }
        // Eventually the first connection fetches all partitions again, and the second is idle.
        tokio::time::sleep(Duration::from_secs(60)).await;
        broker.clear_requests();
        tokio::time::sleep(Duration::from_secs(60)).await;
        let requests = fetches(&broker);
        assert!(requests.len() <= 10, "{} requests", requests.len());
        assert!(
            requests
                .iter()
                .all(|(_, fetch)| fetch_offset_of(fetch, &tp(0)).is_some())
        );
    });
}

#[test]
fn the_next_attempt_creates_a_session_once_a_slot_is_free() {
    run(async {
        let broker = broker(1);
        let mut first = reader_of(&broker, PARTITIONS, &[]).await;
        settle().await;
        let mut second = sessionless(&broker, &[]).await;
        first.close(Duration::from_secs(1)).await.unwrap();
        broker.clear_requests();
        // The attempts to create a session are a minute apart by now.
        tokio::time::sleep(Duration::from_secs(61)).await;
        let requests = fetches(&broker);
        let has_session = requests.iter().any(|(_, fetch)| fetch.session_epoch > 0);
        assert!(
            has_session,
            "{} requests, none in a session",
            requests.len()
        );
        assert!(poll(&mut second).await.is_empty());
        second.close(Duration::from_secs(1)).await.unwrap();
    });
}

/// With `fetch.min.bytes` above 1, a few bytes arrive only when the long poll ends, so the consumer
/// must not lengthen it.
#[test]
fn fetch_max_wait_is_kept_when_fetch_min_bytes_is_set() {
    run(async {
        let broker = broker(0);
        let mut consumer = sessionless(&broker, &[("fetch.min.bytes", "100000")]).await;
        let begun = tokio::time::Instant::now();
        produce(&broker, 3, 1);
        assert_eq!(offsets_of(&poll(&mut consumer).await, 3).len(), 1);
        assert!(begun.elapsed() <= Duration::from_millis(502));
    });
}

/// Only the first of three successive failures finds a session to lose, and none does without a
/// slot.
#[test]
fn a_failed_fetch_counts_as_a_lost_session_only_if_there_was_one() {
    let rejection = || Fault::error(ResponseError::InvalidFetchSessionEpoch);
    for (slots, lost) in [(0, 0), (1, 1)] {
        for fault in [Fault::close(), rejection()] {
            run(async {
                let broker = broker(slots);
                let mut consumer = reader_of(&broker, 1, &[]).await;
                produce(&broker, 0, 1);
                assert_eq!(poll(&mut consumer).await.len(), 1);

                broker.inject(fault.on(ApiKey::Fetch).times(3));
                tokio::time::sleep(Duration::from_secs(30)).await;
                produce(&broker, 0, 1);
                assert_eq!(poll(&mut consumer).await.len(), 1);

                assert_eq!(consumer.metrics().await.unwrap().sessions_lost, lost);
            });
        }
    }
}
