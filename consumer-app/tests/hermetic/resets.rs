//! `auto.offset.reset`: where reading starts, and what happens when an offset is out of range.

mod defaults;
mod failover;
mod first_start;
mod topic_ids;

use std::time::Duration;

use consumer_app::{Error, PartitionError, TopicPartition};
use test_broker::{ApiKey, Fault, ResponseError};

use crate::support::traffic::{count, fetch_offsets, wait_for_fetch_at};
use crate::support::{
    broker, broker_of, broker_with, configured, consumer, poll, poll_error, produce, read,
    reader_of, run, tp,
};

#[test]
fn each_reset_policy_selects_its_start_offset() {
    run(async {
        let broker = broker_with(&[10]);
        broker.delete_records("t", 0, 4).unwrap();
        for (policy, begins) in [("earliest", 4), ("latest", 11)] {
            let mut consumer = reader_of(&broker, 1, &[("auto.offset.reset", policy)]).await;
            assert_eq!(consumer.await_position(&tp(0)).await.unwrap(), begins);
            produce(&broker, 0, 1);
            assert_eq!(read(&mut consumer, 1).await[0], begins);
            consumer.close(Duration::from_secs(1)).await.unwrap();
        }
        let mut consumer = reader_of(&broker, 1, &[("auto.offset.reset", "none")]).await;
        for _ in 0..2 {
            let error = poll_error(&mut consumer).await;
            let expected = PartitionError::NoOffsetForPartition { partition: tp(0) };
            assert!(
                matches!(&error, Error::Partition(found) if *found == expected),
                "{error}"
            );
        }
        assert_eq!(
            fetch_offsets(&broker, &tp(0))
                .iter()
                .filter(|&&o| o < 4)
                .count(),
            0
        );
        consumer.seek(&tp(0), 6).await.unwrap();
        assert_eq!(read(&mut consumer, 6).await, (6..12).collect::<Vec<_>>());
    });
}

/// The position is below the log start offset or above the log end offset.
#[test]
fn a_position_that_is_out_of_range_resumes_at_the_log_start() {
    for (policy, position, begins) in [
        ("earliest", 2, 4),
        ("earliest", 50, 4),
        ("latest", 2, 4),
        ("latest", 50, 4),
    ] {
        run(async {
            let broker = broker_with(&[10, 0]);
            broker.delete_records("t", 0, 4).unwrap();
            let mut consumer = configured(&broker, &[("auto.offset.reset", policy)]);
            consumer
                .assign_at([(tp(0), position), (tp(1), 0)])
                .await
                .unwrap();
            wait_for_fetch_at(&broker, &tp(0), begins).await;
            produce(&broker, 0, 1);
            let records = read(&mut consumer, usize::try_from(11 - begins).unwrap()).await;
            assert_eq!(
                records,
                (begins..11).collect::<Vec<_>>(),
                "{policy} at {position}"
            );
            assert_eq!(fetch_offsets(&broker, &tp(0))[0], position);
            // No error was returned, and the other partition still receives records.
            produce(&broker, 1, 1);
            assert_eq!(read(&mut consumer, 1).await, [0]);
        });
    }
}

/// The broker wrongly returns `OFFSET_OUT_OF_RANGE` once, for an offset that exists.
#[test]
fn a_spurious_out_of_range_error_skips_nothing_under_earliest() {
    run(async {
        let broker = broker_with(&[100]);
        broker.inject(
            Fault::error(ResponseError::OffsetOutOfRange)
                .on(ApiKey::Fetch)
                .partition("t", 0)
                .times(1),
        );
        let mut consumer = consumer(&broker);
        consumer.assign_at([(tp(0), 50)]).await.unwrap();
        // As in Java, `earliest` resets to the log start offset and not to the nearest offset, so
        // no record is skipped.
        assert_eq!(read(&mut consumer, 100).await, (0..100).collect::<Vec<_>>());
    });
}

/// Only an error code from the broker resets a position. A broken connection does not.
#[test]
fn connections_that_break_in_a_lookup_do_not_move_a_position() {
    run(async {
        let broker = broker_with(&[20]);
        broker.inject(Fault::close().on(ApiKey::ListOffsets).times(5));
        let mut consumer = reader_of(&broker, 1, &[("auto.offset.reset", "latest")]).await;
        assert_eq!(consumer.await_position(&tp(0)).await.unwrap(), 20);
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [20]);
        assert_eq!(count(&broker, 1, ApiKey::ListOffsets), 6);
        for _ in 0..5 {
            broker.inject(Fault::close().on(ApiKey::Fetch).times(1));
            produce(&broker, 0, 1);
            read(&mut consumer, 1).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        assert_eq!(consumer.position(&tp(0)), Some(26));
        assert_eq!(count(&broker, 1, ApiKey::ListOffsets), 6);
    });
}

