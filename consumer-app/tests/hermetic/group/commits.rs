//! Which offsets are committed, in which order, and when not.

use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, GroupError, OffsetAndMetadata};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use super::support::{
    Listener, Protocol, automatic, commits_of, committed, each, each_of, group_error, joined,
    joins, leaves, manual, member_id, members, offset_requests, read, request_count,
};
use crate::support::{broker, broker_of, broker_with, poll, produce, run, settle, tp};

/// Returns a broker with `total` records in one partition, and a member that has read `count` of
/// them, one per poll. `builder` is [`manual`] or [`automatic`].
async fn after_reading(
    count: usize,
    total: usize,
    builder: fn(&TestBroker, Protocol) -> ConsumerBuilder,
    protocol: Protocol,
) -> (TestBroker, Consumer) {
    let broker = broker_with(&[total]);
    let mut consumer = joined(builder(&broker, protocol), 1).await;
    read(&mut consumer, count).await;
    (broker, consumer)
}

/// Returns a broker with 30 records, and an auto-committing member whose latest poll has returned
/// the first ten.
async fn after_first_poll(protocol: Protocol) -> (TestBroker, Consumer) {
    let broker = broker_with(&[30]);
    let builder = automatic(&broker, protocol).set("max.poll.records", "10");
    let mut consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    while consumer.position(&tp(0)) != Some(10) {
        consumer.poll(Duration::from_millis(100)).await.unwrap();
    }
    (broker, consumer)
}

#[test]
fn offset_metadata_and_epoch_are_read_back_as_committed() {
    each(|protocol| async move {
        let broker = broker_with(&[5, 0]);
        let mut consumer = joined(manual(&broker, protocol), 2).await;
        let offset = OffsetAndMetadata {
            offset: 3,
            leader_epoch: Some(0),
            metadata: "dot \u{2022}".into(),
        };
        let empty = OffsetAndMetadata::from(0);
        let both = [(tp(0), offset.clone()), (tp(1), empty.clone())];
        consumer.commit_offsets(both).await.unwrap();
        let found = consumer.committed(&[tp(0), tp(1)]).await.unwrap();
        assert_eq!(found[&tp(0)].as_ref(), Some(&offset));
        assert_eq!(found[&tp(1)].as_ref(), Some(&empty));
        let stored = broker.committed("g", "t", 0).unwrap();
        assert_eq!(
            (stored.leader_epoch, &*stored.metadata),
            (0, "dot \u{2022}")
        );
        assert_eq!(consumer.all_committed().await.unwrap().len(), 2);
        consumer.close(Duration::from_secs(1)).await.unwrap();
    });
}

