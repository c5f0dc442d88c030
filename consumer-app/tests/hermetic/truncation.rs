//! Log truncation detection (KIP-320): positions are validated against the log of a new leader.

mod seeks;

use std::time::Duration;

use consumer_app::{Consumer, EpochEnd, Error, OffsetAndMetadata, PartitionError};
use test_broker::{ApiKey, BatchBuilder, Fault, RequestRecord, ResponseError, TestBroker};

use crate::support::traffic::{count, fetch_offset_of, fetch_offsets, fetches, wait_for_fetch_at};
use crate::support::{
    broker_of, builder, configured, consumer, fill_each, offsets, poll, poll_error, produce,
    produce_each, produce_many, read, reader_of, run, tp,
};

const ENDS: ApiKey = ApiKey::OffsetForLeaderEpoch;

/// Moves the leadership to `node`, whose log lacks the records from offset `end` on.
fn elect_uncleanly(broker: &TestBroker, node: i32, end: i64) {
    broker.truncate("t", 0, end).unwrap();
    broker.move_leader("t", 0, node).unwrap();
}

fn without_a_policy(broker: &TestBroker) -> Consumer {
    builder(broker)
        .set("auto.offset.reset", "none")
        .spawn_local()
        .unwrap()
}

fn truncated(offset: i64, end: Option<(i32, i64)>) -> PartitionError {
    PartitionError::LogTruncated {
        partition: tp(0),
        offset,
        leader_epoch: Some(0),
        end: end.map(|(leader_epoch, offset)| EpochEnd {
            leader_epoch,
            offset,
        }),
    }
}

fn partition_error(error: Error) -> PartitionError {
    match error {
        Error::Partition(error) => error,
        other => panic!("{other}"),
    }
}

/// The new leader receives OffsetForLeaderEpoch before its first Fetch.
#[test]
fn reading_continues_at_a_new_leader_after_one_validation() {
    run(async {
        let broker = broker_of(2, 1);
        produce(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 10).await;
        broker.clear_requests();
        broker.move_leader("t", 0, 2).unwrap();
        produce(&broker, 0, 5);
        assert_eq!(read(&mut consumer, 5).await, (10..15).collect::<Vec<_>>());
        assert_eq!((count(&broker, 1, ENDS), count(&broker, 2, ENDS)), (0, 1));
        let at_2: Vec<ApiKey> = broker
            .requests()
            .iter()
            .filter(|request| request.node == 2)
            .map(|request| request.api_key)
            .filter(|api| [ENDS, ApiKey::Fetch].contains(api))
            .collect();
        assert_eq!(at_2[..2], [ENDS, ApiKey::Fetch]);
    });
}

/// The new leader has different records from offset 7 on, and all of them must be delivered.
#[test]
fn with_a_reset_policy_reading_resumes_at_the_divergence_offset() {
    for reset in ["earliest", "latest"] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 10, 1);
            let mut consumer = reader_of(&broker, 1, &[("auto.offset.reset", reset)]).await;
            consumer.seek(&tp(0), 0).await.unwrap();
            read(&mut consumer, 10).await;
            elect_uncleanly(&broker, 2, 7);
            broker
                .produce("t", 0, ["new 7", "new 8", "new 9", "new 10"])
                .unwrap();
            let mut values = Vec::new();
            while values.len() < 4 {
                for record in &poll(&mut consumer).await {
                    let value = record.value().map(<[u8]>::to_vec);
                    values.push((record.offset(), value.unwrap_or_default()));
                }
            }
            let expected: Vec<_> = (7..11)
                .map(|offset| (offset, format!("new {offset}").into_bytes()))
                .collect();
            assert_eq!(values, expected, "{reset}");
            assert_eq!(consumer.position(&tp(0)), Some(11));
            // The reset policy was not applied.
            assert_eq!(count(&broker, 2, ApiKey::ListOffsets), 0);
        });
    }
}

