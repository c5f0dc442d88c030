//! Error codes in responses: how many retries they cause, which ones reach the application, and
//! that other partitions are unaffected.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, Error, PartitionError};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use crate::support::delivered::Delivered;
use crate::support::traffic::{count, fetch_offsets, fetches, session_fetches, wait_for_fetch_at};
use crate::support::{
    broker_with, configured, consumer, delay_next_fetch, offsets, offsets_of, partitions, poll,
    poll_error, produce, read, reader_of, run, tp,
};

/// Returns every Kafka error code, and a few unassigned ones.
fn all_codes() -> impl Iterator<Item = ResponseError> {
    (-1..=133_i16)
        .chain([-2, 999, i16::MIN, i16::MAX])
        .filter_map(ResponseError::try_from_code)
}

/// Polls for `time`, adds the records to `delivered`, and returns the errors.
async fn poll_for(
    consumer: &mut Consumer,
    time: Duration,
    delivered: &mut Delivered,
) -> Vec<Error> {
    let begun = tokio::time::Instant::now();
    let mut errors = Vec::new();
    while begun.elapsed() < time {
        match consumer.poll(Duration::from_secs(1)).await {
            Ok(records) => delivered.take(&records),
            Err(error) => errors.push(error),
        }
    }
    errors
}

/// Asserts that a lasting error of partition 0 costs at most two requests per backoff and a bounded
/// number of errors, and that the long polls for the other partitions continue.
async fn assert_retries_are_bounded(broker: &TestBroker, consumer: &mut Consumer, reported: bool) {
    // After 10 s the backoff has reached `retry.backoff.max.ms`.
    let mut delivered = Delivered::default();
    delivered.seek(&tp(0), consumer.position(&tp(0)).unwrap_or(0));
    poll_for(consumer, Duration::from_secs(10), &mut delivered).await;
    broker.clear_requests();
    let errors = poll_for(consumer, Duration::from_secs(60), &mut delivered).await;
    assert!(errors.iter().all(|error| error.partition() == Some(&tp(0))));
    assert_eq!(!errors.is_empty(), reported);
    assert!(errors.len() <= 90, "{}", errors.len());
    let in_all = count(broker, 1, ApiKey::Fetch);
    let long_polls = session_fetches(broker).len();
    // 60 s contain 120 long polls of 500 ms (`fetch.max.wait.ms`).
    assert!((118..=122).contains(&long_polls), "{long_polls} long polls");
    assert!(in_all - long_polls <= 2 * 60, "{in_all} requests");
    assert!(
        session_fetches(broker)
            .iter()
            .all(|(_, f)| f.forgotten.is_empty())
    );
    produce(broker, 1, 3);
    while delivered.next(&tp(1)) < 3 {
        if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
            delivered.take(&records);
        }
    }
}

#[test]
fn out_of_range_without_a_reset_policy_backs_off_until_a_seek() {
    run(async {
        let broker = broker_with(&[10, 0, 0, 0]);
        let mut consumer = configured(&broker, &[("auto.offset.reset", "none")]);
        let starts = [(tp(0), 500), (tp(1), 0), (tp(2), 0), (tp(3), 0)];
        consumer.assign_at(starts).await.unwrap();
        let error = poll_error(&mut consumer).await;
        let expected = PartitionError::OffsetOutOfRange {
            partition: tp(0),
            offset: 500,
        };
        assert!(
            matches!(&error, Error::Partition(found) if *found == expected),
            "{error}"
        );
        assert!(!error.is_retriable());
        assert_retries_are_bounded(&broker, &mut consumer, true).await;
        consumer.seek(&tp(0), 4).await.unwrap();
        let mut returned = Vec::new();
        while returned.len() < 6 {
            // One more error may have been queued before the seek.
            if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                returned.extend(offsets_of(&records, 0));
            }
        }
        assert_eq!(returned, [4, 5, 6, 7, 8, 9]);
    });
}