/// Starts 1,000 commits without awaiting any of them.
#[test]
fn an_older_commit_never_overwrites_a_newer_one() {
    each(|protocol| async move {
        let broker = broker(1);
        let consumer = joined(manual(&broker, protocol), 1).await;
        let fault = Fault::delay(Duration::from_millis(30)).on(ApiKey::OffsetCommit);
        broker.inject(fault);
        let mut commits = Vec::new();
        for offset in 0..1000 {
            commits.push(consumer.commit_offsets([(tp(0), offset)]));
            if offset % 97 == 0 {
                settle().await;
            }
        }
        // The last commit is awaited first, and the earlier ones must not overwrite its offset.
        commits.pop().unwrap().await.unwrap();
        assert_eq!(committed(&broker, 0), Some(999));
        for commit in commits {
            commit.await.unwrap();
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(committed(&broker, 0), Some(999));
        let sent = commits_of(&broker, 0);
        assert!(sent.is_sorted(), "{sent:?}");
        assert!(sent.len() < 20, "{sent:?}");
    });
}

#[test]
fn a_thousand_pending_commits_survive_the_loss_of_the_coordinator() {
    each(|protocol| async move {
        let broker = broker_of(2, 1);
        let consumer = joined(manual(&broker, protocol), 1).await;
        let node = broker.coordinator("g").unwrap();
        broker.inject(Fault::silence().on(ApiKey::OffsetCommit).times(1));
        let commits: Vec<_> = (0..1000)
            .map(|offset| consumer.commit_offsets([(tp(0), offset)]))
            .collect();
        settle().await;
        broker.move_coordinator("g", 3 - node).unwrap();
        broker.kill_node(node).await.unwrap();
        for commit in commits {
            commit.await.unwrap();
        }
        assert_eq!(committed(&broker, 0), Some(999));
    });
}

#[test]
fn a_commit_is_retried_after_retriable_errors() {
    for error in [
        ResponseError::NotCoordinator,
        ResponseError::CoordinatorNotAvailable,
        ResponseError::CoordinatorLoadInProgress,
        ResponseError::RequestTimedOut,
        ResponseError::UnknownTopicOrPartition,
    ] {
        each(|protocol| async move {
            let (broker, mut consumer) = after_reading(3, 3, manual, protocol).await;
            let fault = Fault::error(error).on(ApiKey::OffsetCommit).times(2);
            let fault = broker.inject(fault);
            broker.clear_requests();
            consumer.commit().await.unwrap();
            assert_eq!(broker.fault_hits(fault), 2, "{error:?}");
            assert_eq!(committed(&broker, 0), Some(3), "{error:?}");
            // The error does not affect the membership.
            assert_eq!(consumer.assignment(), [tp(0)]);
            assert_eq!(joins(&broker), 0);
            consumer.close(Duration::from_secs(1)).await.unwrap();
        });
    }
}

#[test]
fn permanent_commit_errors_map_to_their_variants() {
    for (error, is_failed) in [
        (ResponseError::OffsetMetadataTooLarge, false),
        (ResponseError::InvalidCommitOffsetSize, false),
        (ResponseError::TopicAuthorizationFailed, false),
        (ResponseError::UnknownMemberId, true),
        (ResponseError::IllegalGeneration, true),
    ] {
        each(|protocol| async move {
            let broker = broker(1);
            let consumer = joined(manual(&broker, protocol), 1).await;
            let fault = Fault::error(error).on(ApiKey::OffsetCommit).times(1);
            broker.inject(fault);
            let reported = group_error(consumer.commit_offsets([(tp(0), 0)]).await);
            match reported {
                GroupError::CommitFailed { .. } => assert!(is_failed, "{error:?}"),
                GroupError::OffsetRefused { partition, .. } => {
                    assert!(!is_failed, "{error:?}");
                    assert_eq!(partition, tp(0));
                }
                other => panic!("{error:?}: {other}"),
            }
        });
    }
}

/// The member discards its old assignment and positions. It keeps its member id after
/// `ILLEGAL_GENERATION`, and always under KIP-848, where the client generates the id.
#[test]
fn a_member_rejoins_when_a_commit_reveals_its_removal() {
    for (error, protocols, keeps_id) in [
        (
            ResponseError::UnknownMemberId,
            &Protocol::CLASSIC[..],
            false,
        ),
        (ResponseError::IllegalGeneration, &Protocol::CLASSIC, true),
        (ResponseError::UnknownMemberId, &[Protocol::Consumer], true),
        (
            ResponseError::FencedMemberEpoch,
            &[Protocol::Consumer],
            true,
        ),
    ] {
        each_of(protocols, |protocol| async move {
            let (broker, mut consumer) = after_reading(1, 2, manual, protocol).await;
            let id = member_id(&broker);
            broker.clear_requests();
            if error == ResponseError::UnknownMemberId {
                assert!(broker.expel_member("g", &id));
            } else {
                broker.inject(Fault::error(error).on(ApiKey::OffsetCommit).times(1));
            }
            group_error(consumer.commit().await);
            // The group has no committed offset, so the member starts at the beginning.
            assert_eq!(read(&mut consumer, 2).await, [(tp(0), 0), (tp(0), 1)]);
            assert_eq!(member_id(&broker) == id, keeps_id, "{error:?}");
            assert!(joins(&broker) > 0);
        });
    }
}

#[test]
fn a_commit_from_outside_an_active_group_says_that_its_members_must_stop() {
    each(|protocol| async move {
        let (broker, _member) = after_reading(1, 2, manual, protocol).await;
        let tool = manual(&broker, protocol).spawn_local().unwrap();
        let error = group_error(tool.commit_offsets([(tp(0), 1)]).await).to_string();
        assert!(error.contains("stop the group's members"), "{error}");
        assert_eq!(committed(&broker, 0), None);
    });
}

#[test]
fn a_commit_of_a_removed_member_fails_and_stores_nothing() {
    each(|protocol| async move {
        let (broker, consumer) = after_reading(1, 2, manual, protocol).await;
        assert!(broker.expel_member("g", &member_id(&broker)));
        let error = group_error(consumer.commit().await);
        assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
        assert!(!error.is_retriable());
        assert_eq!(committed(&broker, 0), None);
    });
}

#[test]
fn a_commit_with_an_unassigned_partition_is_rejected() {
    each(|protocol| async move {
        let broker = broker(4);
        broker.set_committed("g", "t", 3, 200).unwrap();
        let mut one = joined(manual(&broker, protocol), 4).await;
        let mut two = manual(&broker, protocol).spawn_local().unwrap();
        two.subscribe(["t"]).await.unwrap();
        while two.assignment().is_empty() {
            one.poll(Duration::from_millis(100)).await.unwrap();
            two.poll(Duration::from_millis(100)).await.unwrap();
        }
        let gone = two.assignment()[0].clone();
        assert!(!one.assignment().contains(&gone));
        for foreign in [gone, tp(9)] {
            let offsets = [(one.assignment()[0].clone(), 1), (foreign.clone(), 100)];
            let error = group_error(one.commit_offsets(offsets).await);
            let GroupError::NotAssigned { partition, .. } = &error else {
                panic!("{error}");
            };
            assert_eq!(*partition, foreign);
            assert!(error.to_string().contains(&foreign.to_string()));
        }
        // The assigned partition in the same call was not committed either.
        assert_eq!(request_count(&broker, ApiKey::OffsetCommit), 0);
        assert_eq!(committed(&broker, 3), Some(200));
    });
}

#[test]
fn auto_commit_covers_only_processed_records() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_first_poll(protocol).await;
        // The application is still processing the first ten records.
        tokio::time::sleep(Duration::from_secs(30)).await;
        let before = commits_of(&broker, 0);
        assert!(before.iter().all(|&offset| offset == 0), "{before:?}");
        assert_eq!(poll(&mut consumer).await.len(), 10);
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(committed(&broker, 0), Some(10));
        // Each poll marks the previous poll's records as processed.
        assert_eq!(poll(&mut consumer).await.len(), 10);
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(committed(&broker, 0), Some(20));
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(30));
    });
}