/// A worker finishes the old record at offset 9 when the new ones at 7 to 9 have been delivered,
/// but not processed.
#[test]
fn a_record_that_a_truncation_has_removed_cannot_be_stored() {
    for reset in ["earliest", "none"] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 10, 1);
            let keys = [
                ("auto.offset.reset", reset),
                ("group.id", "g"),
                ("enable.auto.offset.store", "false"),
            ];
            let mut consumer = reader_of(&broker, 1, &keys).await;
            consumer.seek(&tp(0), 0).await.unwrap();
            let mut old = Vec::new();
            for _ in 0..10 {
                old.push(consumer.recv().await.unwrap());
            }
            elect_uncleanly(&broker, 2, 7);
            produce_many(&broker, 0, 3, 1);
            if reset == "none" {
                poll_error(&mut consumer).await;
                consumer.seek(&tp(0), 7).await.unwrap();
            }
            let new = consumer.recv().await.unwrap();
            read(&mut consumer, 2).await;

            consumer.store_offset(&old[6]).unwrap();
            let stored = consumer.store_offset(&old[9]);
            assert!(
                matches!(stored, Err(Error::OffsetBeyondPosition { offset: 10, .. })),
                "{reset}: {stored:?}"
            );
            consumer.store_offset(&new).unwrap();
            consumer.commit().await.unwrap();
            assert_eq!(broker.committed("g", "t", 0).unwrap().offset, 8);
        });
    }
}

/// The old records at 0 to 9 have been delivered, and then the new ones at 7 to 11.
#[test]
fn an_offset_without_its_record_does_not_pass_a_truncation_while_it_may_be_stale() {
    for (stored_before, stored_after, expected) in [
        // A worker finishes the old records.
        (5, &[6][..], 6),
        (5, &[10], 7),
        (5, &[8, 9, 10], 7),
        // It continues with the new ones.
        (5, &[10, 10], 10),
        (5, &[9, 8, 10], 10),
        (5, &[11], 11),
        // It had finished them all.
        (10, &[8], 8),
        (10, &[10], 10),
    ] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 10, 1);
            let keys = [("group.id", "g"), ("enable.auto.offset.store", "false")];
            let mut consumer = reader_of(&broker, 1, &keys).await;
            read(&mut consumer, 10).await;
            consumer.store_next_offset(&tp(0), stored_before).unwrap();
            elect_uncleanly(&broker, 2, 7);
            produce_many(&broker, 0, 5, 1);
            read(&mut consumer, 5).await;

            for offset in stored_after {
                consumer.store_next_offset(&tp(0), *offset).unwrap();
            }
            consumer.commit().await.unwrap();
            let committed = broker.committed("g", "t", 0).unwrap().offset;
            assert_eq!(committed, expected, "{stored_before}, {stored_after:?}");
        });
    }
}

/// The records at 7 to 9 are delivered three times. A truncation removes those of the second time.
#[test]
fn a_worker_does_not_store_past_a_truncation_that_follows_a_seek_or_another() {
    for seeks in [true, false] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 10, 1);
            let keys = [("group.id", "g"), ("enable.auto.offset.store", "false")];
            let mut consumer = reader_of(&broker, 1, &keys).await;
            let handle = consumer.handle();
            let store_all =
                || (8..=10).for_each(|it| handle.store_next_offset(&tp(0), it).unwrap());
            let truncate = |leader| {
                elect_uncleanly(&broker, leader, 7);
                produce_many(&broker, 0, 3, 1);
            };
            read(&mut consumer, 10).await;
            if seeks {
                store_all();
                consumer.seek(&tp(0), 7).await.unwrap();
                read(&mut consumer, 3).await;
                truncate(2);
                read(&mut consumer, 3).await;
            } else {
                for leader in [2, 1] {
                    truncate(leader);
                    read(&mut consumer, 3).await;
                }
                store_all();
            }
            for expected in [7, 10] {
                store_all();
                consumer.commit().await.unwrap();
                assert_eq!(broker.committed("g", "t", 0).unwrap().offset, expected);
            }
        });
    }
}

#[test]
fn a_truncation_below_the_previous_owners_commit_makes_no_store_stale() {
    run(async {
        let broker = broker_of(2, 1);
        produce_many(&broker, 0, 10, 1);
        let keys = [("group.id", "g"), ("enable.auto.offset.store", "false")];
        for (records, end) in [(10, 10), (2, 9)] {
            let mut consumer = reader_of(&broker, 1, &keys).await;
            read(&mut consumer, records).await;
            consumer.store_next_offset(&tp(0), end).unwrap();
            consumer.close(Duration::from_secs(5)).await.unwrap();
            assert_eq!(broker.committed("g", "t", 0).unwrap().offset, end);
            elect_uncleanly(&broker, 2, 7);
            produce_many(&broker, 0, 2, 1);
        }
    });
}

