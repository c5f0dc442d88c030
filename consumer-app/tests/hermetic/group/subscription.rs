//! Subscribing, unsubscribing, patterns, static membership and group metadata.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::{Error, GroupError, LeaveOption, Subscription, testing};
use test_broker::{ApiKey, Fault, RequestSummary};
use tokio::sync::Semaphore;

use super::support::{
    Listener, Protocol, automatic, committed, each, each_of, group_error, joined, joins, leaves,
    manual, member_id, members, owns, read, request_count,
};
use crate::support::{broker, broker_with, consumer, older_broker, produce, run, settle, tp};

const STEP: Duration = Duration::from_millis(100);

#[test]
fn the_assignment_follows_the_latest_subscription() {
    each(|protocol| async move {
        let broker = broker(1);
        for topic in ["u", "v"] {
            broker.create_topic(topic, 1).unwrap();
            broker.produce(topic, 0, ["a", "b"]).unwrap();
        }
        produce(&broker, 0, 3);
        let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t", "u"]).await.unwrap();
        let mut received = 0;
        while received < 5 {
            received += consumer.poll(STEP).await.unwrap().len();
        }
        consumer.subscribe(["t", "v"]).await.unwrap();
        let expected = ["t", "v"].map(Into::into).into();
        assert_eq!(
            consumer.subscription(),
            Some(Subscription::Topics(expected))
        );
        let mut received = Vec::new();
        while received.len() < 2 {
            let records = consumer.poll(STEP).await.unwrap();
            received.extend(records.iter().map(|r| r.topic().to_owned()));
        }
        assert_eq!(received, ["v", "v"]);
        let mut topics: Vec<_> = consumer
            .assignment()
            .iter()
            .map(|p| p.topic().to_owned())
            .collect();
        topics.sort();
        assert_eq!(topics, ["t", "v"]);
        // The offsets of the topic that left the subscription were committed.
        assert_eq!(broker.committed("g", "u", 0).unwrap().offset, 2);
        for topics in [vec!["u"], vec!["v", "u"], vec!["t"], vec!["u", "t"]] {
            consumer.subscribe(topics).await.unwrap();
        }
        for _ in 0..100 {
            consumer.poll(STEP).await.unwrap();
        }
        assert_eq!(consumer.assignment().len(), 2);
    });
}

#[test]
fn unsubscribe_leaves_and_subscribe_rejoins() {
    each(|protocol| async move {
        let broker = broker_with(&[5]);
        let mut consumer = joined(automatic(&broker, protocol), 1).await;
        read(&mut consumer, 2).await;
        consumer.unsubscribe().await.unwrap();
        assert_eq!(consumer.subscription(), None);
        assert!(consumer.assignment().is_empty());
        assert!(matches!(
            consumer.poll(STEP).await,
            Err(Error::NothingAssigned)
        ));
        consumer.unsubscribe().await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(leaves(&broker), 1);
        assert!(members(&broker) == 0);
        let at = committed(&broker, 0).expect("the processed records are committed");
        consumer.subscribe(["t"]).await.unwrap();
        let (_, first) = read(&mut consumer, 1).await[0];
        assert_eq!(first, at);
        for _ in 0..20 {
            drop(consumer.unsubscribe());
            drop(consumer.subscribe(["t"]));
        }
        for _ in 0..100 {
            consumer.poll(STEP).await.unwrap();
        }
        assert_eq!(consumer.assignment(), [tp(0)]);
        assert_eq!(broker.group("g").unwrap().members.len(), 1);
    });
}

