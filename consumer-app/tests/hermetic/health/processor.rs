//! The statuses that come from a processor.

use std::convert::Infallible;
use std::time::Duration;

use consumer_app::ConsumerHandle;
use consumer_app::health::PartitionStatus::{CaughtUp, Consuming, HandlerStuck, HandlersBusy};
use consumer_app::health::{HealthStatus, ProblemKind};
use test_broker::{ApiKey, Fault, TestBroker};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::{SECOND, assert_problem, statuses};
use crate::support::{broker, broker_with, builder, produce_batches, run};

/// Starts a processor that shuts down after 100 s. `duration` maps an offset to the time that its
/// handler takes.
async fn start(broker: &TestBroker, duration: fn(i64) -> Duration) -> ConsumerHandle {
    let builder = builder(broker)
        .group_id("g")
        .set("buffer.memory", "4194304");
    let processor = builder
        .processor(["t"])
        .local()
        .shutdown_on(sleep(SECOND * 100));
    let handle = processor.handle();
    spawn_local(processor.run(move |record| async move {
        sleep(duration(record.offset())).await;
        Ok::<_, Infallible>(())
    }));
    handle.consumer().await.unwrap()
}

#[test]
fn handler_stuck_names_the_offset() {
    run(async {
        let broker = broker_with(&[3, 10]);
        let consumer = start(&broker, |offset| {
            if offset == 7 {
                SECOND * 50
            } else {
                Duration::ZERO
            }
        })
        .await;
        sleep(SECOND * 29).await;
        assert_eq!(statuses(&consumer).await, [CaughtUp, Consuming]);
        sleep(SECOND * 12).await;
        let stuck = &consumer.snapshot().await.unwrap().partitions[1];
        assert_eq!(
            (stuck.status, stuck.oldest_unfinished, stuck.committed),
            (HandlerStuck, Some(7), Some(7))
        );
        let message = assert_problem(
            &consumer,
            HealthStatus::Degraded,
            ProblemKind::PartitionsStalled,
        )
        .await;
        assert!(
            message.starts_with("t-1 is stalled: offset 7 "),
            "{message}"
        );
        sleep(SECOND * 13).await;
        assert_eq!(statuses(&consumer).await, [CaughtUp; 2]);
    });
}

#[test]
fn slow_handlers_are_busy_rather_than_stuck_or_paused() {
    run(async {
        let broker = broker(1);
        produce_batches(&broker, 0, 100, 50_000);
        let consumer = start(&broker, |_| SECOND * 18).await;
        sleep(SECOND * 80).await;
        assert_eq!(consumer.paused().len(), 1);
        assert_eq!(statuses(&consumer).await, [HandlersBusy]);
        // The records have no key, so they all wait for one call.
        assert_problem(
            &consumer,
            HealthStatus::Degraded,
            ProblemKind::PartitionMemoryFull,
        )
        .await;
        sleep(SECOND * 21).await;
        assert_problem(&consumer, HealthStatus::NotReady, ProblemKind::Stopping).await;
    });
}

#[test]
fn a_record_that_prolongs_a_stall_of_another_cause_is_stuck_sooner() {
    run(async {
        let broker = broker_with(&[1]);
        let throttle = Fault::throttle(SECOND * 20);
        broker.inject(throttle.on(ApiKey::Fetch).times(1));
        let processor = builder(&broker).group_id("g").processor(["t"]).local();
        let handle = processor.handle();
        spawn_local(
            processor.run(async |_| std::future::pending::<Result<(), Infallible>>().await),
        );
        let consumer = handle.consumer().await.unwrap();
        for second in 1..40 {
            sleep(SECOND).await;
            let status = statuses(&consumer).await.first().copied();
            if !(30..36).contains(&second) {
                assert_eq!(status == Some(HandlerStuck), second > 30, "{second} s");
            }
        }
    });
}