/// The removed records are evicted while their partition is paused, so the position never jumps.
#[test]
fn a_seek_long_after_a_truncation_does_not_rewind_the_commit() {
    run(async {
        let broker = broker_of(2, 4);
        produce_many(&broker, 0, 10, 1);
        let keys = [
            ("group.id", "g"),
            ("enable.auto.offset.store", "false"),
            ("buffer.memory", "1048576"),
        ];
        let mut consumer = reader_of(&broker, 4, &keys).await;
        read(&mut consumer, 10).await;
        fill_each(&broker, 0..1, 4, 100_000);
        tokio::time::sleep(Duration::from_secs(2)).await;
        consumer.pause([&tp(0)]).await.unwrap();
        elect_uncleanly(&broker, 2, 11);
        // The error for another partition makes the consumer notice the election.
        let leader = broker.leader("t", 1).unwrap().0.unwrap();
        broker.move_leader("t", 1, 3 - leader).unwrap();
        poll(&mut consumer).await;
        fill_each(&broker, 1..4, 10, 400_000);
        read(&mut consumer, 30).await;

        consumer.resume([&tp(0)]).await.unwrap();
        produce_many(&broker, 0, 39, 1);
        let delivered = read(&mut consumer, 40).await;
        assert_eq!(delivered, (10..50).collect::<Vec<_>>());
        consumer.seek(&tp(0), 45).await.unwrap();
        read(&mut consumer, 5).await;
        consumer.store_next_offset(&tp(0), 50).unwrap();
        consumer.commit().await.unwrap();
        assert_eq!(broker.committed("g", "t", 0).unwrap().offset, 50);
    });
}

#[test]
fn without_a_reset_policy_a_truncation_is_reported_with_its_offsets() {
    run(async {
        let broker = broker_of(2, 1);
        produce_many(&broker, 0, 10, 1);
        let mut consumer = without_a_policy(&broker);
        consumer.assign_at([(tp(0), 0)]).await.unwrap();
        read(&mut consumer, 10).await;
        elect_uncleanly(&broker, 2, 7);
        produce(&broker, 0, 20);
        let expected = truncated(10, Some((0, 7)));
        // Each poll returns the error again, and the position does not move.
        for _ in 0..3 {
            let error = poll_error(&mut consumer).await;
            assert!(!error.is_retriable());
            assert_eq!(partition_error(error), expected);
        }
        assert_eq!(consumer.position(&tp(0)), Some(10));
        assert_eq!(
            expected.to_string(),
            "t-0: the log was truncated below the position, offset 10: the consumed records of leader epoch 0 diverge from the \
         leader's log at offset 7 (epoch 0); seek to offset 7 to read the records that replaced them"
        );
        consumer.seek(&tp(0), 7).await.unwrap();
        assert_eq!(read(&mut consumer, 20).await, (7..27).collect::<Vec<_>>());
    });
}

/// The leader's log has no such epoch, so it cannot return a divergence offset.
#[test]
fn an_unknown_epoch_resets_or_is_reported_without_a_divergence_offset() {
    for reset in ["earliest", "none"] {
        run(async {
            let broker = broker_of(2, 1);
            let mut consumer = reader_of(&broker, 1, &[("auto.offset.reset", reset)]).await;
            broker.produce("t", 0, ["old 0", "old 1"]).unwrap();
            consumer.seek_with_epoch(&tp(0), 2, 77).await.unwrap();
            if reset == "none" {
                let expected = PartitionError::LogTruncated {
                    partition: tp(0),
                    offset: 2,
                    leader_epoch: Some(77),
                    end: None,
                };
                assert_eq!(partition_error(poll_error(&mut consumer).await), expected);
            } else {
                assert_eq!(read(&mut consumer, 2).await, [0, 1]);
            }
        });
    }
}

