//! Under KIP-848, the offset of a quiet partition outlasts the retention in every way of committing.

use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, OffsetAndMetadata};
use futures_util::StreamExt;
use test_broker::TestBroker;
use tokio::time::{Instant, sleep, timeout};

use super::support::{Protocol, automatic, commits_of, committed, manual};
use crate::support::{poll, produce, run, tp};

const SECOND: Duration = Duration::from_secs(1);
const RETENTION: Duration = Duration::from_secs(60);

fn with_ten_records() -> TestBroker {
    let builder = TestBroker::builder().offsets_retention(RETENTION);
    let broker = builder.topic("t", 1).start_in_memory().unwrap();
    produce(&broker, 0, 10);
    broker
}

async fn subscribed(builder: ConsumerBuilder, stores_manually: bool) -> Consumer {
    let builder = builder.enable_auto_offset_store(!stores_manually);
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// The first run outlasts the retention. The later ones get no record, and the last is shorter than the commit interval.
async fn assert_renewed(broker: &TestBroker, consume_for: impl AsyncFn(Duration)) {
    for seconds in [100, 20, 3] {
        consume_for(SECOND * seconds).await;
        sleep(SECOND * 57).await;
        assert_eq!(committed(broker, 0), Some(10), "after a run of {seconds} s");
    }
}

#[test]
fn a_poll_loop_renews_the_offset_of_a_quiet_partition() {
    for (commits_manually, stores_manually) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        run(async {
            let broker = with_ten_records();
            assert_renewed(&broker, async |time| {
                let member = if commits_manually { manual } else { automatic };
                let builder = member(&broker, Protocol::Consumer);
                let mut consumer = subscribed(builder, stores_manually).await;
                let end = Instant::now() + time;
                while Instant::now() < end {
                    let records = consumer.poll(SECOND).await.unwrap();
                    for record in records.iter().filter(|_| stores_manually) {
                        consumer.store_offset(&record).unwrap();
                    }
                    if commits_manually {
                        consumer.commit().await.unwrap();
                    }
                }
                consumer.close(SECOND * 5).await.unwrap();
            })
            .await;
        });
    }
}

#[test]
fn partition_streams_renew_the_offset_of_a_quiet_partition() {
    for stores_manually in [false, true] {
        run(async {
            let broker = with_ten_records();
            assert_renewed(&broker, async |time| {
                let builder = automatic(&broker, Protocol::Consumer);
                let consumer = subscribed(builder, stores_manually).await;
                let handle = consumer.handle();
                let mut partitions = consumer.into_partition_streams(SECOND * 5);
                let driver = tokio::task::spawn_local(async move {
                    while let Some(Ok(mut partition)) = partitions.next().await {
                        tokio::task::spawn_local(async move {
                            while partition.next().await.is_some() {
                                if stores_manually {
                                    partition.store_next_offset(10).unwrap();
                                }
                            }
                        });
                    }
                });
                sleep(time).await;
                handle.close(SECOND * 10).await.unwrap();
                timeout(SECOND, driver).await.unwrap().unwrap();
            })
            .await;
        });
    }
}

#[test]
fn a_renewal_keeps_the_commit_metadata() {
    run(async {
        let broker = with_ten_records();
        for is_first in [true, false] {
            let mut consumer = subscribed(automatic(&broker, Protocol::Consumer), true).await;
            if is_first {
                poll(&mut consumer).await;
                let mut next = OffsetAndMetadata::from(10);
                next.metadata = "checkpoint 7".to_owned();
                consumer.commit_offsets([(tp(0), next)]).await.unwrap();
            }
            consumer.poll(RETENTION * 2).await.unwrap();
            consumer.close(SECOND * 5).await.unwrap();
            let stored = broker.committed("g", "t", 0).unwrap();
            assert_eq!((stored.offset, &*stored.metadata), (10, "checkpoint 7"));
        }
    });
}

/// The application may commit in transactions of its own, which a renewal would undo.
#[test]
fn an_inherited_offset_is_not_renewed_once_records_have_been_delivered() {
    run(async {
        let broker = with_ten_records();
        let mut first = subscribed(automatic(&broker, Protocol::Consumer), false).await;
        poll(&mut first).await;
        first.close(SECOND * 5).await.unwrap();
        produce(&broker, 0, 10);
        let mut second = subscribed(automatic(&broker, Protocol::Consumer), true).await;
        poll(&mut second).await;
        broker.clear_requests();
        second.poll(RETENTION).await.unwrap();
        assert_eq!(commits_of(&broker, 0), [0_i64; 0]);
    });
}

#[test]
fn an_offset_of_a_deleted_topic_is_not_renewed_in_its_successor() {
    run(async {
        let broker = with_ten_records();
        let mut consumer = subscribed(automatic(&broker, Protocol::Consumer), true).await;
        poll(&mut consumer).await;
        consumer.store_next_offset(&tp(0), 10).unwrap();
        consumer.poll(SECOND * 12).await.unwrap();
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 20);
        for _ in 0..60 {
            drop(consumer.poll(SECOND).await);
        }
        consumer.close(SECOND * 5).await.unwrap();
        assert_eq!(committed(&broker, 0), None);
    });
}
