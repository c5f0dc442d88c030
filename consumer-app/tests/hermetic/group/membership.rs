//! Joining a group, dividing its partitions, and leaving it.

use std::collections::BTreeSet;
use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder};
use test_broker::TestBroker;

use super::support::{
    Protocol, automatic, each, each_of, joined, manual, member_id, members, owns, read,
};
use crate::support::{broker, broker_of, produce, produce_each, run, tp};

#[test]
fn the_next_member_resumes_at_the_committed_offsets() {
    each(|protocol| async move {
        let broker = broker(3);
        produce_each(&broker, 0..3, 10);
        let mut first = manual(&broker, protocol).spawn_local().unwrap();
        first.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut first, 30).await.len(), 30);
        assert_eq!(first.assignment().len(), 3);
        first.commit().await.unwrap();
        let committed = first.committed(&[tp(0), tp(2)]).await.unwrap();
        assert_eq!(committed[&tp(0)].as_ref().unwrap().offset, 10);
        first.close(Duration::from_secs(5)).await.unwrap();
        produce(&broker, 1, 2);
        let mut second = manual(&broker, protocol).spawn_local().unwrap();
        second.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut second, 2).await, [(tp(1), 10), (tp(1), 11)]);
        second.close(Duration::from_secs(5)).await.unwrap();
    });
}

/// Polls both members until their assignments have the expected sizes.
async fn divide(one: &mut Consumer, two: &mut Consumer, sizes: (usize, usize)) {
    for _ in 0..100 {
        if (one.assignment().len(), two.assignment().len()) == sizes {
            return;
        }
        one.poll(Duration::from_millis(200)).await.unwrap();
        two.poll(Duration::from_millis(200)).await.unwrap();
    }
    panic!("{:?} {:?}", one.assignment(), two.assignment());
}

async fn two_share(broker: &TestBroker, start: impl Fn() -> ConsumerBuilder) {
    let mut one = start().spawn_local().unwrap();
    let mut two = start().spawn_local().unwrap();
    one.subscribe(["t"]).await.unwrap();
    owns(&mut one, 4).await;
    two.subscribe(["t"]).await.unwrap();
    divide(&mut one, &mut two, (2, 2)).await;
    let both = [one.assignment(), two.assignment()].concat();
    assert_eq!(both.into_iter().collect::<BTreeSet<_>>().len(), 4);
    two.close(Duration::from_secs(5)).await.unwrap();
    owns(&mut one, 4).await;
    one.close(Duration::from_secs(5)).await.unwrap();
    assert_eq!(members(broker), 0);
}

#[test]
fn two_members_divide_the_partitions_and_one_takes_all_when_the_other_leaves() {
    each(|protocol| async move {
        let broker = broker(4);
        two_share(&broker, || manual(&broker, protocol)).await;
    });
}

#[test]
fn each_assignor_divides_the_partitions_between_two_members() {
    for (key, assignor) in [
        ("partition.assignment.strategy", "roundrobin"),
        ("partition.assignment.strategy", "sticky"),
        ("group.remote.assignor", "uniform"),
        ("group.remote.assignor", "range"),
    ] {
        let protocol = match key {
            "group.remote.assignor" => Protocol::Consumer,
            _ => Protocol::Eager,
        };
        run(async {
            let broker = broker(4);
            two_share(&broker, || manual(&broker, protocol).set(key, assignor)).await;
        });
    }
}

/// The remaining member polls every 100 ms. The clock is simulated, so the measured time is exact.
#[test]
fn a_leaving_members_partitions_are_taken_over_within_two_heartbeats() {
    each(|protocol| async move {
        let heartbeat = match protocol {
            Protocol::Eager | Protocol::Cooperative => Duration::from_secs(3),
            Protocol::Consumer => Duration::from_secs(5),
        };
        // A classic rebalance starts at the next heartbeat, and then takes only a poll or two.
        let limit = match protocol {
            Protocol::Eager | Protocol::Cooperative => heartbeat + Duration::from_millis(300),
            Protocol::Consumer => 2 * heartbeat,
        };
        for wait in 0..10 {
            let broker = broker(4);
            let mut one = manual(&broker, protocol).spawn_local().unwrap();
            let mut two = manual(&broker, protocol).spawn_local().unwrap();
            one.subscribe(["t"]).await.unwrap();
            owns(&mut one, 4).await;
            two.subscribe(["t"]).await.unwrap();
            divide(&mut one, &mut two, (2, 2)).await;
            // The member leaves at a different point of the heartbeat interval in each round.
            for _ in 0..wait {
                one.poll(heartbeat / 10).await.unwrap();
            }
            let moves = two.assignment();
            produce_each(&broker, 0..4, 1);
            two.commit().await.unwrap();
            let begin = tokio::time::Instant::now();
            let closing = tokio::task::spawn_local(async move {
                two.close(Duration::from_secs(5)).await.unwrap();
            });
            let mut left: BTreeSet<_> = moves.into_iter().collect();
            while !left.is_empty() {
                for record in &one.poll(Duration::from_millis(100)).await.unwrap() {
                    left.remove(record.topic_partition());
                }
                let took = begin.elapsed();
                assert!(took <= limit, "{protocol:?}, {wait}: {took:?}, {left:?}");
            }
            closing.await.unwrap();
        }
    });
}