/// A manual commit can be ahead of the records that auto-commit considers processed. Auto-commit
/// must not move the offset back.
#[test]
fn auto_commit_never_undoes_a_manual_commit() {
    each(|protocol| async move {
        let (broker, consumer) = after_first_poll(protocol).await;
        consumer.commit().await.unwrap();
        tokio::time::sleep(Duration::from_secs(12)).await;
        assert_eq!(committed(&broker, 0), Some(10));
        assert!(commits_of(&broker, 0).is_sorted());
    });
}

#[test]
fn without_a_position_nothing_is_committed() {
    each(|protocol| async move {
        let broker = broker(1);
        broker.inject(Fault::silence().on(ApiKey::ListOffsets));
        let _consumer = joined(automatic(&broker, protocol), 1).await;
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(request_count(&broker, ApiKey::OffsetCommit), 0);
    });
}

#[test]
fn only_one_auto_commit_is_in_flight_at_a_time() {
    each(|protocol| async move {
        let broker = broker_with(&[2]);
        let builder = automatic(&broker, protocol).set("auto.commit.interval.ms", "100");
        let mut consumer = joined(builder, 1).await;
        read(&mut consumer, 1).await;
        broker.inject(Fault::delay(Duration::from_millis(350)).on(ApiKey::OffsetCommit));
        settle().await;
        broker.clear_requests();
        tokio::time::sleep(Duration::from_secs(7)).await;
        let sent = request_count(&broker, ApiKey::OffsetCommit);
        assert!((18..=21).contains(&sent), "{sent}");
    });
}