#[test]
fn a_deleted_topic_is_reported_and_retried_with_backoff() {
    run(async {
        let broker = TestBroker::builder()
            .topic("gone", 1)
            .topic("t", 4)
            .auto_create_topics(false)
            .start_in_memory()
            .unwrap();
        broker.produce("gone", 0, ["x"]).unwrap();
        let gone = consumer_app::TopicPartition::new("gone", 0);
        let mut consumer = consumer(&broker);
        let all = partitions(4).into_iter().chain([gone.clone()]);
        consumer.assign(all).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [0]);
        broker.delete_topic("gone").unwrap();
        let error = poll_error(&mut consumer).await;
        let expected = matches!(&error, Error::Partition(PartitionError::UnknownPartition { partition }) if *partition == gone);
        assert!(expected, "{error}");
        broker.clear_requests();
        let begun = tokio::time::Instant::now();
        let (mut errors, mut next) = (0, 0);
        while begun.elapsed() < Duration::from_secs(60) {
            produce(&broker, 1, 1);
            match consumer.poll(Duration::from_secs(1)).await {
                Ok(records) => {
                    for offset in offsets(&records) {
                        assert_eq!(offset, next);
                        next += 1;
                    }
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                Err(error) => {
                    assert_eq!(error.partition(), Some(&gone));
                    errors += 1;
                }
            }
        }
        assert!(next >= 50, "{next}");
        assert!((8..=14).contains(&errors), "{errors}");
        let of_gone = fetches(&broker);
        let of_gone = of_gone.iter().filter(|(_, f)| {
            f.partitions
                .iter()
                .any(|named| named.partition.topic() != "t")
        });
        let of_gone = of_gone.count();
        assert!(of_gone <= 2 * 60, "{of_gone}");
        let metadata = count(&broker, 1, ApiKey::Metadata);
        assert!(metadata <= 2 * 60, "{metadata}");
        // The fetch session of the remaining partitions is still open.
        assert_eq!(broker.counters().fetch_sessions, 1);
    });
}

#[test]
fn a_missing_acl_is_reported_and_reading_resumes_once_granted() {
    run(async {
        let broker = broker_with(&[3, 0, 0, 0]);
        let denied = broker.inject(
            Fault::error(ResponseError::TopicAuthorizationFailed)
                .on(ApiKey::Fetch)
                .partition("t", 0),
        );
        let mut consumer = reader_of(&broker, 4, &[]).await;
        let error = poll_error(&mut consumer).await;
        let expected = matches!(
            &error,
            Error::Partition(PartitionError::TopicAuthorizationFailed { partition }) if *partition == tp(0)
        );
        assert!(
            expected && error.to_string().contains("Read ACL"),
            "{error}"
        );
        assert_retries_are_bounded(&broker, &mut consumer, true).await;
        broker.remove_fault(denied);
        let mut returned = Vec::new();
        while returned.len() < 3 {
            if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                returned.extend(offsets_of(&records, 0));
            }
        }
        assert_eq!(returned, [0, 1, 2]);
    });
}

sweep!(every_fetch_partition_error_is_reported_or_retried);
/// Each partition error code is either returned by `poll` or retried silently, and no record is
/// lost once it clears.
fn every_fetch_partition_error_is_reported_or_retried(sweep: &Sweep) {
    // Java also retries these codes silently, because they clear by themselves or after a metadata
    // refresh.
    let quiet = [-1, 1, 3, 6, 9, 56, 74, 75, 78, 100, 103];
    // These are reported only if they last: the codes of hosted services, UNRELEASED_INSTANCE_ID
    // and the undefined ones.
    let ambiguous = [8, 44, 111, -2, 999, i16::MIN, i16::MAX];
    for code in sweep.one_in(6, all_codes()) {
        run(async {
            let broker = broker_with(&[3, 0]);
            let fault = broker.inject(Fault::error(code).on(ApiKey::Fetch).partition("t", 0));
            let mut consumer = reader_of(&broker, 2, &[]).await;
            let mut delivered = Delivered::default();
            produce(&broker, 1, 2);
            let errors = poll_for(&mut consumer, Duration::from_secs(20), &mut delivered).await;
            assert_eq!(delivered.next(&tp(0)), 0, "{code:?}");
            assert_eq!(delivered.next(&tp(1)), 2, "{code:?}");
            let is_quiet = quiet.contains(&code.code()) || ambiguous.contains(&code.code());
            assert_eq!(errors.is_empty(), is_quiet, "{code:?}: {errors:?}");
            for error in errors {
                assert_eq!(error.partition(), Some(&tp(0)), "{code:?}");
                let Error::Partition(error) = error else {
                    panic!("{code:?}: {error}");
                };
                match error {
                    PartitionError::TopicAuthorizationFailed { .. } => assert_eq!(code.code(), 29),
                    PartitionError::CorruptMessage { offset: 0, .. } => assert_eq!(code.code(), 2),
                    PartitionError::UnexpectedError {
                        error_code,
                        offset: 0,
                        ..
                    } => {
                        assert_eq!(code.code(), error_code);
                    }
                    other => panic!("{code:?}: {other}"),
                }
            }
            let requests = count(&broker, 1, ApiKey::Fetch);
            assert!(requests <= 40 + 2 * 20 + 10, "{code:?}: {requests}");
            broker.remove_fault(fault);
            while delivered.next(&tp(0)) < 3 {
                if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                    delivered.take(&records);
                }
            }
        });
    }
}

