//! A member's commit omits the offsets that the group already has from it, and no others.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, ConsumerBuilder, GroupError, OffsetAndMetadata};
use futures_util::StreamExt;
use test_broker::{ApiKey, Fault, RequestSummary, ResponseError, TestBroker};
use tokio::time::sleep;

use super::support::{
    Listener, Protocol, automatic, committed, each, each_of, group_error, joined, manual,
    member_id, owns, read,
};
use crate::support::{broker, partitions, produce, settle, tp};

const SECOND: Duration = Duration::from_secs(1);
const RETENTION: Duration = Duration::from_secs(60);

/// With this many partitions, no renewal is due within four seconds of a commit.
const COUNT: i32 = 400;

/// Returns the partition numbers of the OffsetCommit requests since the last call.
fn take_sent(broker: &TestBroker) -> Vec<i32> {
    let requests = broker.requests_of(ApiKey::OffsetCommit).into_iter();
    broker.clear_requests();
    let offsets = requests.flat_map(|request| match request.summary {
        RequestSummary::OffsetCommit { offsets, .. } => offsets,
        other => panic!("{other:?}"),
    });
    offsets.map(|(name, _)| name.partition()).collect()
}

async fn positioned(consumer: &mut Consumer) {
    let names = consumer.assignment();
    while names.iter().any(|name| consumer.position(name).is_none()) {
        assert!(consumer.poll(SECOND / 10).await.unwrap().is_empty());
    }
}

/// Returns the only member of a group that has the offset 0 for each of the `count` partitions.
async fn started(broker: &TestBroker, builder: ConsumerBuilder, count: i32) -> Consumer {
    for partition in 0..count {
        broker.set_committed("g", "t", partition, 0).unwrap();
    }
    let mut consumer = joined(builder, count as usize).await;
    positioned(&mut consumer).await;
    consumer
}

/// Returns a member that has committed all partitions, with the offset 3 for partitions 7 and 8.
async fn after_a_commit(
    builder: impl Fn(&TestBroker) -> ConsumerBuilder,
) -> (TestBroker, Consumer) {
    let broker = broker(COUNT);
    let mut consumer = started(&broker, builder(&broker), COUNT).await;
    advance(&broker, &mut consumer, &[7, 7, 7, 8, 8, 8]).await;
    consumer.commit().await.unwrap();
    broker.clear_requests();
    (broker, consumer)
}

/// Produces and reads one record for each entry of `partitions`, and stores its offset if the
/// consumer needs that.
async fn advance(broker: &TestBroker, consumer: &mut Consumer, partitions: &[i32]) {
    for partition in partitions {
        produce(broker, *partition, 1);
        let (name, offset) = read(consumer, 1).await.remove(0);
        if !consumer.config().enable_auto_offset_store() {
            consumer.store_next_offset(&name, offset + 1).unwrap();
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Way {
    Awaited,
    /// The next commit begins before the response to this one.
    Pipelined,
    Stored,
    Automatic,
    /// Automatic commits begin while a call is in flight.
    Mixed,
}

sweep!(
    long,
    the_offsets_sent_per_record_do_not_grow_with_the_assignment
);
fn the_offsets_sent_per_record_do_not_grow_with_the_assignment(sweep: &Sweep) {
    for way in [
        Way::Awaited,
        Way::Pipelined,
        Way::Stored,
        Way::Automatic,
        Way::Mixed,
    ] {
        each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
            let mut sent = Vec::new();
            for count in [100, 1000] {
                let broker = broker(count);
                let builder = match way {
                    Way::Awaited | Way::Pipelined => manual(&broker, protocol),
                    Way::Stored => manual(&broker, protocol).enable_auto_offset_store(false),
                    Way::Automatic | Way::Mixed => {
                        automatic(&broker, protocol).set("auto.commit.interval.ms", "200")
                    }
                };
                let mut consumer = started(&broker, builder, count).await;
                broker.inject(Fault::delay(SECOND * 3 / 10).on(ApiKey::OffsetCommit));
                for round in 0..25 {
                    if round == 5 {
                        broker.clear_requests();
                    }
                    advance(&broker, &mut consumer, &[7]).await;
                    match way {
                        Way::Awaited | Way::Stored | Way::Mixed => consumer.commit().await.unwrap(),
                        Way::Pipelined => drop(consumer.commit()),
                        Way::Automatic => {}
                    }
                    if matches!(way, Way::Pipelined | Way::Automatic) {
                        sleep(SECOND / 4).await;
                    }
                }
                sent.push(take_sent(&broker).len());
                consumer.close(SECOND * 5).await.unwrap();
                assert_eq!(committed(&broker, 7), Some(25), "{way:?}");
            }
            assert!(sent[1] <= sent[0] * 3, "{way:?}: {sent:?}");
        });
    }
}

sweep!(idle_partition_streams_commit_no_more_offsets_with_a_larger_assignment);
fn idle_partition_streams_commit_no_more_offsets_with_a_larger_assignment(sweep: &Sweep) {
    each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
        let mut sent = Vec::new();
        for count in [100, 1000] {
            let broker = broker(count);
            let builder = automatic(&broker, protocol).set("auto.commit.interval.ms", "1000");
            let consumer = started(&broker, builder, count).await;
            let handle = consumer.handle();
            let mut streams = consumer.into_partition_streams(SECOND);
            tokio::task::spawn_local(async move {
                while let Some(Ok(mut stream)) = streams.next().await {
                    tokio::task::spawn_local(async move { while stream.next().await.is_some() {} });
                }
            });
            sleep(SECOND * 3).await;
            broker.clear_requests();
            sleep(SECOND * 10).await;
            sent.push(take_sent(&broker).len());
            handle.close(SECOND * 5).await.unwrap();
        }
        assert!(0 < sent[1] && sent[1] <= sent[0] * 3, "{sent:?}");
    });
}