#[test]
fn a_pause_lasts_as_long_as_the_assignment() {
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let broker = broker(2);
        produce_each(&broker, 0..2, 5);
        let mut one = manual(&broker, protocol).spawn_local().unwrap();
        one.subscribe(["t"]).await.unwrap();
        owns(&mut one, 2).await;
        one.pause(&[tp(0), tp(1)]).await.unwrap();
        let mut two = manual(&broker, protocol).spawn_local().unwrap();
        two.subscribe(["t"]).await.unwrap();
        // The first member receives no records, and its pause does not move with the partition.
        while (one.assignment().len(), two.assignment().len()) != (1, 1) {
            let records = one.poll(Duration::from_millis(200)).await.unwrap();
            assert!(records.is_empty());
            two.poll(Duration::from_millis(200)).await.unwrap();
        }
        let kept = one.assignment().remove(0);
        assert_eq!(one.paused(), std::slice::from_ref(&kept));
        assert_eq!(two.paused(), []);
        two.close(Duration::from_secs(5)).await.unwrap();
        // The partition that returns is no longer paused, while the one that stayed still is.
        let received = read(&mut one, 5).await;
        assert!(received.iter().all(|(partition, _)| *partition != kept));
        owns(&mut one, 2).await;
        assert_eq!(one.paused(), std::slice::from_ref(&kept));
        one.resume([&kept]).await.unwrap();
        assert_eq!(read(&mut one, 5).await.len(), 5);
    });
}

/// Removes the member from its group, and lets it receive the partition again without a poll.
async fn rejoin_unnoticed(broker: &TestBroker) {
    assert!(broker.expel_member("g", &member_id(broker)));
    tokio::time::sleep(Duration::from_secs(15)).await;
}

#[test]
fn a_retry_after_an_unnoticed_rejoin_does_not_hide_a_truncation() {
    for commit_mode in [manual, automatic] {
        each(|protocol| async move {
            let broker = broker_of(2, 1);
            produce(&broker, 0, 5);
            let mut consumer = joined(commit_mode(&broker, protocol), 1).await;
            read(&mut consumer, 3).await;
            broker.truncate("t", 0, 0).unwrap();
            broker.move_leader("t", 0, 2).unwrap();
            produce(&broker, 0, 5);
            rejoin_unnoticed(&broker).await;
            assert_eq!(consumer.position(&tp(0)), Some(0));

            consumer.seek(&tp(0), 2).await.unwrap();
            assert_eq!(read(&mut consumer, 1).await[0], (tp(0), 0));
            // After a poll, the same offset is an ordinary target.
            consumer.seek(&tp(0), 2).await.unwrap();
            assert_eq!(read(&mut consumer, 1).await[0], (tp(0), 2));
        });
    }
}

/// The group has no offset, so the new assignment starts at the log end.
#[test]
fn a_retry_after_an_unnoticed_rejoin_delivers_its_record() {
    each(|protocol| async move {
        let broker = broker(1);
        let settings = manual(&broker, protocol).set("auto.offset.reset", "latest");
        let mut consumer = joined(settings, 1).await;
        consumer.await_position(&tp(0)).await.unwrap();
        produce(&broker, 0, 5);
        read(&mut consumer, 3).await;
        rejoin_unnoticed(&broker).await;
        assert_eq!(consumer.position(&tp(0)), Some(5));

        consumer.seek(&tp(0), 2).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await[0], (tp(0), 2));
    });
}