#[test]
fn every_top_level_fetch_error_is_retried() {
    for code in all_codes() {
        run(async {
            let broker = broker_with(&[3, 0]);
            broker.inject(Fault::error(code).on(ApiKey::Fetch).times(3));
            let mut consumer = reader_of(&broker, 2, &[]).await;
            assert_eq!(read(&mut consumer, 3).await, [0, 1, 2], "{code:?}");
            let requests = count(&broker, 1, ApiKey::Fetch);
            assert!(requests <= 6, "{code:?}: {requests}");
        });
    }
}

sweep!(a_lasting_top_level_fetch_error_causes_no_busy_loop);
/// The consumer backs off when every Fetch response has a top-level error.
fn a_lasting_top_level_fetch_error_causes_no_busy_loop(sweep: &Sweep) {
    for code in sweep.one_in(6, all_codes()) {
        run(async {
            let broker = broker_with(&[3, 0]);
            let fault = broker.inject(Fault::error(code).on(ApiKey::Fetch));
            let mut consumer = reader_of(&broker, 2, &[]).await;
            let mut delivered = Delivered::default();
            poll_for(&mut consumer, Duration::from_secs(20), &mut delivered).await;
            let requests = count(&broker, 1, ApiKey::Fetch);
            assert!(requests <= 60, "{code:?}: {requests}");
            broker.remove_fault(fault);
            while delivered.records < 3 {
                if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                    delivered.take(&records);
                }
            }
        });
    }
}

sweep!(every_list_offsets_error_is_retried_with_backoff);
/// A failing ListOffsets is retried until it succeeds, and does not delay the other partition.
fn every_list_offsets_error_is_retried_with_backoff(sweep: &Sweep) {
    let reported = [29, 43, 35];
    for code in sweep.one_in(6, all_codes()) {
        run(async {
            let broker = broker_with(&[3, 3]);
            let fault = broker.inject(Fault::error(code).on(ApiKey::ListOffsets).partition("t", 0));
            let mut consumer = reader_of(&broker, 2, &[]).await;
            let mut delivered = Delivered::default();
            let errors = poll_for(&mut consumer, Duration::from_secs(10), &mut delivered).await;
            assert_eq!(
                (delivered.next(&tp(0)), delivered.next(&tp(1))),
                (0, 3),
                "{code:?}"
            );
            assert_eq!(
                !errors.is_empty(),
                reported.contains(&code.code()),
                "{code:?}: {errors:?}"
            );
            let lookups = count(&broker, 1, ApiKey::ListOffsets);
            assert!((8..=20).contains(&lookups), "{code:?}: {lookups}");
            let metadata = count(&broker, 1, ApiKey::Metadata);
            assert!(metadata <= 20, "{code:?}: {metadata}");
            broker.remove_fault(fault);
            while delivered.next(&tp(0)) < 3 {
                if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                    delivered.take(&records);
                }
            }
        });
    }
}