#[test]
fn a_commit_omits_only_what_this_member_has_committed() {
    each(|protocol| async move {
        let broker = broker(COUNT);
        let mut consumer = started(&broker, manual(&broker, protocol), COUNT).await;
        consumer.commit().await.unwrap();
        assert_eq!(take_sent(&broker), Vec::from_iter(0..COUNT));
        advance(&broker, &mut consumer, &[7, 9]).await;
        consumer.commit().await.unwrap();
        assert_eq!(take_sent(&broker), [7, 9]);
    });
}

#[test]
fn an_offset_without_an_acknowledgement_is_sent_again() {
    let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
    let loading = Fault::error(ResponseError::CoordinatorLoadInProgress);
    for (fault, again, is_awaited) in [
        (denied.clone(), &[7, 8, 9][..], true),
        (denied.clone(), &[7, 8, 9], false),
        (denied.partition("t", 8), &[8, 9], true),
        // The commit is retried until it times out.
        (loading, &[7, 8, 9], true),
    ] {
        let fault = &fault;
        each(|protocol| async move {
            let (broker, mut consumer) = after_a_commit(|broker| {
                let builder = manual(broker, protocol).set("request.timeout.ms", "1000");
                builder.set("default.api.timeout.ms", "1000")
            })
            .await;
            advance(&broker, &mut consumer, &[7, 8]).await;
            broker.inject(fault.clone().on(ApiKey::OffsetCommit));
            let commit = consumer.commit();
            if is_awaited {
                group_error(commit.await);
            } else {
                drop(commit);
            }
            sleep(SECOND).await;
            broker.clear_faults();
            broker.clear_requests();
            advance(&broker, &mut consumer, &[9]).await;
            consumer.commit().await.unwrap();
            assert_eq!(take_sent(&broker), again);
            assert_eq!(committed(&broker, 8), Some(4));
        });
    }
}

#[test]
fn a_commit_fails_with_an_earlier_one_whose_offsets_are_still_in_flight() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
        advance(&broker, &mut consumer, &[7]).await;
        let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
        broker.inject(denied.partition("t", 7).on(ApiKey::OffsetCommit));
        drop(consumer.commit());
        group_error(consumer.commit().await);
    });
}

