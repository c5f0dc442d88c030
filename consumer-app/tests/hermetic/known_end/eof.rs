//! The end-of-partition signal (`enable.partition.eof`).

use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, PartitionEof};
use futures_util::StreamExt;
use test_broker::{ApiKey, BatchBuilder, Fault, TestBroker};
use tokio::time::{Instant, sleep, timeout};

use self::Event::{Eof, Record};
use crate::support::{broker, broker_with, builder, offsets, poll, produce, reader_of, run, tp};

const WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq, Eq)]
enum Event {
    Record(i64),
    Eof(i64),
}

async fn assigned(builder: ConsumerBuilder) -> Consumer {
    let consumer = builder
        .set("enable.partition.eof", "true")
        .spawn_local()
        .unwrap();
    consumer.assign([tp(0)]).await.unwrap();
    consumer
}

fn ends(eofs: &[PartitionEof]) -> Vec<i64> {
    assert!(eofs.iter().all(|eof| eof.partition == tp(0)), "{eofs:?}");
    eofs.iter().map(|eof| eof.offset).collect()
}

/// Everything that polls return within [`WINDOW`].
async fn events(consumer: &mut Consumer) -> Vec<Event> {
    let deadline = Instant::now() + WINDOW;
    let mut events = Vec::new();
    while Instant::now() < deadline {
        let records = poll(consumer).await;
        events.extend(offsets(&records).into_iter().map(Record));
        events.extend(ends(records.partition_eofs()).into_iter().map(Eof));
        assert!(events.len() < 100, "{events:?}");
    }
    events
}

#[test]
fn each_arrival_at_the_end_is_reported_once_after_its_records() {
    run(async {
        let broker = broker(1);
        let mut consumer = assigned(builder(&broker).set("max.poll.records", "1")).await;
        assert_eq!(events(&mut consumer).await, [Eof(0)]);
        produce(&broker, 0, 2);
        assert_eq!(events(&mut consumer).await, [Record(0), Record(1), Eof(2)]);
        consumer.seek(&tp(0), 1).await.unwrap();
        assert_eq!(events(&mut consumer).await, [Record(1), Eof(2)]);
        consumer.seek_to_end(&tp(0)).await.unwrap();
        assert_eq!(events(&mut consumer).await, [Eof(2)]);
        consumer.pause([&tp(0)]).await.unwrap();
        consumer.resume([&tp(0)]).await.unwrap();
        broker.bump_leader_epoch("t", 0).unwrap();
        assert_eq!(events(&mut consumer).await, []);
    });
}