#[test]
fn a_failed_auto_commit_is_retried_with_the_newest_offset() {
    each(|protocol| async move {
        let broker = broker_with(&[3]);
        let mut consumer = joined(
            automatic(&broker, protocol).set("retry.backoff.ms", "1000"),
            1,
        )
        .await;
        read(&mut consumer, 2).await;
        let fault = Fault::error(ResponseError::CoordinatorLoadInProgress);
        let fault = broker.inject(fault.on(ApiKey::OffsetCommit).times(1));
        while broker.fault_hits(fault) == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        read(&mut consumer, 1).await;
        broker.clear_requests();
        tokio::time::sleep(Duration::from_millis(400)).await;
        assert_eq!(request_count(&broker, ApiKey::OffsetCommit), 0);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(commits_of(&broker, 0), [2]);
    });
}

#[test]
fn close_commits_the_delivered_records() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_reading(7, 10, automatic, protocol).await;
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(7));
    });
}

/// Dropping the consumer acts like a crash: the records of the last poll are redelivered.
#[test]
fn dropping_the_consumer_does_not_commit_the_last_poll() {
    each(|protocol| async move {
        let (broker, consumer) = after_reading(7, 10, automatic, protocol).await;
        drop(consumer);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(committed(&broker, 0), Some(6));
        let mut next = joined(automatic(&broker, protocol), 1).await;
        assert_eq!(read(&mut next, 1).await, [(tp(0), 6)]);
    });
}

#[test]
fn the_commit_on_close_rediscovers_the_coordinator() {
    for error in [
        ResponseError::NotCoordinator,
        ResponseError::CoordinatorNotAvailable,
    ] {
        each(|protocol| async move {
            let (broker, mut consumer) = after_reading(10, 10, automatic, protocol).await;
            broker.clear_requests();
            broker.inject(Fault::error(error).on(ApiKey::OffsetCommit).times(1));
            consumer.close(Duration::from_secs(5)).await.unwrap();
            assert_eq!(committed(&broker, 0), Some(10));
            let expected = [
                ApiKey::OffsetCommit,
                ApiKey::FindCoordinator,
                ApiKey::OffsetCommit,
            ];
            assert_eq!(offset_requests(&broker), expected, "{error:?}");
            assert_eq!(leaves(&broker), 1);
        });
    }
}

#[test]
fn a_manual_assignment_starts_at_the_committed_offsets() {
    each(|protocol| async move {
        let broker = broker_with(&[10, 10]);
        broker.set_committed("g", "t", 0, 4).unwrap();
        let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
        consumer.assign([tp(0), tp(1)]).await.unwrap();
        let mut received = read(&mut consumer, 16).await;
        received.sort();
        assert_eq!(received[0], (tp(0), 4));
        assert_eq!(received[6], (tp(1), 0));
        // A consumer with manual assignment commits without a member id or generation.
        consumer.commit_offsets([(tp(0), 5)]).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(5));
        for request in broker.requests_of(ApiKey::OffsetCommit) {
            match request.summary {
                test_broker::RequestSummary::OffsetCommit {
                    member, generation, ..
                } => assert_eq!((&*member, generation), ("", -1)),
                other => panic!("{other:?}"),
            }
        }
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(
            (committed(&broker, 0), committed(&broker, 1)),
            (Some(10), Some(10))
        );
        assert_eq!(joins(&broker), 0);
        assert_eq!(leaves(&broker), 0);
    });
}

#[test]
fn a_partition_without_a_commit_or_reset_policy_is_reported() {
    each(|protocol| async move {
        let broker = broker(2);
        broker.set_committed("g", "t", 0, 0).unwrap();
        produce(&broker, 0, 1);
        let builder = manual(&broker, protocol).set("auto.offset.reset", "none");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let mut reported = Vec::new();
        let mut received = 0;
        for _ in 0..20 {
            match consumer.poll(Duration::from_millis(200)).await {
                Ok(records) => received += records.len(),
                Err(error) => reported.push(error.to_string()),
            }
        }
        assert_eq!(received, 1);
        assert!(
            reported.iter().all(|error| error.contains("t-1")),
            "{reported:?}"
        );
        assert!(!reported.is_empty());
    });
}