sweep!(every_metadata_topic_error_is_retried_with_backoff);
/// A topic error in Metadata is retried until it clears. Only codes about the topic itself, such as
/// an unknown or denied topic, reach the application.
fn every_metadata_topic_error_is_retried_with_backoff(sweep: &Sweep) {
    let reported = [3, 17, 29, 100];
    for code in sweep.one_in(6, all_codes()) {
        run(async {
            let broker = TestBroker::builder()
                .topic("t", 1)
                .topic("u", 1)
                .start_in_memory()
                .unwrap();
            produce(&broker, 0, 3);
            broker.produce("u", 0, ["other"]).unwrap();
            let fault = broker.inject(Fault::error(code).on(ApiKey::Metadata).topic("t"));
            let mut consumer = consumer(&broker);
            let u = consumer_app::TopicPartition::new("u", 0);
            consumer.assign([tp(0), u.clone()]).await.unwrap();
            let mut delivered = Delivered::default();
            let errors = poll_for(&mut consumer, Duration::from_secs(16), &mut delivered).await;
            if delivered.next(&tp(0)) == 0 {
                assert_eq!(
                    !errors.is_empty(),
                    reported.contains(&code.code()),
                    "{code:?}: {errors:?}"
                );
            }
            assert_eq!(delivered.next(&u), 1, "{code:?}");
            let metadata = count(&broker, 1, ApiKey::Metadata);
            assert!(metadata <= 30, "{code:?}: {metadata}");
            broker.remove_fault(fault);
            while delivered.next(&tp(0)) < 3 {
                if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                    delivered.take(&records);
                }
            }
        });
    }
}

sweep!(every_api_versions_error_is_reported_and_retried);
/// While ApiVersions fails, `poll` reports that the brokers are unreachable. The consumer recovers
/// afterwards.
fn every_api_versions_error_is_reported_and_retried(sweep: &Sweep) {
    for code in sweep.one_in(6, all_codes()) {
        run(async {
            let broker = broker_with(&[3]);
            let fault = broker.inject(Fault::error(code).on(ApiKey::ApiVersions));
            let mut consumer = reader_of(&broker, 1, &[("default.api.timeout.ms", "10000")]).await;
            let mut delivered = Delivered::default();
            let errors = poll_for(&mut consumer, Duration::from_secs(21), &mut delivered).await;
            assert_eq!(delivered.records, 0);
            assert!((1..=3).contains(&errors.len()), "{code:?}: {errors:?}");
            assert!(
                errors
                    .iter()
                    .all(|error| matches!(error, Error::Unreachable { .. }))
            );
            let attempts = count(&broker, 1, ApiKey::ApiVersions);
            assert!(attempts <= 120, "{code:?}: {attempts}");
            broker.remove_fault(fault);
            while delivered.records < 3 {
                if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                    delivered.take(&records);
                }
            }
        });
    }
}

#[test]
fn records_before_the_error_of_another_partition_come_first() {
    run(async {
        let broker = broker_with(&[3, 0]);
        let mut consumer = configured(&broker, &[("auto.offset.reset", "none")]);
        consumer.assign_at([(tp(0), 0), (tp(1), 7)]).await.unwrap();
        wait_for_fetch_at(&broker, &tp(0), 3).await;
        let (mut returned, mut errors) = (Vec::new(), 0);
        for _ in 0..2 {
            match consumer.poll(Duration::from_secs(1)).await {
                Ok(records) => returned.extend(offsets(&records)),
                Err(error) => {
                    assert_eq!(error.partition(), Some(&tp(1)));
                    errors += 1;
                }
            }
        }
        assert_eq!((returned, errors), (vec![0, 1, 2], 1));
        assert_eq!(consumer.position(&tp(0)), Some(3));
        assert_eq!(consumer.position(&tp(1)), Some(7));
    });
}

/// `OFFSET_OUT_OF_RANGE` is ignored if the application has sought elsewhere since the request was
/// sent.
#[test]
fn an_error_for_a_fetch_from_before_a_seek_is_ignored() {
    run(async {
        let broker = broker_with(&[10]);
        delay_next_fetch(&broker, Duration::from_millis(100));
        let mut consumer = configured(&broker, &[("auto.offset.reset", "none")]);
        consumer.assign_at([(tp(0), 500)]).await.unwrap();
        wait_for_fetch_at(&broker, &tp(0), 500).await;
        consumer.seek(&tp(0), 1).await.unwrap();
        assert_eq!(read(&mut consumer, 9).await, (1..10).collect::<Vec<_>>());
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(fetch_offsets(&broker, &tp(0))[0], 500);
    });
}