/// Only a poll can call the listener, and the member leaves without waiting for one.
#[test]
fn unsubscribe_leaves_the_group_without_a_further_poll() {
    each(|protocol| async move {
        let broker = broker_with(&[5]);
        let listener = Listener::default();
        let builder = automatic(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = joined(builder, 1).await;
        read(&mut consumer, 2).await;
        listener.calls();
        consumer.unsubscribe().await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!((leaves(&broker), members(&broker)), (1, 0));
        assert!(committed(&broker, 0).is_some());
        assert!(listener.calls().is_empty());
        assert!(consumer.poll(STEP).await.is_err());
        assert_eq!(listener.calls(), [("revoked", vec![0])]);
    });
}

/// If a poll follows, the member waits for its listener, however long that takes.
#[test]
fn unsubscribe_followed_by_a_poll_leaves_after_the_listener_returns() {
    each(|protocol| async move {
        let broker = broker_with(&[5]);
        let gate = Arc::new(Semaphore::new(1));
        let listener = Listener {
            gate: Some(Arc::clone(&gate)),
            commits_on_revoke: true,
            ..Listener::default()
        };
        let builder = manual(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = joined(builder, 1).await;
        read(&mut consumer, 1).await;
        consumer.unsubscribe().await.unwrap();
        let workers = async {
            tokio::time::sleep(Duration::from_secs(20)).await;
            assert_eq!((leaves(&broker), members(&broker)), (0, 1));
            gate.add_permits(1);
        };
        let (polled, ()) = tokio::join!(consumer.poll(STEP), workers);
        assert!(matches!(polled, Err(Error::NothingAssigned)));
        assert_eq!(listener.commits(), [Ok(())]);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!((leaves(&broker), members(&broker)), (1, 0));
    });
}

/// Another task unsubscribes while a poll is in progress, and the member waits for the slow
/// listener.
#[test]
fn unsubscribe_during_a_poll_leaves_after_the_listener_returns() {
    each(|protocol| async move {
        let broker = broker(1);
        let gate = Arc::new(Semaphore::new(1));
        let listener = Listener {
            gate: Some(Arc::clone(&gate)),
            ..Listener::default()
        };
        let builder = manual(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = joined(builder, 1).await;
        let handle = consumer.handle();
        let polling = tokio::task::spawn_local(async move {
            let _ = consumer.poll(Duration::from_secs(60)).await;
            consumer
        });
        settle().await;
        handle.unsubscribe().await.unwrap();
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!((leaves(&broker), members(&broker)), (0, 1));
        gate.add_permits(1);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!((leaves(&broker), members(&broker)), (1, 0));
        drop(polling.await.unwrap());
    });
}

#[test]
fn subscribe_and_assign_do_not_mix() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        assert!(matches!(
            consumer.assign([tp(0)]).await,
            Err(Error::MixedUse)
        ));
        assert_eq!(consumer.assignment(), [tp(0)]);
        consumer.subscribe(Vec::<String>::new()).await.unwrap();
        settle().await;
        consumer.assign([tp(0)]).await.unwrap();
        assert!(matches!(
            consumer.subscribe(["t"]).await,
            Err(Error::MixedUse)
        ));
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        assert!(matches!(
            consumer.subscribe([" "]).await,
            Err(Error::BlankTopic)
        ));
    });
}

/// The futures are dropped before any actor runs.
#[test]
fn subscription_changes_apply_even_if_they_are_not_awaited() {
    each(|protocol| async move {
        let broker = broker_with(&[2]);
        let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
        for calls_unsubscribe in [true, false] {
            drop(consumer.subscribe(["t"]));
            read(&mut consumer, 1).await;
            produce(&broker, 0, 1);
            if calls_unsubscribe {
                drop(consumer.unsubscribe());
            } else {
                drop(consumer.subscribe(Vec::<String>::new()));
            }
            settle().await;
            assert_eq!(consumer.assignment(), []);
            assert_eq!(members(&broker), 0);
        }
    });
}