#[test]
fn buffered_records_are_delivered_before_a_truncation_is_handled() {
    for reset in ["earliest", "none"] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 10, 1);
            let settings = [("auto.offset.reset", reset), ("max.poll.records", "3")];
            let mut consumer = configured(&broker, &settings);
            consumer.assign_at([(tp(0), 0)]).await.unwrap();
            wait_for_fetch_at(&broker, &tp(0), 10).await;
            elect_uncleanly(&broker, 2, 7);
            produce(&broker, 0, 2);
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert_eq!(read(&mut consumer, 10).await, (0..10).collect::<Vec<_>>());
            if reset == "none" {
                let error = poll_error(&mut consumer).await;
                assert_eq!(partition_error(error), truncated(10, Some((0, 7))));
            } else {
                assert_eq!(read(&mut consumer, 2).await, [7, 8]);
            }
        });
    }
}

/// The new leader receives no Fetch until the validation has succeeded.
#[test]
fn a_partition_whose_validation_fails_is_not_fetched_and_not_reset() {
    run(async {
        let broker = broker_of(2, 1);
        produce(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 10).await;
        let fault = broker.inject(
            Fault::error(ResponseError::FencedLeaderEpoch)
                .on(ENDS)
                .times(3),
        );
        broker.move_leader("t", 0, 2).unwrap();
        broker.clear_requests();
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [10]);
        assert_eq!(broker.fault_hits(fault), 3);
        let requests = broker.requests();
        let index = |wanted: &dyn Fn(&RequestRecord) -> bool| requests.iter().position(wanted);
        let fetched = index(&|request| request.node == 2 && request.api_key == ApiKey::Fetch);
        let validated = requests.iter().rposition(|request| request.api_key == ENDS);
        assert!(validated < fetched, "{validated:?} {fetched:?}");
        assert_eq!(count(&broker, 2, ApiKey::ListOffsets), 0);
    });
}

#[test]
fn an_unauthorized_validation_is_reported_and_retried() {
    run(async {
        let broker = broker_of(2, 1);
        produce(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 10).await;
        let fault = broker.inject(Fault::error(ResponseError::TopicAuthorizationFailed).on(ENDS));
        broker.move_leader("t", 0, 2).unwrap();
        produce(&broker, 0, 1);
        let error = partition_error(poll_error(&mut consumer).await);
        assert!(
            matches!(error, PartitionError::TopicAuthorizationFailed { .. }),
            "{error}"
        );
        broker.remove_fault(fault);
        loop {
            match consumer.poll(Duration::from_secs(5)).await {
                Ok(records) if records.is_empty() => {}
                Ok(records) => break assert_eq!(offsets(&records), [10]),
                Err(error) => assert!(matches!(
                    partition_error(error),
                    PartitionError::TopicAuthorizationFailed { .. }
                )),
            }
        }
    });
}

#[test]
fn validation_is_skipped_without_offset_for_leader_epoch_v3() {
    for versions in [None, Some(0..=2)] {
        run(async {
            let broker = TestBroker::builder().nodes(2).topic("t", 1);
            let broker = match versions {
                Some(versions) => broker.api_versions(ENDS, versions),
                None => broker.without_api(ENDS),
            };
            let broker = broker.start_in_memory().unwrap();
            produce(&broker, 0, 10);
            let mut consumer = reader_of(&broker, 1, &[]).await;
            read(&mut consumer, 10).await;
            broker.move_leader("t", 0, 2).unwrap();
            produce(&broker, 0, 5);
            assert_eq!(read(&mut consumer, 5).await, (10..15).collect::<Vec<_>>());
            assert_eq!(count(&broker, 2, ENDS), 0);
        });
    }
}

/// One OffsetForLeaderEpoch request covers all partitions that moved to a node.
#[test]
fn partitions_that_move_together_are_validated_together() {
    run(async {
        let broker = broker_of(2, 40);
        let mut consumer = consumer(&broker);
        consumer
            .assign(crate::support::partitions(40))
            .await
            .unwrap();
        produce_each(&broker, 0..40, 1);
        read(&mut consumer, 40).await;
        broker.clear_requests();
        for partition in 0..40 {
            broker.move_leader("t", partition, 2).unwrap();
            produce(&broker, partition, 1);
        }
        read(&mut consumer, 40).await;
        let validations = count(&broker, 2, ENDS);
        // The partitions that node 2 already led learn their new epochs separately, which can add
        // requests.
        assert!((1..=4).contains(&validations), "{validations}");
        assert_eq!(count(&broker, 1, ENDS), 0);
    });
}