/// A poll defers the error because it has records to return first. A seek then discards that error.
#[test]
fn a_seek_discards_a_deferred_error() {
    run(async {
        let broker = broker_with(&[3, 3]);
        let mut consumer = configured(&broker, &[("auto.offset.reset", "none")]);
        let starts = [(tp(0), 0), (tp(1), 500)];
        consumer.assign_at(starts).await.unwrap();
        // After this sleep, both the records and the error are buffered.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(offsets(&poll(&mut consumer).await), [0, 1, 2]);
        consumer.seek(&tp(1), 1).await.unwrap();
        assert_eq!(offsets(&poll(&mut consumer).await), [1, 2]);
    });
}

/// Retention deletes records that a slow application has already prefetched.
#[test]
fn buffered_records_are_delivered_after_retention_deletes_them() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = reader_of(&broker, 1, &[("max.poll.records", "3")]).await;
        assert_eq!(offsets(&poll(&mut consumer).await), [0, 1, 2]);
        produce(&broker, 0, 20);
        broker.delete_records("t", 0, 25).unwrap();
        tokio::time::sleep(Duration::from_secs(3)).await;
        let read = read(&mut consumer, 12).await;
        assert_eq!(read, (3..10).chain(25..30).collect::<Vec<_>>());
    });
}

/// `main` prints the `Debug` form of the error that it returns.
#[test]
fn debug_form_of_an_error_begins_with_its_message() {
    run(async {
        let broker = broker_with(&[0]);
        broker.kill_node(1).await.unwrap();
        let mut consumer = consumer(&broker);
        consumer.assign([tp(0)]).await.unwrap();
        let error = consumer.recv().await.unwrap_err();
        let printed = format!("{error:?}");
        let beginning = format!("{error} (Unreachable {{ source: ");
        assert!(printed.starts_with(&beginning), "{printed}");
        assert!(printed.contains("check bootstrap.servers"), "{printed}");
    });
}

#[test]
fn debug_form_of_the_other_errors_that_main_can_return_is_their_message() {
    use consumer_app::ConsumerConfig;
    use consumer_app::processor::{BoxError, ControlError, Delivery};
    use consumer_app::producer::{AbortCause, Output, TransactionError};
    use consumer_app::share::AcknowledgeError;

    use crate::support::builder;

    run(async {
        let broker = broker_with(&[1]);
        let processor = builder(&broker).group_id("g").processor(["t"]).local();
        let failing = async |_: Delivery| Err::<(), BoxError>("no funds".into());
        let stopped = processor.max_attempts(1).run(failing).await.unwrap_err();

        broker.kill_node(1).await.unwrap();
        let producer = builder(&broker).spawn_producer_local().unwrap();
        drop(producer.try_enqueue(Output::to("t")).unwrap());
        let unflushed = producer.close(Duration::from_secs(1)).await.unwrap_err();

        let undecodable = Delivery::builder("t", vec![0xff_u8]).build();
        let errors: [BoxError; 8] = [
            stopped.into(),
            unflushed.into(),
            undecodable.value_str().unwrap_err().into(),
            ConsumerConfig::default()
                .set("typo", "")
                .unwrap_err()
                .into(),
            ConsumerConfig::from_properties("typo=").unwrap_err().into(),
            ControlError::Stopped.into(),
            TransactionError::Aborted(AbortCause::Requested).into(),
            AcknowledgeError::NotHeld.into(),
        ];
        for error in errors {
            assert_eq!(format!("{error:?}"), error.to_string());
        }

        let unconfigured = Consumer::builder().group_id("g").processor(["t"]);
        let error = unconfigured.run(failing).await.unwrap_err();
        assert_eq!(format!("{error:?}"), format!("{error} (Config)"));
    });
}
