//! A consumer commits only what it has consumed. librdkafka 2.16 has the same results on Kafka.

use std::time::Duration;

use consumer_app::{ConsumerBuilder, ConsumerConfig};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::sleep;

use super::support::{automatic, commits_of, each, joined};
use crate::support::log::logged;
use crate::support::{broker_with, builder, produce, read, run, tp};

const SECOND: Duration = Duration::from_secs(1);

fn at_offset_10(broker: &TestBroker) -> ConsumerBuilder {
    broker.set_committed("g", "t", 0, 10).unwrap();
    builder(broker)
        .config(&ConsumerConfig::librdkafka())
        .group_id("g")
}

#[test]
fn the_librdkafka_dialect_commits_no_seek_and_leaves_an_operators_reset() {
    for (consumed, expected) in [(0, &[][..]), (5, &[15])] {
        run(async {
            let broker = broker_with(&[100]);
            let builder = at_offset_10(&broker);
            let mut consumer = builder.set("max.poll.records", "5").spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            read(&mut consumer, consumed).await;
            consumer.seek(&tp(0), 100).await.unwrap();
            assert!(consumer.poll(SECOND * 7).await.unwrap().is_empty());
            broker.set_committed("g", "t", 0, 3).unwrap();
            assert!(consumer.poll(SECOND * 40).await.unwrap().is_empty());
            consumer.close(SECOND).await.unwrap();
            assert_eq!(commits_of(&broker, 0), expected);
        });
    }
}

#[test]
fn a_reader_that_stores_none_of_its_records_sends_no_commit() {
    run(async {
        let broker = broker_with(&[100]);
        let builder = at_offset_10(&broker);
        let mut consumer = builder
            .enable_auto_offset_store(false)
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        read(&mut consumer, 90).await;
        sleep(SECOND * 20).await;
        consumer.close(SECOND).await.unwrap();
        assert_eq!(commits_of(&broker, 0), [0; 0]);
    });
}

#[test]
fn a_close_without_its_commit_returns_an_error() {
    for fault in [
        Fault::silence(),
        Fault::error(ResponseError::CoordinatorLoadInProgress),
        Fault::error(ResponseError::GroupAuthorizationFailed),
    ] {
        each(async |protocol| {
            let broker = broker_with(&[0]);
            let mut consumer = joined(automatic(&broker, protocol), 1).await;
            broker.inject(fault.clone().on(ApiKey::OffsetCommit));
            produce(&broker, 0, 3);
            read(&mut consumer, 3).await;
            let error = consumer.close(SECOND).await.unwrap_err().to_string();
            assert!(error.contains("without its last commit"), "{error}");
            assert!(error.contains("t-0"), "{error}");
            let again = consumer.handle().close(SECOND).await.unwrap_err();
            assert_eq!(again.to_string(), error);
        });
    }
}

#[test]
fn a_close_after_a_removal_from_the_group_returns_an_error() {
    each(async |protocol| {
        let broker = broker_with(&[0]);
        let builder = automatic(&broker, protocol).set("max.poll.interval.ms", "60000");
        let mut consumer = joined(builder, 1).await;
        produce(&broker, 0, 3);
        read(&mut consumer, 3).await;
        sleep(SECOND * 70).await;
        let closed = consumer.close(SECOND).await;
        let committed = broker.committed("g", "t", 0);
        assert_ne!(committed.map(|commit| commit.offset), Some(3));
        closed.unwrap_err();
    });
}

#[test]
fn a_commit_that_an_earlier_rebalance_has_lost_does_not_fail_the_close() {
    each(async |protocol| {
        let broker = broker_with(&[0]);
        let builder = automatic(&broker, protocol).set("max.poll.interval.ms", "60000");
        let mut consumer = joined(builder, 1).await;
        produce(&broker, 0, 3);
        read(&mut consumer, 3).await;
        sleep(SECOND * 70).await;
        // The partition's next owner has processed the records again.
        broker.set_committed("g", "t", 0, 3).unwrap();
        for _ in 0..30 {
            assert!(consumer.poll(SECOND).await.unwrap().is_empty());
        }
        consumer.close(SECOND).await.unwrap();
    });
}

#[test]
fn the_records_of_a_deleted_topic_do_not_fail_the_close() {
    each(async |protocol| {
        let broker = broker_with(&[0]);
        let builder = automatic(&broker, protocol).set("allow.auto.create.topics", "false");
        let mut consumer = joined(builder, 1).await;
        produce(&broker, 0, 3);
        read(&mut consumer, 3).await;
        broker.delete_topic("t").unwrap();
        // The consumer learns of the deletion.
        sleep(SECOND * 10).await;
        consumer.close(SECOND * 30).await.unwrap();
    });
}

#[test]
fn a_dropped_consumer_logs_that_it_has_lost_its_commit() {
    for is_lost in [false, true] {
        let (log, ()) = logged(|| {
            each(async |protocol| {
                let broker = broker_with(&[0]);
                let mut consumer = joined(automatic(&broker, protocol), 1).await;
                if is_lost {
                    broker.inject(Fault::silence().on(ApiKey::OffsetCommit));
                }
                produce(&broker, 0, 3);
                read(&mut consumer, 3).await;
                consumer.poll(Duration::ZERO).await.unwrap();
                drop(consumer);
                sleep(SECOND * 60).await;
            });
        });
        assert_eq!(
            log.matches("without its last commit").count(),
            3 * usize::from(is_lost),
            "{log}"
        );
    }
}