#[test]
fn a_seek_with_an_epoch_is_validated_before_the_first_fetch() {
    run(async {
        let broker = broker_of(2, 1);
        produce_many(&broker, 0, 10, 1);
        elect_uncleanly(&broker, 2, 5);
        produce(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        consumer.seek_with_epoch(&tp(0), 10, 0).await.unwrap();
        assert_eq!(read(&mut consumer, 10).await, (5..15).collect::<Vec<_>>());
        // Offset 10 is never fetched, whether the seek or the metadata comes first.
        assert!(!fetch_offsets(&broker, &tp(0)).contains(&10));
        // A position that the leader's log confirms does not move.
        consumer.seek_with_epoch(&tp(0), 8, 1).await.unwrap();
        assert_eq!(read(&mut consumer, 7).await, (8..15).collect::<Vec<_>>());
        let rejected = consumer.seek_with_epoch(&tp(0), -1, 1).await;
        assert!(matches!(rejected, Err(Error::NegativeOffset { .. })));
    });
}

/// As with Java's `seek(TopicPartition, OffsetAndMetadata)`, the result of `committed` can be
/// passed to a seek, including its leader epoch.
#[test]
fn a_seek_to_a_committed_offset_is_validated() {
    run(async {
        let broker = broker_of(2, 1);
        produce_many(&broker, 0, 10, 1);
        let mut consumer = builder(&broker).set("group.id", "g").spawn_local().unwrap();
        consumer.assign_at([(tp(0), 0)]).await.unwrap();
        read(&mut consumer, 10).await;
        let stored = OffsetAndMetadata {
            offset: 10,
            leader_epoch: Some(0),
            metadata: "of Tuesday".into(),
        };
        let offsets = [(tp(0), stored.clone())];
        consumer.commit_offsets(offsets).await.unwrap();
        let committed = consumer.committed([&tp(0)]).await.unwrap();
        let committed = committed[&tp(0)].clone().unwrap();
        assert_eq!(committed, stored);
        consumer.seek(&tp(0), 3).await.unwrap();
        let sought = consumer.seek_with_metadata(&tp(0), &committed);
        sought.await.unwrap();
        assert_eq!(consumer.position(&tp(0)), Some(10));
        // The next commit has the leader epoch of the seek, but not its metadata.
        consumer.commit().await.unwrap();
        let again = consumer.committed([&tp(0)]).await.unwrap();
        let again = again[&tp(0)].clone().unwrap();
        assert_eq!((again.offset, again.leader_epoch), (10, Some(0)));
        assert_eq!(again.metadata, "");

        elect_uncleanly(&broker, 2, 5);
        produce(&broker, 0, 10);
        assert_eq!(read(&mut consumer, 10).await, (5..15).collect::<Vec<_>>());
        broker.clear_requests();
        let sought = consumer.seek_with_metadata(&tp(0), &committed);
        sought.await.unwrap();
        assert_eq!(read(&mut consumer, 10).await, (5..15).collect::<Vec<_>>());
        assert_eq!(count(&broker, 2, ENDS), 1);
        assert!(!fetch_offsets(&broker, &tp(0)).contains(&10));
        // An offset without a leader epoch is not validated.
        let plain = OffsetAndMetadata::from(10);
        let sought = consumer.seek_with_metadata(&tp(0), &plain);
        sought.await.unwrap();
        assert_eq!(read(&mut consumer, 5).await, (10..15).collect::<Vec<_>>());
        assert_eq!(count(&broker, 2, ENDS), 1);

        let before_all = OffsetAndMetadata::from(-1);
        let rejected = consumer.seek_with_metadata(&tp(0), &before_all).await;
        assert!(matches!(rejected, Err(Error::NegativeOffset { .. })));
        let unassigned = consumer.seek_with_metadata(&tp(1), &plain).await;
        assert!(matches!(unassigned, Err(Error::NoPosition { .. })));
    });
}

/// The result of a validation is ignored if the application has sought elsewhere since the request
/// was sent.
#[test]
fn a_seek_overrides_a_validation_in_flight() {
    run(async {
        let broker = broker_of(2, 1);
        produce_many(&broker, 0, 10, 1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 10).await;
        broker.inject(Fault::delay(Duration::from_secs(3)).on(ENDS));
        elect_uncleanly(&broker, 2, 5);
        broker
            .wait_for_requests(|requests| requests.iter().any(|request| request.api_key == ENDS))
            .await;
        consumer.seek(&tp(0), 2).await.unwrap();
        assert_eq!(read(&mut consumer, 3).await, [2, 3, 4]);
        tokio::time::sleep(Duration::from_secs(5)).await;
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [5]);
        let again = fetches(&broker);
        let again = again
            .iter()
            .filter(|(_, fetch)| fetch_offset_of(fetch, &tp(0)) == Some(5));
        assert!(again.count() >= 1);
    });
}

