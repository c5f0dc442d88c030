//! Closing a consumer ends its fetch sessions, its connections and its actors.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::connect::Connect;
use consumer_app::{Consumer, Error};
use test_broker::{ApiKey, Fault, TestBroker};

use crate::support::pipes::Pipe;
use crate::support::traffic::{session_fetches, wait_for_fetch_at};
use crate::support::{
    broker_of, builder, configured, offsets, partitions, poll, produce, reader_of, run, settle, tp,
};

/// A broker notices that a connection has closed only after its pending Fetch.
const LONG_POLL: Duration = Duration::from_millis(501);

/// Returns a consumer that has read one record from each of two nodes, and its connector. The
/// connector's reference count shows whether an actor is still running.
async fn reading(broker: &TestBroker) -> (Consumer, Arc<dyn Connect>) {
    let connector: Arc<dyn Connect> = Arc::new(Pipe::new(broker));
    let mut consumer = builder(broker)
        .connector(Arc::clone(&connector))
        .spawn_local()
        .unwrap();
    consumer.assign(partitions(2)).await.unwrap();
    produce(broker, 0, 1);
    produce(broker, 1, 1);
    let mut read = 0;
    while read < 2 {
        read += poll(&mut consumer).await.len();
    }
    settle().await;
    (consumer, connector)
}

fn assert_shut_down(broker: &TestBroker, connector: &Arc<dyn Connect>) {
    assert_eq!(broker.counters().connections_open, 0);
    assert_eq!(Arc::strong_count(connector), 1, "an actor is still running");
}

#[test]
fn close_ends_sessions_connections_and_actors() {
    run(async {
        let broker = broker_of(2, 2);
        let (mut consumer, connector) = reading(&broker).await;
        assert_eq!(broker.counters().fetch_sessions, 2);
        let ids: Vec<i32> = (1..3)
            .filter_map(|node| {
                let mut all = session_fetches(&broker).into_iter();
                let last = all.rfind(|(at, _)| *at == node)?;
                Some(last.1.session_id)
            })
            .collect();
        broker.clear_requests();
        let begun = tokio::time::Instant::now();
        consumer.close(Duration::from_secs(30)).await.unwrap();
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert_eq!(broker.counters().fetch_sessions, 0);
        tokio::time::sleep(LONG_POLL).await;
        assert_shut_down(&broker, &connector);
        let mut last = session_fetches(&broker);
        last.sort_by_key(|(node, _)| *node);
        let closed: Vec<_> = last
            .iter()
            .map(|(_, f)| {
                (
                    f.session_id,
                    f.session_epoch,
                    f.partitions.len() + f.forgotten.len(),
                )
            })
            .collect();
        assert_eq!(
            closed,
            ids.iter().map(|&id| (id, -1, 0)).collect::<Vec<_>>()
        );
        consumer.close(Duration::from_secs(30)).await.unwrap();
        consumer.handle().close(Duration::ZERO).await.unwrap();
        assert_eq!(
            session_fetches(&broker).len(),
            2,
            "a second close sends nothing"
        );
    });
}

/// A member leaves its group first, which removes its partitions. The close must still wait for the
/// fetch sessions to end.
#[test]
fn a_member_that_closes_ends_its_sessions() {
    run(async {
        for protocol in ["classic", "consumer"] {
            let broker = broker_of(2, 2);
            let mut consumer =
                configured(&broker, &[("group.id", "g"), ("group.protocol", protocol)]);
            consumer.subscribe(["t"]).await.unwrap();
            while broker.counters().fetch_sessions < 2 {
                assert!(poll(&mut consumer).await.is_empty());
            }
            consumer.close(Duration::from_secs(30)).await.unwrap();
            settle().await;
            assert_eq!(broker.counters().fetch_sessions, 0, "{protocol}");
            tokio::time::sleep(LONG_POLL).await;
            assert_eq!(broker.counters().connections_open, 0, "{protocol}");
        }
    });
}

#[test]
fn every_call_after_close_is_an_error() {
    run(async {
        let broker = broker_of(2, 2);
        let (mut consumer, _) = reading(&broker).await;
        let handle = consumer.handle();
        consumer.close(Duration::from_secs(1)).await.unwrap();
        fn closed<T: std::fmt::Debug>(result: Result<T, Error>) {
            assert!(matches!(result, Err(Error::Closed)), "{result:?}");
        }
        closed(consumer.poll(Duration::from_secs(1)).await);
        closed(consumer.poll_batches(Duration::from_secs(1)).await);
        closed(handle.assign([tp(0)]).await);
        closed(handle.assign_at([(tp(0), 3)]).await);
        closed(handle.seek(&tp(0), 0).await);
        closed(handle.seek_to_beginning(&tp(0)).await);
        closed(handle.seek_to_end(&tp(0)).await);
        closed(handle.pause([&tp(0)]).await);
        closed(handle.resume([&tp(0)]).await);
        closed(handle.await_position(&tp(0)).await);
        closed(handle.partitions_for("t").await);
        closed(handle.metrics().await);
    });
}