#[test]
fn a_commit_replaces_an_explicit_offset_and_its_metadata() {
    for is_awaited in [true, false] {
        each(|protocol| async move {
            let (broker, mut consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
            advance(&broker, &mut consumer, &[9]).await;
            let mut noted = OffsetAndMetadata::from(3);
            noted.metadata = "note".to_owned();
            let earlier = consumer.commit();
            let explicit = consumer.commit_offsets([(tp(7), 1.into()), (tp(8), noted)]);
            drop(consumer.commit_offsets([(tp(9), 0)]));
            if is_awaited {
                earlier.await.unwrap();
                explicit.await.unwrap();
                settle().await;
            }
            consumer.commit().await.unwrap();
            assert_eq!(committed(&broker, 7), Some(3));
            assert_eq!(&*broker.committed("g", "t", 8).unwrap().metadata, "");
            assert_eq!(committed(&broker, 9), Some(1));
        });
    }
}

#[test]
fn a_commit_follows_a_seek_back_and_forth() {
    each(|protocol| async move {
        let (broker, consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
        broker.inject(Fault::delay(SECOND / 10).on(ApiKey::OffsetCommit));
        consumer.seek(&tp(7), 1).await.unwrap();
        let back = consumer.commit();
        consumer.seek(&tp(7), 3).await.unwrap();
        back.await.unwrap();
        assert_eq!(committed(&broker, 7), Some(1));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 7), Some(3));
        assert_eq!(take_sent(&broker), [7, 7]);
    });
}

#[test]
fn a_commit_follows_a_truncation_that_changes_only_the_leader_epoch_of_the_position() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
        broker.truncate("t", 7, 2).unwrap();
        let epoch = broker.bump_leader_epoch("t", 7).unwrap();
        produce(&broker, 7, 1);
        assert_eq!(read(&mut consumer, 1).await, [(tp(7), 2)]);
        consumer.commit().await.unwrap();
        let stored = broker.committed("g", "t", 7).unwrap();
        assert_eq!((stored.offset, stored.leader_epoch), (3, epoch));
    });
}

sweep!(equal_offsets_are_committed_again_in_a_recreated_topic);
fn equal_offsets_are_committed_again_in_a_recreated_topic(sweep: &Sweep) {
    each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
        let broker = broker(2000);
        let builder = manual(&broker, protocol).set("metadata.max.age.ms", "1000");
        let mut consumer = started(&broker, builder, 2000).await;
        consumer.commit().await.unwrap();
        broker.recreate_topic("t").unwrap();
        for _ in 0..15 {
            drop(consumer.poll(SECOND).await);
        }
        consumer.commit().await.unwrap();
        assert_eq!(broker.committed_offsets("g").len(), 2000);
    });
}

sweep!(the_first_commit_of_a_new_assignment_omits_nothing);
fn the_first_commit_of_a_new_assignment_omits_nothing(sweep: &Sweep) {
    each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
        let broker = broker(2000);
        let mut one = started(&broker, manual(&broker, protocol), 2000).await;
        one.commit().await.unwrap();
        let two = manual(&broker, protocol).spawn_local().unwrap();
        two.subscribe(["t"]).await.unwrap();
        owns(&mut one, 1000).await;
        positioned(&mut one).await;
        broker.clear_requests();
        one.commit().await.unwrap();
        assert_eq!(take_sent(&broker).len(), 1000);
    });
}

sweep!(omitted_offsets_are_renewed_within_a_third_of_the_shortest_retention);
fn omitted_offsets_are_renewed_within_a_third_of_the_shortest_retention(sweep: &Sweep) {
    for stores_manually in sweep.one_of([false, true]) {
        // Stored offsets are not renewed in a classic group, where they do not expire.
        let protocols = &Protocol::ALL[if stores_manually { 2 } else { 0 }..];
        each_of(
            &sweep.one_of(protocols.iter().copied()),
            |protocol| async move {
                let broker = broker(2500);
                let builder = manual(&broker, protocol).enable_auto_offset_store(!stores_manually);
                let mut consumer = started(&broker, builder, 2500).await;
                consumer.commit().await.unwrap();
                for _ in 0..2 {
                    broker.clear_requests();
                    for _ in 0..4 {
                        sleep(RETENTION / 12).await;
                        advance(&broker, &mut consumer, &[7]).await;
                        consumer.commit().await.unwrap();
                    }
                    let mut sent = take_sent(&broker);
                    sent.retain(|partition| *partition != 7);
                    assert_eq!(sent.len(), 2499);
                }
            },
        );
    }
}