#[test]
fn by_default_the_end_can_be_queried_but_is_not_reported() {
    run(async {
        let broker = broker_with(&[1]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        assert_eq!(consumer.is_at_end(&tp(0)), None);
        sleep(WINDOW).await;
        assert_eq!(consumer.is_at_end(&tp(0)), Some(false));
        assert_eq!(events(&mut consumer).await, [Record(0)]);
        assert_eq!(consumer.is_at_end(&tp(0)), Some(true));
    });
}

#[test]
fn a_pending_signal_waits_for_resume_and_is_dropped_by_a_seek_or_unassignment() {
    run(async {
        let broker = broker_with(&[1, 0]);
        let mut consumer = assigned(builder(&broker)).await;
        let reach_end = async |consumer: &Consumer| {
            consumer.seek(&tp(0), 1).await.unwrap();
            sleep(WINDOW).await;
        };
        reach_end(&consumer).await;
        consumer.pause([&tp(0)]).await.unwrap();
        assert_eq!(events(&mut consumer).await, []);
        consumer.resume([&tp(0)]).await.unwrap();
        assert_eq!(events(&mut consumer).await, [Eof(1)]);

        reach_end(&consumer).await;
        consumer.seek(&tp(0), 0).await.unwrap();
        assert_eq!(events(&mut consumer).await, [Record(0), Eof(1)]);

        reach_end(&consumer).await;
        consumer.assign([tp(1)]).await.unwrap();
        consumer.pause([&tp(1)]).await.unwrap();
        assert_eq!(events(&mut consumer).await, []);
    });
}

#[test]
fn read_committed_ends_only_after_an_open_transaction_and_its_marker() {
    run(async {
        let broker = broker_with(&[1]);
        let open = BatchBuilder::new().producer(7, 0, 0).transactional();
        broker
            .append_raw("t", 0, &open.base_offset(1).record("v").build())
            .unwrap();
        let mut committed = assigned(builder(&broker)).await;
        let mut all = assigned(builder(&broker).set("isolation.level", "read_uncommitted")).await;
        assert_eq!(events(&mut committed).await, [Record(0)]);
        assert_eq!(events(&mut all).await, [Record(0), Record(1), Eof(2)]);
        let abort = BatchBuilder::end_transaction(7, 0, false).base_offset(2);
        broker.append_raw("t", 0, &abort.build()).unwrap();
        assert_eq!(events(&mut committed).await, [Eof(3)]);
        assert_eq!(events(&mut all).await, [Eof(3)]);
    });
}

#[test]
fn the_end_follows_compacted_offsets() {
    run(async {
        let broker = broker(1);
        let thinned = BatchBuilder::new().record("v").last_offset_delta(4);
        let emptied = BatchBuilder::new()
            .base_offset(8)
            .last_offset_delta(1)
            .record_count(0);
        for batch in [thinned, emptied] {
            broker.append_raw("t", 0, &batch.build()).unwrap();
        }
        let mut consumer = assigned(builder(&broker).set("max.poll.records", "1")).await;
        assert_eq!(events(&mut consumer).await, [Record(0), Eof(10)]);
    });
}

#[test]
fn a_throttled_response_does_not_confirm_the_end() {
    for (produced, expected) in [(false, vec![Eof(0)]), (true, vec![Record(0), Eof(1)])] {
        run(async {
            let broker = broker(1);
            let mut consumer = assigned(builder(&broker)).await;
            assert_eq!(events(&mut consumer).await, [Eof(0)]);
            broker.inject(Fault::throttle(Duration::from_secs(1)).on(ApiKey::Fetch));
            sleep(WINDOW).await;
            if produced {
                produce(&broker, 0, 1);
            }
            consumer.seek(&tp(0), 0).await.unwrap();
            assert_eq!(events(&mut consumer).await, []);
            broker.clear_faults();
            assert_eq!(events(&mut consumer).await, expected);
        });
    }
}

#[test]
fn a_seek_to_the_end_is_reported_although_the_second_connection_fails() {
    run(async {
        let broker = broker(2);
        let mut consumer = assigned(builder(&broker)).await;
        consumer.assign([tp(0), tp(1)]).await.unwrap();
        sleep(WINDOW).await;
        assert_eq!(poll(&mut consumer).await.partition_eofs().len(), 2);
        broker.inject(Fault::silence().on(ApiKey::Fetch).times(1));
        consumer.seek(&tp(0), 0).await.unwrap();
        sleep(consumer.config().request_timeout()).await;
        assert_eq!(events(&mut consumer).await, [Eof(0)]);
    });
}

#[test]
fn the_end_of_a_lagging_follower_is_not_the_end_of_the_partition() {
    run(async {
        let broker = TestBroker::builder()
            .nodes(2)
            .replication_factor(2)
            .rack_aware_replica_selector(true)
            .rack(1, "a")
            .rack(2, "b")
            .topic("t", 1)
            .start_in_memory()
            .unwrap();
        produce(&broker, 0, 1);
        produce(&broker, 0, 1);
        broker.hold_follower("t", 0, 2, Some(1)).unwrap();
        let mut consumer = assigned(builder(&broker).set("client.rack", "b")).await;
        assert_eq!(events(&mut consumer).await, [Record(0)]);
        broker.hold_follower("t", 0, 2, None).unwrap();
        assert_eq!(events(&mut consumer).await, [Record(1), Eof(2)]);
    });
}

#[test]
fn the_signal_wakes_poll_batches_and_the_stream() {
    run(async {
        let broker = broker(1);
        let mut consumer = assigned(builder(&broker)).await;
        let batches = timeout(WINDOW, consumer.poll_batches(Duration::MAX)).await;
        assert_eq!(ends(batches.unwrap().unwrap().partition_eofs()), [0]);
        produce(&broker, 0, 2);
        let batches = consumer.poll_batches(WINDOW).await.unwrap();
        assert!(!batches.is_empty());
        assert_eq!(ends(batches.partition_eofs()), [2]);

        consumer.seek(&tp(0), 2).await.unwrap();
        let mut stream = std::pin::pin!(consumer.into_stream());
        let item = timeout(WINDOW, stream.next()).await.unwrap();
        assert_eq!(ends(item.unwrap().unwrap().partition_eofs()), [2]);
    });
}