#[test]
fn a_seek_overrides_an_offset_reset_in_flight() {
    run(async {
        let broker = broker_with(&[300]);
        broker.inject(
            Fault::delay(Duration::from_millis(200))
                .on(ApiKey::ListOffsets)
                .after_applying(),
        );
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let has_lookup = |requests: &[test_broker::RequestRecord]| {
            requests
                .iter()
                .any(|request| request.api_key == ApiKey::ListOffsets)
        };
        broker.wait_for_requests(has_lookup).await;
        consumer.seek(&tp(0), 237).await.unwrap();
        assert_eq!(read(&mut consumer, 63).await[0], 237);
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(consumer.position(&tp(0)), Some(300));
        assert!(!fetch_offsets(&broker, &tp(0)).contains(&0));
    });
}

#[test]
fn valid_seeks_take_effect_and_invalid_ones_fail() {
    run(async {
        let broker = broker_with(&[10, 10]);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        consumer.seek(&tp(0), 5).await.unwrap();
        consumer.seek(&tp(1), 7).await.unwrap();
        let mut returned = read(&mut consumer, 8).await;
        returned.sort_unstable();
        assert_eq!(returned, [5, 6, 7, 7, 8, 8, 9, 9]);
        assert_eq!(consumer.seek_to_end(&tp(0)).await.unwrap(), 10);
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [10]);
        assert_eq!(consumer.seek_to_beginning(&tp(1)).await.unwrap(), 0);
        assert_eq!(read(&mut consumer, 10).await, (0..10).collect::<Vec<_>>());
        let negative = consumer.seek(&tp(0), -1).await;
        assert!(matches!(
            negative,
            Err(Error::NegativeOffset { offset: -1, .. })
        ));
        let unassigned = consumer.seek(&tp(7), 0).await;
        assert!(
            matches!(unassigned, Err(Error::NoPosition(_))),
            "{unassigned:?}"
        );
    });
}

/// Each leader receives one ListOffsets request, however many partitions it has.
#[test]
fn lookups_are_grouped_by_leader_and_wait_for_no_long_poll() {
    run(async {
        let broker = broker_of(3, 30);
        let mut consumer = reader_of(&broker, 30, &[]).await;
        assert!(poll(&mut consumer).await.is_empty());
        for node in 1..4 {
            assert_eq!(count(&broker, node, ApiKey::ListOffsets), 1);
        }
        let begun = tokio::time::Instant::now();
        consumer.seek_to_end(&tp(0)).await.unwrap();
        assert!(
            begun.elapsed() < Duration::from_millis(10),
            "it waited behind a fetch"
        );
    });
}

/// A call that waits for a position fails after `default.api.timeout.ms`.
#[test]
fn a_lookup_ends_at_its_deadline() {
    run(async {
        let broker = broker(1);
        broker.inject(Fault::error(ResponseError::OffsetNotAvailable).on(ApiKey::ListOffsets));
        let consumer = reader_of(&broker, 1, &[("default.api.timeout.ms", "3000")]).await;
        let begun = tokio::time::Instant::now();
        for call in 1..=2 {
            let found = match call {
                1 => consumer.await_position(&tp(0)).await,
                _ => consumer.seek_to_end(&tp(0)).await,
            };
            let error = found.expect_err("no position can be found");
            assert!(matches!(error, Error::NoPosition(_)), "{error}");
            assert!(error.is_retriable());
            let waited = begun.elapsed();
            assert!(waited >= call * Duration::from_secs(3), "{waited:?}");
            assert!(waited <= call * Duration::from_millis(3002), "{waited:?}");
        }
        assert_eq!(consumer.position(&tp(0)), None);
        broker.clear_faults();
        assert_eq!(consumer.await_position(&tp(0)).await.unwrap(), 0);
        let unassigned = consumer.await_position(&tp(9)).await;
        assert!(!unassigned.expect_err("not assigned").is_retriable());
    });
}

/// The cached topic id belongs to the deleted topic, and must not cause a reset of the new
/// assignment.
#[test]
fn an_offset_assigned_after_a_topic_was_recreated_is_kept() {
    run(async {
        let broker = broker_with(&[3]);
        let mut consumer = configured(&broker, &[("auto.offset.reset", "latest")]);
        consumer.assign_at([(tp(0), 0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
        consumer.assign(None::<TopicPartition>).await.unwrap();
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 3);
        consumer.assign_at([(tp(0), 0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    });
}
