//! What the health reports about a stream that makes no progress.

use std::time::Duration;

use consumer_app::ConsumerHandle;
use consumer_app::health::{HealthStatus, PartitionStatus};
use futures_util::StreamExt;
use tokio::time::{Instant, sleep, timeout};

use super::{LONG, Split, next};
use crate::group::support::{Protocol, automatic};
use crate::support::{broker_with, produce, run, tp};

const SECOND: Duration = Duration::from_secs(1);

async fn assert_healthy(handle: &ConsumerHandle) {
    assert_eq!(handle.health().await.to_string(), "healthy");
}

async fn assert_stuck(handle: &ConsumerHandle, detail: &str) {
    let snapshot = handle.snapshot().await.unwrap();
    let health = snapshot.health;
    assert_eq!(health.status, HealthStatus::Degraded, "{health}");
    assert_eq!(snapshot.partitions[0].status, PartitionStatus::HandlerStuck);
    assert!(health.to_string().contains(detail), "{health}");
}

#[test]
fn a_stream_that_requests_nothing_is_stuck_while_it_has_records_and_is_not_paused() {
    run(async {
        let broker = broker_with(&[0]);
        let mut split = Split::subscribed(automatic(&broker, Protocol::Consumer));
        let (mut stream, handle) = (split.stream().await, &split.handle);
        sleep(LONG).await;
        produce(&broker, 0, 4);
        sleep(SECOND * 25).await;
        assert_healthy(handle).await;
        sleep(SECOND * 10).await;
        assert_stuck(handle, "t-0 is stalled: its stream has not passed offset 0").await;

        assert_eq!(next(&mut stream).await, [0, 1]);
        assert_eq!(next(&mut stream).await, [2, 3]);
        sleep(SECOND * 25).await;
        assert_healthy(handle).await;
        sleep(SECOND * 10).await;
        assert_stuck(handle, "has not passed offset 2").await;
        handle.pause([&tp(0)]).await.unwrap();
        sleep(SECOND).await;
        assert_healthy(handle).await;
        handle.resume([&tp(0)]).await.unwrap();
        assert!(timeout(LONG, stream.next()).await.is_err());
        assert_healthy(handle).await;
    });
}

#[test]
fn a_slow_stream_that_requests_items_or_stores_offsets_is_healthy() {
    run(async {
        let broker = broker_with(&[8]);
        let builder = automatic(&broker, Protocol::Consumer).enable_auto_offset_store(false);
        let mut split = Split::subscribed(builder);
        let mut stream = split.stream().await;
        for _ in 0..4 {
            next(&mut stream).await;
            sleep(SECOND * 25).await;
            assert_healthy(&split.handle).await;
        }
        stream.store_next_offset(7).unwrap();
        sleep(SECOND * 25).await;
        assert_healthy(&split.handle).await;

        // One drop is no stall, even if the replacement stores nothing.
        drop(stream);
        let mut stream = split.stream().await;
        assert_eq!(next(&mut stream).await, [7]);
        for _ in 0..60 {
            assert!(timeout(SECOND, stream.next()).await.is_err());
            assert_healthy(&split.handle).await;
        }
    });
}

#[test]
fn a_stream_that_is_dropped_at_one_offset_again_and_again_is_stuck() {
    for stores_automatically in [true, false] {
        run(async {
            let broker = broker_with(&[4]);
            let builder = automatic(&broker, Protocol::Consumer);
            let mut split =
                Split::subscribed(builder.enable_auto_offset_store(stores_automatically));
            let begin = Instant::now();
            while begin.elapsed() < LONG {
                let mut stream = split.stream().await;
                assert_eq!(next(&mut stream).await, [0, 1]);
                if !stores_automatically {
                    assert_eq!(next(&mut stream).await, [2, 3]);
                    assert!(timeout(SECOND, stream.next()).await.is_err());
                }
                match begin.elapsed().as_secs() {
                    ..30 => assert_healthy(&split.handle).await,
                    30..35 => {}
                    _ => assert_stuck(&split.handle, "has been dropped").await,
                }
            }
            let mut stream = split.stream().await;
            next(&mut stream).await;
            next(&mut stream).await;
            if !stores_automatically {
                stream.store_next_offset(2).unwrap();
            }
            sleep(SECOND).await;
            assert_healthy(&split.handle).await;
        });
    }
}
