//! A consumer commits only what it has consumed. librdkafka 2.16 has the same results on Kafka.

use std::time::Duration;

use consumer_app::{ConsumerBuilder, ConsumerConfig};
use test_broker::{ApiKey, Fault, TestBroker};
use tokio::time::sleep;

use super::support::{automatic, commits_of, each, joined};
use crate::support::log::logged;
use crate::support::{broker_with, builder, read, run, tp};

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
fn a_close_logs_that_it_has_lost_its_commit() {
    for is_lost in [false, true] {
        let (log, ()) = logged(|| {
            each(async |protocol| {
                let broker = broker_with(&[0]);
                let mut consumer = joined(automatic(&broker, protocol), 1).await;
                if is_lost {
                    broker.inject(Fault::silence().on(ApiKey::OffsetCommit));
                }
                crate::support::produce(&broker, 0, 3);
                read(&mut consumer, 3).await;
                consumer.close(SECOND).await.unwrap();
                sleep(SECOND).await;
            });
        });
        assert_eq!(
            log.matches("without its last commit").count(),
            3 * usize::from(is_lost),
            "{log}"
        );
    }
}
