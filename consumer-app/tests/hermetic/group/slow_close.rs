//! A cooperative member that closes while its rebalance is slow.

use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder};
use futures_util::StreamExt;
use test_broker::{ApiKey, Fault, TestBroker};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::support::{Protocol, automatic, committed, joined, members, read};
use crate::support::{broker, produce, run};

const SECOND: Duration = Duration::from_secs(1);

fn member(broker: &TestBroker) -> ConsumerBuilder {
    automatic(broker, Protocol::Cooperative).set("auto.commit.interval.ms", "3600000")
}

/// Delays of the next rebalance, below and above `request.timeout.ms`.
pub(crate) fn slow_steps() -> impl Iterator<Item = Fault> {
    [
        Fault::delay(SECOND * 15).on(ApiKey::SyncGroup),
        Fault::delay(SECOND * 35).on(ApiKey::SyncGroup),
        Fault::delay(SECOND * 15)
            .on(ApiKey::JoinGroup)
            .after_applying(),
    ]
    .into_iter()
    .map(|fault| fault.times(1))
    .inspect(|fault| println!("{fault:?}"))
}

/// Returns a member with three uncommitted records, whose rebalance has met the fault.
async fn rebalancing(broker: &TestBroker, builder: ConsumerBuilder, fault: Fault) -> Consumer {
    let mut consumer = joined(builder, 1).await;
    produce(broker, 0, 3);
    read(&mut consumer, 3).await;
    broker.inject(fault);
    consumer.enforce_rebalance("test").unwrap();
    consumer.poll(SECOND).await.unwrap();
    consumer
}

#[test]
fn a_close_commits_after_a_slow_rebalance() {
    for is_static in [false, true] {
        for fault in slow_steps() {
            run(async {
                let broker = broker(1);
                let mut builder = member(&broker);
                if is_static {
                    builder = builder.set("group.instance.id", "i");
                }
                let mut consumer = rebalancing(&broker, builder, fault).await;
                consumer.close(SECOND * 60).await.unwrap();
                assert_eq!(committed(&broker, 0), Some(3));
                assert_eq!(members(&broker), usize::from(is_static));
            });
        }
    }
}

#[test]
fn an_unsubscribe_commits_after_a_slow_rebalance() {
    for fault in slow_steps() {
        run(async {
            let broker = broker(1);
            let consumer = rebalancing(&broker, member(&broker), fault).await;
            consumer.unsubscribe().await.unwrap();
            sleep(SECOND * 60).await;
            assert_eq!((committed(&broker, 0), members(&broker)), (Some(3), 0));
        });
    }
}

#[test]
fn a_close_leaves_the_group_within_its_timeout_if_the_rebalance_does_not_end() {
    run(async {
        let broker = broker(1);
        let fault = Fault::silence().on(ApiKey::SyncGroup);
        let mut consumer = rebalancing(&broker, member(&broker), fault).await;
        let began = Instant::now();
        consumer.close(SECOND * 40).await.unwrap_err();
        assert!(began.elapsed() <= SECOND * 40);
        assert_eq!(members(&broker), 0);
    });
}

#[test]
fn a_close_commits_the_item_that_a_stream_finishes_during_a_slow_rebalance() {
    for fault in slow_steps() {
        run(async {
            let broker = broker(1);
            let consumer = joined(member(&broker), 1).await;
            let handle = consumer.handle();
            let mut outer = consumer.into_partition_streams(SECOND * 20);
            let mut stream = outer.next().await.unwrap().unwrap();
            spawn_local(outer.count());
            spawn_local(async move {
                while stream.next().await.is_some() {
                    sleep(SECOND * 12).await;
                }
            });
            produce(&broker, 0, 1);
            broker.inject(fault);
            handle.enforce_rebalance("test").unwrap();
            sleep(SECOND * 2).await;
            handle.close(SECOND * 60).await.unwrap();
            assert_eq!(committed(&broker, 0), Some(1));
        });
    }
}