/// The group's assignment is removed before the manual assignment is applied, even if neither call
/// is awaited.
#[test]
fn assign_can_follow_an_unsubscribe_that_is_not_awaited() {
    each(|protocol| async move {
        let broker = broker_with(&[0, 2]);
        let mut consumer = joined(automatic(&broker, protocol), 2).await;
        drop(consumer.unsubscribe());
        drop(consumer.assign([tp(1)]));
        settle().await;
        assert_eq!(consumer.assignment(), [tp(1)]);
        read(&mut consumer, 2).await;
    });
}

/// A partition that the group had assigned keeps neither its position nor its pause.
#[test]
fn a_manual_assignment_inherits_no_state_from_the_subscription() {
    each(|protocol| async move {
        let broker = broker_with(&[10]);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        assert_eq!(read(&mut consumer, 5).await[0].1, 0);
        drop(consumer.pause([&tp(0)]));
        drop(consumer.unsubscribe());
        drop(consumer.assign_at([(tp(0), 0)]));
        assert_eq!(read(&mut consumer, 1).await[0].1, 0);
        assert!(consumer.paused().is_empty());
    });
}

/// The subscription's OffsetFetch is still in flight when the manual assignment replaces it.
#[test]
fn a_manual_assignment_repeats_the_subscriptions_pending_offset_fetch() {
    each(|protocol| async move {
        let broker = broker_with(&[2]);
        let slow = Fault::delay(Duration::from_secs(2));
        broker.inject(slow.on(ApiKey::OffsetFetch).times(1));
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        drop(consumer.unsubscribe());
        drop(consumer.assign([tp(0)]));
        read(&mut consumer, 2).await;
    });
}

/// The commit on `unsubscribe` uses the position of the preceding seek.
#[test]
fn a_seek_applies_before_the_commit_on_unsubscribe() {
    each(|protocol| async move {
        let broker = broker_with(&[3]);
        let builder = automatic(&broker, protocol).set("auto.commit.interval.ms", "3600000");
        let mut consumer = joined(builder, 1).await;
        read(&mut consumer, 3).await;
        consumer.poll(Duration::ZERO).await.unwrap();
        drop(consumer.seek(&tp(0), 1));
        drop(consumer.unsubscribe());
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(committed(&broker, 0), Some(1), "{protocol:?}");
    });
}

/// The commit comes first even if an earlier call changes the order in which the actors run.
#[test]
fn processed_records_are_committed_before_a_manual_assignment_applies() {
    for other_call in [false, true] {
        each(|protocol| async move {
            let broker = broker_with(&[3, 0]);
            let builder = automatic(&broker, protocol).set("auto.commit.interval.ms", "3600000");
            let mut consumer = joined(builder, 2).await;
            read(&mut consumer, 3).await;
            consumer.poll(Duration::ZERO).await.unwrap();
            if other_call {
                drop(consumer.pause([&tp(1)]));
            }
            drop(consumer.unsubscribe());
            drop(consumer.assign([tp(1)]));
            tokio::time::sleep(Duration::from_secs(5)).await;
            assert_eq!(committed(&broker, 0), Some(3), "{protocol:?}");
        });
    }
}

#[test]
fn group_calls_fail_without_a_group_id() {
    run(async {
        let broker = broker(1);
        let consumer = consumer(&broker);
        let no_group = |error| assert!(matches!(error, GroupError::NoGroup), "{error}");
        no_group(group_error(consumer.subscribe(["t"]).await));
        no_group(group_error(consumer.commit().await));
        no_group(group_error(consumer.committed(&[tp(0)]).await));
        no_group(group_error(consumer.group_metadata().await));
        consumer.assign([tp(0)]).await.unwrap();
    });
}

#[test]
fn an_invalid_pattern_leaves_the_consumer_unsubscribed() {
    each_of(&Protocol::CLASSIC, |protocol| async move {
        let broker = broker(1);
        let consumer = manual(&broker, protocol).spawn_local().unwrap();
        assert!(consumer.subscribe_pattern("orders-(").await.is_err());
        assert_eq!(consumer.subscription(), None);
        consumer.assign([tp(0)]).await.unwrap();
    });
}