#[test]
fn a_consumer_that_is_dropped_closes_by_itself() {
    run(async {
        let broker = broker_of(2, 2);
        let (consumer, connector) = reading(&broker).await;
        let handle = consumer.handle();
        drop(consumer);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(broker.counters().fetch_sessions, 0);
        assert_shut_down(&broker, &connector);
        assert!(matches!(handle.seek(&tp(0), 0).await, Err(Error::Closed)));
        handle.close(Duration::from_secs(1)).await.unwrap();
    });
}

#[test]
fn close_keeps_its_timeout_in_any_state() {
    // The waits put the close before any request, during a connect, a ListOffsets, a Fetch and a
    // long poll, and much later.
    for wait in [0, 1, 5, 30, 120, 700, 5000] {
        for timeout in [0, 100, 5000] {
            run(async {
                let broker = broker_of(2, 2);
                produce(&broker, 0, 10);
                broker.inject(Fault::delay(Duration::from_millis(20)));
                let connector: Arc<dyn Connect> = Arc::new(Pipe::new(&broker));
                let mut consumer = builder(&broker)
                    .connector(Arc::clone(&connector))
                    .spawn_local()
                    .unwrap();
                consumer.assign(partitions(2)).await.unwrap();
                if wait > 0 {
                    consumer.poll(Duration::from_millis(wait)).await.unwrap();
                }
                let begun = tokio::time::Instant::now();
                consumer
                    .close(Duration::from_millis(timeout))
                    .await
                    .unwrap();
                assert!(begun.elapsed() <= Duration::from_millis(timeout + 2));
                tokio::time::sleep(Duration::from_secs(1)).await;
                assert_shut_down(&broker, &connector);
            });
        }
    }
}

#[test]
fn close_does_not_wait_for_brokers_that_are_frozen_or_gone() {
    for dead in [false, true] {
        run(async {
            let broker = broker_of(2, 2);
            let (mut consumer, connector) = reading(&broker).await;
            for node in 1..3 {
                if dead {
                    broker.kill_node(node).await.unwrap();
                } else {
                    broker.freeze_node(node).unwrap();
                }
            }
            tokio::time::sleep(Duration::from_secs(5)).await;
            let begun = tokio::time::Instant::now();
            consumer.close(Duration::from_secs(5)).await.unwrap();
            assert!(
                begun.elapsed() <= Duration::from_millis(5002),
                "dead: {dead}"
            );
            assert_eq!(Arc::strong_count(&connector), 1);
        });
    }
}

#[test]
fn a_poll_in_progress_ends_when_another_task_closes() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        let handle = consumer.handle();
        let polling = tokio::task::spawn_local(async move {
            let ended = consumer.poll(Duration::from_secs(3600)).await;
            (consumer, ended)
        });
        wait_for_fetch_at(&broker, &tp(1), 0).await;
        handle.close(Duration::from_secs(5)).await.unwrap();
        let (mut consumer, ended) = polling.await.unwrap();
        assert!(matches!(ended, Err(Error::Closed)), "{ended:?}");
        consumer.close(Duration::ZERO).await.unwrap();
    });
}

#[test]
fn records_outlive_their_consumer() {
    run(async {
        let broker = broker_of(1, 1);
        produce(&broker, 0, 100);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let records = poll(&mut consumer).await;
        consumer.close(Duration::from_secs(1)).await.unwrap();
        drop(consumer);
        assert_eq!(offsets(&records), (0..100).collect::<Vec<_>>());
        assert!(
            records
                .iter()
                .all(|record| record.value().unwrap().starts_with(b"value"))
        );
    });
}

/// Dropping the future of `close` does not cancel the close.
#[test]
fn close_completes_after_its_future_is_dropped() {
    run(async {
        let broker = broker_of(2, 2);
        let (consumer, connector) = reading(&broker).await;
        drop(consumer.handle().close(Duration::from_secs(5)));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.counters().fetch_sessions, 0);
        assert_shut_down(&broker, &connector);
        let closes = broker.requests_of(ApiKey::Fetch);
        let closes = closes
            .iter()
            .filter(|r| r.fetch().is_some_and(|f| f.session_epoch == -1));
        assert_eq!(closes.count(), 2);
    });
}
