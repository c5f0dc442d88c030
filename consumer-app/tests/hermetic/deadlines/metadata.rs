//! Metadata, ListOffsets and OffsetForLeaderEpoch requests that are slow or fail.

use std::time::Duration;

use consumer_app::{Consumer, Error, ErrorCode};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::{Instant, sleep};

use crate::group::support::{each, manual};
use crate::support::log::logged;
use crate::support::{
    broker, broker_of, broker_with, builder, consumer, partitions, produce, read, reader_of, run,
    tp,
};

const API_TIMEOUT: Duration = Duration::from_secs(60);

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn frequent_refreshes_do_not_abort_a_slow_offset_lookup() {
    for nodes in [1, 2] {
        run(async {
            let broker = broker_of(nodes, 2);
            produce(&broker, 0, 1);
            broker.remove_leader("t", 1).unwrap();
            let mut consumer = consumer(&broker);
            consumer.end_offsets([&tp(0)]).await.unwrap();
            let slow = broker.inject(Fault::delay(seconds(5)).on(ApiKey::ListOffsets));
            consumer.assign(partitions(2)).await.unwrap();
            assert_eq!(consumer.poll(seconds(6)).await.unwrap().len(), 1);
            assert_eq!(broker.fault_hits(slow), 1);
        });
    }
}

#[test]
fn slow_metadata_requests_are_not_sent_twice() {
    // With several brokers, the first request fails over because the latency is not known yet.
    for (nodes, requests) in [(1, 5), (3, 6)] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker_of(nodes, 1);
                let slow = broker.inject(Fault::delay(seconds(3)).on(ApiKey::Metadata));
                let consumer = consumer(&broker);
                for _ in 0..5 {
                    consumer.list_topics().await.unwrap();
                }
                assert_eq!(broker.fault_hits(slow), requests);
            });
        });
        assert!(!log.contains("request.timeout.ms"), "{log}");
    }
}

#[test]
fn a_call_during_an_outage_gets_its_own_timeout() {
    async fn times_out<T>(call: impl Future<Output = consumer_app::Result<T>>) {
        let start = Instant::now();
        let error = call.await.err().unwrap();
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
        assert_eq!(start.elapsed().as_secs(), API_TIMEOUT.as_secs());
    }
    run(async {
        let broker = broker(1);
        broker.kill_node(1).await.unwrap();
        let consumer = consumer(&broker);
        let calls_after = async |delay| {
            sleep(seconds(delay)).await;
            let partition = tp(0);
            tokio::join!(
                times_out(consumer.partitions_for("t")),
                times_out(consumer.list_topics()),
                times_out(consumer.end_offsets([&partition])),
                times_out(consumer.offsets_for_times([(tp(0), 1)])),
            );
        };
        tokio::join!(calls_after(0), calls_after(55));
    });
}

#[test]
fn a_lookup_names_only_the_partitions_that_have_the_error() {
    run(async {
        let broker = broker(2);
        let consumer = consumer(&broker);
        let fail = |error, partition| {
            Fault::error(error)
                .on(ApiKey::ListOffsets)
                .partition("t", partition)
        };
        let failure = async |wanted: [i32; 2]| match consumer.end_offsets(&wanted.map(tp)).await {
            Err(Error::OffsetsUnknown { partitions, error }) => (partitions, error),
            other => panic!("{other:?}"),
        };
        broker.inject(fail(ResponseError::OffsetNotAvailable, 0));
        let unknown = (vec![tp(7)], ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!(failure([0, 7]).await, unknown);

        // A partition that has recovered does not shorten the timeout of another.
        broker.inject(fail(ResponseError::UnknownTopicOrPartition, 1).times(1));
        let start = Instant::now();
        let unavailable = (vec![tp(0)], ErrorCode::OFFSET_NOT_AVAILABLE);
        assert_eq!(failure([0, 1]).await, unavailable);
        assert!(start.elapsed() >= API_TIMEOUT);

        broker.inject(fail(ResponseError::KafkaStorageError, 1));
        assert_eq!(failure([0, 1]).await, unavailable);
    });
}

/// Below version 4, naming a topic in a Metadata request may create it.
#[test]
fn old_metadata_versions_work_without_topic_creation() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 1)
            .auto_create_topics(true)
            .api_versions(ApiKey::Metadata, 0..=1)
            .start_in_memory()
            .unwrap();
        produce(&broker, 0, 1);
        assert_eq!(consumer(&broker).list_topics().await.unwrap().len(), 1);
        let builder = builder(&broker).set("allow.auto.create.topics", "false");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [0]);
        let error = consumer.partitions_for("absent").await.unwrap_err();
        assert!(matches!(error, Error::UnknownTopic { .. }), "{error}");
        assert!(broker.topic_id("absent").is_err());
    });
}

async fn reports_then_recovers(broker: &TestBroker, consumer: &mut Consumer, cause: &str) {
    let polled = consumer.poll(API_TIMEOUT + Duration::from_millis(5)).await;
    let error = polled.expect_err(cause).to_string();
    assert!(error.contains(cause), "{cause}: {error}");
    broker.clear_faults();
    produce(broker, 0, 1);
    read(consumer, 1).await;
}

#[test]
fn poll_returns_the_cause_of_a_lasting_failure() {
    for api in [
        ApiKey::Metadata,
        ApiKey::ListOffsets,
        ApiKey::OffsetForLeaderEpoch,
    ] {
        let error = |error| Fault::error(error).topic("t");
        for (fault, cause) in [
            (
                error(ResponseError::LeaderNotAvailable),
                "LEADER_NOT_AVAILABLE",
            ),
            (error(ResponseError::Unknown(999)), "999"),
            (
                Fault::error(ResponseError::RebootstrapRequired),
                "REBOOTSTRAP_REQUIRED",
            ),
            (Fault::close(), "closed"),
            (Fault::silence(), "within"),
        ] {
            println!("{api:?}: {cause}");
            run(async {
                let broker = broker_with(&[1]);
                broker.inject(fault.on(api));
                let mut consumer = reader_of(&broker, 1, &[]).await;
                if api == ApiKey::OffsetForLeaderEpoch {
                    consumer.seek_with_epoch(&tp(0), 1, 0).await.unwrap();
                }
                reports_then_recovers(&broker, &mut consumer, cause).await;
                assert!(broker.requests().len() < 400);
            });
        }
    }
}

#[test]
fn poll_returns_a_lasting_metadata_error_of_a_subscribed_topic() {
    each(|protocol| async move {
        for (error, cause) in [
            (ResponseError::LeaderNotAvailable, "LEADER_NOT_AVAILABLE"),
            (ResponseError::UnknownServerError, "UNKNOWN_SERVER_ERROR"),
        ] {
            let broker = broker(1);
            broker.inject(Fault::error(error).on(ApiKey::Metadata).topic("t"));
            let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            reports_then_recovers(&broker, &mut consumer, cause).await;
        }
    });
}