#[test]
fn a_pattern_matches_topics_created_later() {
    each(|protocol| async move {
        let broker = broker(1);
        broker.create_topic("orders-1", 2).unwrap();
        let builder = manual(&broker, protocol).set("metadata.max.age.ms", "2000");
        let mut consumer = builder.spawn_local().unwrap();
        let error = match consumer.subscribe_pattern("orders-(").await {
            // Under KIP-848 the broker validates the pattern, so a poll returns the error.
            Ok(()) => loop {
                match consumer.poll(STEP).await {
                    Ok(records) => assert!(records.is_empty()),
                    result => break group_error(result),
                }
            },
            result => group_error(result),
        };
        assert!(
            matches!(error, GroupError::InvalidPattern { .. }),
            "{error}"
        );
        consumer.subscribe_pattern("orders-.*").await.unwrap();
        owns(&mut consumer, 2).await;
        broker.create_topic("orders-2", 3).unwrap();
        broker.create_topic("other", 3).unwrap();
        owns(&mut consumer, 5).await;
        assert!(
            consumer
                .assignment()
                .iter()
                .all(|p| p.topic().starts_with("orders-"))
        );
        broker.add_partitions("orders-1", 4).unwrap();
        owns(&mut consumer, 7).await;
        broker.delete_topic("orders-2").unwrap();
        owns(&mut consumer, 4).await;
        // The deletion caused no error, and no Metadata request recreated the topic.
        assert!(broker.topic_id("orders-2").is_err());
    });
}

#[test]
fn unchanged_metadata_causes_no_rejoin() {
    each(|protocol| async move {
        let broker = broker(1);
        broker.create_topic("u", 1).unwrap();
        let builder = manual(&broker, protocol).set("metadata.max.age.ms", "5000");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t", "u"]).await.unwrap();
        owns(&mut consumer, 2).await;
        broker.clear_requests();
        for _ in 0..300 {
            consumer.poll(STEP).await.unwrap();
        }
        assert!(request_count(&broker, ApiKey::Metadata) >= 5);
        assert_eq!(joins(&broker), 0);
    });
}

/// The coordinator stores a generation only with its assignment, so its successor can give the same
/// number to another rebalance. It would then accept the offsets of a transaction that began before
/// the member lost its partitions, while the member reads those inputs again.
#[test]
fn the_group_metadata_has_a_new_generation_only_once_its_assignment_has_arrived() {
    each_of(&Protocol::CLASSIC, |protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        let before = consumer.group_metadata().await.unwrap();
        broker.inject(Fault::delay(30 * STEP).on(ApiKey::SyncGroup).times(1));
        consumer.enforce_rebalance("because").unwrap();
        for _ in 0..20 {
            consumer.poll(STEP).await.unwrap();
        }
        let unstored = broker.group("g").unwrap().generation;
        assert_eq!(unstored, before.generation_id + 1);
        assert_eq!(consumer.group_metadata().await.unwrap(), before);
        for _ in 0..20 {
            consumer.poll(STEP).await.unwrap();
        }
        let after = consumer.group_metadata().await.unwrap();
        assert_eq!(after.generation_id, unstored);
    });
}

/// No other member gets the revoked partition before the next generation, so a transaction that is
/// open during the rebalance may commit in this one.
#[test]
fn the_generation_that_begins_a_cooperative_revocation_needs_no_poll() {
    each_of(&[Protocol::Cooperative], |protocol| async move {
        let broker = broker_with(&[5, 5]);
        let mut one = joined(manual(&broker, protocol), 2).await;
        read(&mut one, 1).await;
        let before = one.group_metadata().await.unwrap();
        let mut two = manual(&broker, protocol).spawn_local().unwrap();
        two.subscribe(["t"]).await.unwrap();
        for _ in 0..100 {
            two.poll(STEP).await.unwrap();
        }
        let after = one.group_metadata().await.unwrap();
        assert_eq!(after.generation_id, before.generation_id + 1);
    });
}