/// A commit includes the leader epoch of the last record. The next consumer validates that offset
/// before its first Fetch.
#[test]
fn a_committed_position_in_a_truncated_log_is_not_trusted() {
    for reset in ["earliest", "none"] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 10, 1);
            let member = || {
                builder(&broker)
                    .set("group.id", "g")
                    .set("auto.offset.reset", reset)
                    .spawn_local()
                    .unwrap()
            };
            let mut first = member();
            first.assign_at([(tp(0), 0)]).await.unwrap();
            read(&mut first, 10).await;
            first.commit().await.unwrap();
            first.close(Duration::from_secs(1)).await.unwrap();
            let committed = broker.committed("g", "t", 0).unwrap();
            assert_eq!((committed.offset, committed.leader_epoch), (10, 0));

            elect_uncleanly(&broker, 2, 9);
            produce(&broker, 0, 5);
            broker.clear_requests();
            let mut second = member();
            second.assign([tp(0)]).await.unwrap();
            if reset == "none" {
                let error = poll_error(&mut second).await;
                assert_eq!(partition_error(error), truncated(10, Some((0, 9))));
                assert_eq!(fetch_offsets(&broker, &tp(0)), [0; 0]);
            } else {
                assert_eq!(read(&mut second, 5).await, (9..14).collect::<Vec<_>>());
                assert_eq!(fetch_offsets(&broker, &tp(0))[0], 9);
            }
            // The reset policy was not applied.
            assert_eq!(count(&broker, 2, ApiKey::ListOffsets), 0);
        });
    }
}

/// Java's `CompletedFetch` takes the position's epoch from every batch that it passes. An older
/// epoch would look like a truncation to the next owner, and without an epoch that owner would not
/// detect one.
#[test]
fn a_commit_has_the_leader_epoch_of_the_last_batch_even_if_it_was_skipped() {
    let transactional = |producer| BatchBuilder::new().producer(producer, 0, 0).transactional();
    let marker = |producer, commit| BatchBuilder::end_transaction(producer, 0, commit);
    let committed = || vec![transactional(1).record("a"), marker(1, true)];
    let aborted = || {
        let plain = BatchBuilder::new().record("a");
        vec![plain, transactional(2).record("b"), marker(2, false)]
    };
    // `None` is `poll_batches`; a limit of 1 leaves the skipped batches to a poll of their own.
    for max_poll_records in [Some("500"), Some("1"), None] {
        for batches in [committed(), aborted()] {
            run(async {
                let broker = broker_of(2, 1);
                let end = batches.len() as i64;
                for (offset, batch) in (0..).zip(batches) {
                    if offset == 1 {
                        broker.move_leader("t", 0, 2).unwrap();
                    }
                    let batch = batch.base_offset(offset).leader_epoch((offset > 0).into());
                    broker.append_raw("t", 0, &batch.build()).unwrap();
                }
                let keys = [
                    ("group.id", "g"),
                    ("isolation.level", "read_committed"),
                    ("max.poll.records", max_poll_records.unwrap_or("500")),
                ];
                let mut consumer = configured(&broker, &keys);
                consumer.assign_at([(tp(0), 0)]).await.unwrap();
                let wait = Duration::from_secs(1);
                for _ in 0..2 {
                    match max_poll_records {
                        Some(_) => drop(consumer.poll(wait).await.unwrap()),
                        None => drop(consumer.poll_batches(wait).await.unwrap()),
                    }
                }
                consumer.commit().await.unwrap();
                let stored = broker.committed("g", "t", 0).unwrap();
                let stored = (stored.offset, stored.leader_epoch);
                assert_eq!(stored, (end, 1), "{max_poll_records:?}");
            });
        }
    }
}