/// The member's position is stale, because another member has committed further in the meantime.
#[test]
fn a_removed_member_cannot_commit_its_stale_position() {
    run(async {
        let broker = broker_with(&[10]);
        let listener = Listener::default();
        let builder = manual(&broker, Protocol::Consumer).rebalance_listener(listener.clone());
        let mut consumer = joined(builder, 1).await;
        assert_eq!(read(&mut consumer, 1).await, [(tp(0), 0)]);
        assert!(broker.expel_member("g", &member_id(&broker)));
        broker.set_committed("g", "t", 0, 7).unwrap();
        // A heartbeat reveals the removal. The member rejoins only after a poll has called its
        // listener.
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(members(&broker), 0);
        let error = group_error(consumer.commit().await);
        assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
        assert_eq!(committed(&broker, 0), Some(7));
        // After `lost`, the member resumes at the group's committed offset.
        assert_eq!(read(&mut consumer, 1).await, [(tp(0), 7)]);
        let calls = listener.calls().into_iter().map(|(call, _)| call);
        let calls: Vec<_> = calls.filter(|call| *call != "assigned").collect();
        assert_eq!(calls, ["lost"]);
    });
}

#[test]
fn a_commit_uses_the_positions_at_the_time_of_the_call() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_reading(2, 5, manual, protocol).await;
        let commit = consumer.commit();
        // This poll is served from records that the reader holds, so no actor runs between it and
        // the commit.
        assert_eq!(poll(&mut consumer).await.len(), 1);
        commit.await.unwrap();
        assert_eq!(committed(&broker, 0), Some(2), "{protocol:?}");
        // The `resume` makes the buffer actor run before the coordinator actor. The commit must
        // still ignore the later seek.
        drop(consumer.resume([&tp(0)]));
        drop(consumer.commit());
        drop(consumer.seek(&tp(0), 0));
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(committed(&broker, 0), Some(3), "{protocol:?}");
        // A seek before the commit does change the committed offset.
        drop(consumer.seek(&tp(0), 1));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 0), Some(1), "{protocol:?}");
    });
}

#[test]
fn close_first_completes_earlier_calls() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_reading(4, 5, manual, protocol).await;
        drop(consumer.seek(&tp(0), 1));
        drop(consumer.commit());
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(1), "{protocol:?}");
    });
}

/// A member with a listener keeps its partitions while it processes records, so it can still commit
/// them.
#[test]
fn a_member_with_a_listener_can_commit_during_a_rebalance() {
    struct Silent;
    impl consumer_app::RebalanceListener for Silent {}

    each(|protocol| async move {
        let broker = broker_with(&[5]);
        let builder = manual(&broker, protocol).rebalance_listener(Silent);
        let mut one = joined(builder, 1).await;
        read(&mut one, 2).await;
        let mut two = joined(manual(&broker, protocol), 0).await;
        // In an eager group, the rebalance now waits to revoke all partitions of the first member.
        tokio::time::sleep(Duration::from_secs(10)).await;
        one.commit().await.unwrap();
        assert_eq!(committed(&broker, 0), Some(2));
        one.close(Duration::from_secs(1)).await.unwrap();
        assert_eq!(read(&mut two, 1).await, [(tp(0), 2)]);
    });
}

/// The check is local because a broker closes the connection on a request that it cannot parse,
/// which fails the other requests on it.
#[test]
fn commit_metadata_too_long_to_encode_is_rejected_at_once() {
    each(|protocol| async move {
        let broker = broker(1);
        let consumer = joined(manual(&broker, protocol), 1).await;
        let offset = OffsetAndMetadata {
            metadata: "x".repeat(40_000),
            ..3.into()
        };
        let begun = tokio::time::Instant::now();
        let error = group_error(consumer.commit_offsets([(tp(0), offset)]).await);
        let GroupError::OffsetRefused { partition, .. } = &error else {
            panic!("{error}");
        };
        assert_eq!((partition, error.is_retriable()), (&tp(0), false));
        assert!(begun.elapsed() < Duration::from_secs(1));
    });
}