/// Only the classic protocol is tested, because a KIP-848 member cannot trigger a rebalance.
#[test]
fn enforce_rebalance_advances_the_generation_in_the_group_metadata() {
    each_of(&Protocol::CLASSIC, |protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        let before = consumer.group_metadata().await.unwrap();
        assert_eq!(&*before.group_id, "g");
        assert_eq!(&*before.member_id, member_id(&broker));
        assert_eq!(before.generation_id, broker.group("g").unwrap().generation);
        consumer.enforce_rebalance("because").unwrap();
        for _ in 0..50 {
            consumer.poll(STEP).await.unwrap();
        }
        let after = consumer.group_metadata().await.unwrap();
        assert_eq!(after.generation_id, before.generation_id + 1);
        assert_eq!(after.member_id, before.member_id);
        assert_eq!(consumer.assignment(), [tp(0)]);
        consumer.unsubscribe().await.unwrap();
        settle().await;
        assert_eq!(consumer.group_metadata().await.unwrap().generation_id, -1);
    });
}

/// KIP-345: a static member that restarts within its session timeout regains its partitions in the
/// same generation.
#[test]
fn a_static_member_restarts_without_a_rebalance() {
    each(|protocol| async move {
        let broker = broker_with(&[4, 0]);
        let builder = || automatic(&broker, protocol).set("group.instance.id", "i");
        let mut consumer = joined(builder(), 2).await;
        read(&mut consumer, 4).await;
        let generation = broker.group("g").unwrap().generation;
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(leaves(&broker), 0);
        assert_eq!(committed(&broker, 0), Some(4));
        tokio::time::sleep(Duration::from_secs(5)).await;
        let consumer = joined(builder(), 2).await;
        assert_eq!(broker.group("g").unwrap().generation, generation);
        assert_eq!(
            consumer
                .group_metadata()
                .await
                .unwrap()
                .group_instance_id
                .as_deref(),
            Some("i")
        );
    });
}

/// KIP-1092 lets `close` choose whether the member leaves the group.
#[test]
fn close_honours_leave_option() {
    for (instance, option, is_to_leave) in [
        (None, LeaveOption::Default, true),
        (None, LeaveOption::LeaveGroup, true),
        (None, LeaveOption::RemainInGroup, false),
        (Some("i"), LeaveOption::Default, false),
        (Some("i"), LeaveOption::LeaveGroup, true),
        (Some("i"), LeaveOption::RemainInGroup, false),
    ] {
        each(|protocol| async move {
            let broker = broker_with(&[1]);
            let mut builder = automatic(&broker, protocol);
            if let Some(instance) = instance {
                builder = builder.set("group.instance.id", instance);
            }
            let mut consumer = joined(builder, 1).await;
            read(&mut consumer, 1).await;
            consumer
                .close_with(Duration::from_secs(5), option)
                .await
                .unwrap();
            let sent_leave = leaves(&broker) == 1;
            assert_eq!(sent_leave, is_to_leave, "{instance:?} {option:?}");
            let left = members(&broker) == 0;
            assert_eq!(left, is_to_leave, "{instance:?} {option:?}");
            assert_eq!(committed(&broker, 0), Some(1));
        });
    }
}

#[test]
fn no_reset_policy_skips_the_first_records_of_a_new_partition() {
    each(|protocol| async move {
        for reset in ["latest", "by_duration:PT1H"] {
            let broker = broker(1);
            let consumer = automatic(&broker, protocol).set("auto.offset.reset", reset);
            let mut consumer = consumer
                .set("metadata.max.age.ms", "5000")
                .spawn_local()
                .unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            owns(&mut consumer, 1).await;
            broker.add_partitions("t", 2).unwrap();
            produce(&broker, 1, 10);
            let mut received = Vec::new();
            let mut is_found = false;
            while received.last() != Some(&10) {
                let records = consumer.poll(STEP).await.unwrap();
                received.extend(records.iter().map(|record| record.offset()));
                if !is_found && consumer.position(&tp(1)).is_some() {
                    is_found = true;
                    produce(&broker, 1, 1);
                }
            }
            assert_eq!(
                received,
                (0..11).collect::<Vec<_>>(),
                "{protocol:?}, {reset}"
            );
        }
    });
}

