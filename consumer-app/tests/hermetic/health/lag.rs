//! The lag of partitions that are not being fetched, and the lag of the commits. The broker's log
//! is the oracle.

use consumer_app::ConsumerHandle;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::sleep;

use super::{SECOND, poll_for};
use crate::group::support::{each, joined, manual, request_count};
use crate::support::{
    broker, broker_of, broker_with, partitions, produce, produce_batches, produce_each, read,
    reader_of, run, tp,
};

/// Two refresh intervals: the first finds that a partition is no longer fetched.
const REFRESHED: u32 = 21;

/// Each partition's lag and committed lag, on which the snapshot and the metrics must agree.
pub(super) async fn lags(consumer: &ConsumerHandle) -> Vec<(Option<i64>, Option<i64>)> {
    let (snapshot, metrics) = tokio::try_join!(consumer.snapshot(), consumer.metrics()).unwrap();
    let partitions = snapshot.partitions.iter();
    let lags: Vec<_> = partitions.map(|p| (p.lag, p.committed_lag)).collect();
    let measured = metrics.partitions.values();
    assert_eq!(
        lags,
        Vec::from_iter(measured.map(|p| (p.lag, p.committed_lag)))
    );
    lags
}

fn lookups(broker: &TestBroker) -> usize {
    request_count(broker, ApiKey::ListOffsets)
}

/// librdkafka's issue 4996: the high watermark of a paused partition froze, and the lag with it.
#[test]
fn a_paused_partition_has_a_growing_lag_for_two_requests_per_leader_and_interval() {
    run(async {
        let broker = broker_of(2, 4);
        produce_each(&broker, 0..4, 1);
        let mut consumer = reader_of(&broker, 4, &[]).await;
        read(&mut consumer, 4).await;
        consumer.pause(&partitions(4)).await.unwrap();
        poll_for(&mut consumer, REFRESHED).await;
        for round in 1..=3 {
            broker.clear_requests();
            produce_each(&broker, 0..4, 7);
            poll_for(&mut consumer, 10).await;
            assert_eq!(lags(&consumer).await, [(Some(7 * round), None); 4]);
            assert_eq!(consumer.current_lag(&tp(0)), Some(7 * round as u64));
            // One is for the last stable offsets, and one for the high watermarks.
            assert_eq!(lookups(&broker), 2 * 2);
        }
        consumer.resume(&partitions(4)).await.unwrap();
        read(&mut consumer, 84).await;
        assert_eq!(lags(&consumer).await, [(Some(0), None); 4]);
    });
}

#[test]
fn the_lag_grows_at_the_prefetch_limit_and_with_a_full_budget() {
    for keys in [
        &[("max.partition.fetch.bytes", "100000")][..],
        &[("buffer.memory", "1048576")],
    ] {
        run(async {
            let broker = broker(1);
            produce_batches(&broker, 0, 60, 50_000);
            let consumer = reader_of(&broker, 1, keys).await;
            sleep(SECOND).await;
            produce(&broker, 0, 40);
            sleep(SECOND * REFRESHED).await;
            assert_eq!(lags(&consumer).await, [(Some(100), None)], "{keys:?}");
        });
    }
}

#[test]
fn idle_busy_and_slowly_read_partitions_cause_no_lookup() {
    run(async {
        let broker = broker(3);
        produce_batches(&broker, 2, 200, 10_000);
        let keys = [
            ("max.partition.fetch.bytes", "20000"),
            ("max.poll.records", "1"),
        ];
        let mut consumer = reader_of(&broker, 3, &keys).await;
        read(&mut consumer, 1).await;
        broker.clear_requests();
        for _ in 0..120 {
            produce(&broker, 1, 1);
            read(&mut consumer, 2).await;
            sleep(SECOND).await;
        }
        assert!(consumer.current_lag(&tp(2)) > Some(0));
        assert_eq!(lookups(&broker), 0);
    });
}

#[test]
fn the_refresh_can_be_turned_off() {
    run(async {
        let broker = broker_with(&[1]);
        let mut consumer = reader_of(&broker, 1, &[("lag.refresh.interval.ms", "-1")]).await;
        read(&mut consumer, 1).await;
        consumer.pause([&tp(0)]).await.unwrap();
        broker.clear_requests();
        poll_for(&mut consumer, 60).await;
        assert_eq!(lookups(&broker), 0);
    });
}

/// The partitions 0 and 2 share a leader.
#[test]
fn a_failing_lookup_reaches_no_poll_and_stops_no_other_partition() {
    let rejection = Fault::error(ResponseError::TopicAuthorizationFailed).partition("t", 0);
    for (fault, expected) in [
        (rejection, [0, 5, 5]),
        (Fault::silence().node(1), [0, 5, 0]),
    ] {
        run(async {
            let broker = broker_of(2, 3);
            produce_each(&broker, 0..3, 1);
            let mut consumer = reader_of(&broker, 3, &[]).await;
            read(&mut consumer, 3).await;
            consumer.pause(&partitions(3)).await.unwrap();
            sleep(SECOND).await;
            broker.inject(fault.on(ApiKey::ListOffsets));
            for seconds in [REFRESHED, 0] {
                assert!(consumer.poll(SECOND * seconds).await.unwrap().is_empty());
            }
            produce_each(&broker, 0..3, 5);
            assert!(consumer.poll(SECOND * 10).await.unwrap().is_empty());
            assert_eq!(lags(&consumer).await, expected.map(|lag| (Some(lag), None)));
            assert!(consumer.poll(SECOND * 120).await.unwrap().is_empty());
            broker.clear_faults();
            assert!(consumer.poll(SECOND * 75).await.unwrap().is_empty());
            assert_eq!(lags(&consumer).await, [(Some(5), None); 3]);
        });
    }
}

#[test]
fn a_late_lookup_does_not_replace_the_end_of_a_newer_fetch() {
    run(async {
        let broker = broker_with(&[1]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 1).await;
        consumer.pause([&tp(0)]).await.unwrap();
        let delay = Fault::delay(SECOND * 15).on(ApiKey::ListOffsets);
        broker.inject(delay.after_applying());
        sleep(SECOND).await;
        produce(&broker, 0, 9);
        sleep(SECOND * REFRESHED).await;
        broker.truncate("t", 0, 1).unwrap();
        produce(&broker, 0, 2);
        consumer.resume([&tp(0)]).await.unwrap();
        read(&mut consumer, 2).await;
        sleep(SECOND * 30).await;
        assert_eq!(consumer.known_end(&tp(0)), Some(3));
    });
}

/// As in KEDA's issue 7936, records that retention has deleted are no backlog.
#[test]
fn the_committed_lag_starts_at_an_earlier_owners_commit_and_omits_deleted_records() {
    each(async |protocol| {
        let broker = broker(2);
        produce_each(&broker, 0..2, 10);
        broker.set_committed("g", "t", 0, 10).unwrap();
        broker.set_committed("g", "t", 1, 10).unwrap();
        let mut consumer = joined(manual(&broker, protocol), 2).await;
        produce_each(&broker, 0..2, 6);
        read(&mut consumer, 12).await;
        broker.delete_records("t", 1, 14).unwrap();
        poll_for(&mut consumer, 2).await;
        assert_eq!(
            lags(&consumer).await,
            [(Some(0), Some(6)), (Some(0), Some(2))]
        );
        assert_eq!(consumer.snapshot().await.unwrap().committed_lag, 8);
        consumer.commit().await.unwrap();
        assert_eq!(lags(&consumer).await, [(Some(0), Some(0)); 2]);
    });
}