sweep!(omitted_offsets_last_for_the_retention_after_the_member_has_left);
fn omitted_offsets_last_for_the_retention_after_the_member_has_left(sweep: &Sweep) {
    for (stores_manually, unsubscribes) in [(false, false), (true, false), (false, true)] {
        each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
            let builder = TestBroker::builder().offsets_retention(RETENTION);
            let broker = builder.topic("t", 1000).start_in_memory().unwrap();
            let builder = manual(&broker, protocol).enable_auto_offset_store(!stores_manually);
            let mut consumer = started(&broker, builder, 1000).await;
            advance(&broker, &mut consumer, &[8]).await;
            consumer.commit().await.unwrap();
            sleep(SECOND * 8).await;
            advance(&broker, &mut consumer, &[7]).await;
            consumer.commit().await.unwrap();
            // The application never commits this record.
            advance(&broker, &mut consumer, &[8]).await;
            if unsubscribes {
                consumer.unsubscribe().await.unwrap();
            }
            consumer.close(SECOND * 5).await.unwrap();
            sleep(SECOND * 57).await;
            assert_eq!(broker.committed_offsets("g").len(), 1000);
            assert_eq!(committed(&broker, 8), Some(1));
        });
    }
}

#[test]
fn a_manual_assignment_commits_all_offsets_each_time() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
        consumer.unsubscribe().await.unwrap();
        consumer.assign(partitions(COUNT)).await.unwrap();
        positioned(&mut consumer).await;
        for _ in 0..2 {
            broker.set_committed("g", "t", 7, 1).unwrap();
            broker.clear_requests();
            consumer.commit().await.unwrap();
            assert_eq!(take_sent(&broker), Vec::from_iter(0..COUNT));
            assert_eq!(committed(&broker, 7), Some(3));
        }
    });
}

/// A transactional producer with that identity may change any offset.
#[test]
fn a_member_commits_all_offsets_once_the_application_has_its_group_metadata() {
    each(|protocol| async move {
        let (broker, consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
        consumer.group_metadata().await.unwrap();
        for _ in 0..2 {
            consumer.commit().await.unwrap();
            assert_eq!(take_sent(&broker), Vec::from_iter(0..COUNT));
        }
    });
}

#[test]
fn a_commit_without_changes_fails_if_the_member_has_not_learned_of_its_removal() {
    for is_queued in [false, true] {
        each(|protocol| async move {
            let (broker, consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
            consumer.commit().await.unwrap();
            assert_eq!(take_sent(&broker).len(), 1);
            assert!(broker.expel_member("g", &member_id(&broker)));
            if is_queued {
                drop(consumer.resume([&tp(0)]));
            }
            let error = group_error(consumer.commit().await);
            assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
        });
    }
}

#[test]
fn a_commit_of_an_offset_that_was_stored_again_fails_after_the_removal() {
    each(|protocol| async move {
        let (broker, consumer) =
            after_a_commit(|broker| manual(broker, protocol).enable_auto_offset_store(false)).await;
        for partition in [7, 8] {
            consumer.store_next_offset(&tp(partition), 3).unwrap();
            consumer.commit().await.unwrap();
            assert_eq!(take_sent(&broker), [partition]);
        }
        assert!(broker.expel_member("g", &member_id(&broker)));
        consumer.store_next_offset(&tp(8), 3).unwrap();
        let error = group_error(consumer.commit().await);
        assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
    });
}

#[test]
fn a_commit_covers_the_records_that_an_automatic_commit_has_left_out() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_a_commit(|broker| {
            automatic(broker, protocol).set("auto.commit.interval.ms", "200")
        })
        .await;
        advance(&broker, &mut consumer, &[7]).await;
        sleep(SECOND).await;
        assert_eq!(committed(&broker, 7), Some(3));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 7), Some(4));
    });
}

#[test]
fn a_commit_without_changes_fails_while_the_listener_has_not_seen_the_lost_partitions() {
    each(|protocol| async move {
        let (broker, consumer) = after_a_commit(|broker| {
            manual(broker, protocol).rebalance_listener(Listener::default())
        })
        .await;
        assert!(broker.expel_member("g", &member_id(&broker)));
        while !consumer.assignment().is_empty() {
            sleep(SECOND / 10).await;
        }
        let error = group_error(consumer.commit().await);
        assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
    });
}

#[test]
fn a_commit_does_not_cover_a_record_that_is_delivered_after_the_call() {
    each(|protocol| async move {
        let (broker, mut consumer) = after_a_commit(|broker| manual(broker, protocol)).await;
        produce(&broker, 7, 2);
        read(&mut consumer, 1).await;
        consumer.commit().await.unwrap();
        // The reader holds the second record, so no actor runs before its delivery.
        let commit = consumer.commit();
        read(&mut consumer, 1).await;
        commit.await.unwrap();
        assert_eq!(committed(&broker, 7), Some(4));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 7), Some(5));
    });
}