#[test]
fn an_illegal_topic_name_is_rejected_and_keeps_the_subscription() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        let longest = "a".repeat(249);
        consumer.subscribe(["Az09._-", &longest]).await.unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let (long, huge) = ("a".repeat(250), "€".repeat(40_000));
        for name in [
            "^ev-.*", "ev-*", "a,b", " t", "t\n", ".", "..", &long, &huge,
        ] {
            let error = consumer.subscribe(["u", name]).await.unwrap_err();
            let text = error.to_string();
            assert!(text.contains("subscribe_pattern"), "{text}");
            assert!(text.len() < 600 && !text.contains('\n'), "{text}");
            assert!(!error.is_retriable());
        }
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;

        let mut share = testing::share_builder(&broker, "s")
            .spawn_share_local()
            .unwrap();
        let error = share.subscribe(["^ev-.*"]).await.unwrap_err();
        assert!(error.to_string().contains("invalid topic name"), "{error}");
    });
}

/// The coordinator keeps a member's pattern until a heartbeat carries an empty one.
#[test]
fn a_replaced_pattern_is_removed_even_if_a_heartbeat_is_lost() {
    run(async {
        let broker = broker(1);
        broker.create_topic("orders", 2).unwrap();
        let mut consumer = manual(&broker, Protocol::Consumer).spawn_local().unwrap();
        consumer.subscribe_pattern("ord.*").await.unwrap();
        owns(&mut consumer, 2).await;
        settle().await;
        let lost = broker.inject(Fault::close().on(ApiKey::ConsumerGroupHeartbeat).times(1));
        consumer.subscribe(["t"]).await.unwrap();
        for _ in 0..200 {
            consumer.poll(STEP).await.unwrap();
        }
        assert_eq!(broker.fault_hits(lost), 1);
        assert_eq!(consumer.assignment(), [tp(0)]);
    });
}

/// librdkafka's mock cluster aborts its process at a heartbeat that has only one of the two.
/// Version 0 has no pattern.
#[test]
fn a_heartbeat_carries_the_topics_and_the_pattern_together() {
    for (version, no_pattern) in [(0, None), (1, Some(""))] {
        run(async {
            let broker = older_broker(1, ApiKey::ConsumerGroupHeartbeat, 0..=version);
            broker.create_topic("u", 2).unwrap();
            let mut consumer = joined(manual(&broker, Protocol::Consumer), 1).await;
            consumer.subscribe(["u"]).await.unwrap();
            owns(&mut consumer, 2).await;
            let mut expected = vec![(Some(1), no_pattern); 2];
            if version == 1 {
                for (pattern, partitions) in [("t", 1), ("t|u", 3)] {
                    consumer.subscribe_pattern(pattern).await.unwrap();
                    owns(&mut consumer, partitions).await;
                    expected.push((Some(0), Some(pattern)));
                }
            }
            let requests = broker.requests_of(ApiKey::ConsumerGroupHeartbeat);
            let sent = requests.iter().map(|request| match &request.summary {
                RequestSummary::ConsumerGroupHeartbeat { topics, regex, .. } => {
                    (topics.as_ref().map(Vec::len), regex.as_deref())
                }
                other => panic!("{other:?}"),
            });
            let sent: Vec<_> = sent.filter(|fields| *fields != (None, None)).collect();
            assert_eq!(sent, expected, "v{version}");
        });
    }
}
