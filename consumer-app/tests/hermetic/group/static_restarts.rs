//! Static members that restart within their session. The coordinator of a classic group returns the
//! old assignment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::ConsumerHandle;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::sync::Semaphore;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::support::{Listener, Protocol, automatic, each_of, joins};
use crate::support::broker;

/// Longer than a rebalance.
const WHILE: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy)]
enum By {
    Names,
    Pattern,
}

/// The group's leader `a` and its follower `b`.
struct Group {
    broker: TestBroker,
    protocol: Protocol,
    by: By,
    /// The API whose responses are late during a restart.
    late: ApiKey,
    members: Vec<ConsumerHandle>,
}

impl Group {
    /// The topics `t` and `u` have two partitions, and `v` has one.
    async fn of(protocol: Protocol, by: By, topics: &[&str]) -> Self {
        let broker = broker(2);
        broker.create_topic("u", 2).unwrap();
        broker.create_topic("v", 1).unwrap();
        let members = Vec::new();
        let mut group = Self {
            broker,
            protocol,
            by,
            late: ApiKey::Metadata,
            members,
        };
        for index in 0..2 {
            let member = group.start(index, topics).await;
            group.members.push(member);
        }
        group
    }

    async fn start(&self, index: usize, topics: &[&str]) -> ConsumerHandle {
        let builder = automatic(&self.broker, self.protocol);
        let builder = builder.set("group.instance.id", ["a", "b"][index]);
        let mut consumer = builder.spawn_local().unwrap();
        match self.by {
            By::Names => consumer.subscribe(topics.to_vec()).await.unwrap(),
            By::Pattern => consumer.subscribe_pattern(&topics.join("|")).await.unwrap(),
        }
        let handle = consumer.handle();
        spawn_local(async move { while consumer.poll(WHILE).await.is_ok() {} });
        sleep(WHILE).await;
        handle
    }

    /// Returns the number of rebalances that the restart has caused.
    async fn restart(&mut self, index: usize, topics: &[&str]) -> i32 {
        let before = self.generation();
        self.members[index].close(WHILE).await.unwrap();
        // The result must not depend on whether the coordinator or the topics of a pattern are
        // known first.
        let delay = Fault::delay(Duration::from_secs(1));
        self.broker.inject(delay.on(self.late).times(2));
        self.broker.clear_requests();
        self.members[index] = self.start(index, topics).await;
        sleep(WHILE * 3).await;
        assert!(joins(&self.broker) <= 5, "{}", joins(&self.broker));
        self.generation() - before
    }

    fn generation(&self) -> i32 {
        self.broker.group("g").unwrap().generation
    }

    /// Each member's number of partitions of the topic.
    fn shares(&self, topic: &str) -> Vec<usize> {
        let share = |member: &ConsumerHandle| {
            let assigned = member.assignment().into_iter();
            assigned.filter(|name| name.topic() == topic).count()
        };
        self.members.iter().map(share).collect()
    }
}

fn each_case(test: impl AsyncFn(Protocol, By, usize)) {
    for by in [By::Names, By::Pattern] {
        for index in 0..2 {
            println!("{by:?}, member {index}");
            each_of(&Protocol::CLASSIC, |protocol| test(protocol, by, index));
        }
    }
}

actor_kit::long_test!(a_topic_that_is_added_across_a_restart_is_assigned);
fn a_topic_that_is_added_across_a_restart_is_assigned() {
    each_case(async |protocol, by, index| {
        let mut group = Group::of(protocol, by, &["t"]).await;
        assert!(group.restart(index, &["t", "u"]).await > 0);
        assert_eq!(group.shares("u")[index], 2);
        // The topic has an owner by now, and the second member is still due its share.
        assert!(group.restart(1 - index, &["t", "u"]).await > 0);
        let (t, u) = (group.shares("t"), group.shares("u"));
        assert_eq!([t[0] + u[0], t[1] + u[1]], [2, 2]);
    });
}

actor_kit::long_test!(a_topic_that_is_removed_across_a_restart_moves_to_the_other_member);
fn a_topic_that_is_removed_across_a_restart_moves_to_the_other_member() {
    each_case(async |protocol, by, index| {
        let mut group = Group::of(protocol, by, &["t", "u"]).await;
        group.restart(index, &["t"]).await;
        assert_eq!(group.shares("u")[1 - index], 2);
        assert_eq!(group.shares("t").iter().sum::<usize>(), 2);
    });
}

actor_kit::long_test!(an_unchanged_restart_causes_no_rebalance);
/// One of the members has no partition of `v`.
fn an_unchanged_restart_causes_no_rebalance() {
    each_case(async |protocol, by, index| {
        let mut group = Group::of(protocol, by, &["t", "v"]).await;
        let before = BTreeSet::from_iter(group.members[index].assignment());
        assert_eq!(group.restart(index, &["t", "v"]).await, 0);
        let after = BTreeSet::from_iter(group.members[index].assignment());
        assert_eq!(after, before);
    });
}

#[test]
fn partitions_that_are_added_while_the_leader_restarts_are_assigned() {
    each_of(&Protocol::CLASSIC, async |protocol| {
        let mut group = Group::of(protocol, By::Names, &["t"]).await;
        group.members[0].close(WHILE).await.unwrap();
        group.broker.add_partitions("t", 4).unwrap();
        group.restart(0, &["t"]).await;
        assert_eq!(group.shares("t"), [2, 2]);
    });
}

sweep!(
    long,
    a_changed_pattern_is_applied_whichever_response_comes_first
);
fn a_changed_pattern_is_applied_whichever_response_comes_first(sweep: &Sweep) {
    for late in [ApiKey::Metadata, ApiKey::FindCoordinator] {
        for index in 0..2 {
            each_of(&sweep.one_of(Protocol::CLASSIC), async |protocol| {
                let mut group = Group::of(protocol, By::Pattern, &["t"]).await;
                group.late = late;
                assert_eq!(group.restart(index, &["t"]).await, 0);
                group.restart(index, &["t", "u"]).await;
                assert_eq!(group.shares("u")[index], 2);
                group.restart(index, &["v"]).await;
                assert_eq!(group.shares("v")[index], 1);
                assert_eq!(group.shares("t")[1 - index], 2);
            });
        }
    }
}

/// The member `a` is stopped in its listener, after the first round has left a partition without an
/// owner.
#[test]
fn a_restart_between_the_rounds_of_a_cooperative_rebalance_leaves_no_partition_unowned() {
    for (is_leader, is_described) in [(true, true), (false, true), (false, false)] {
        println!("leader: {is_leader}, described: {is_described}");
        each_of(&[Protocol::Cooperative], async |protocol| {
            let mut group = Group {
                broker: broker(2),
                protocol,
                by: By::Names,
                late: ApiKey::Metadata,
                members: Vec::new(),
            };
            let builder = || automatic(&group.broker, protocol);
            let mut leader = builder().spawn_local().unwrap();
            if !is_leader {
                leader.subscribe(["other"]).await.unwrap();
                spawn_local(async move { while leader.poll(WHILE).await.is_ok() {} });
                sleep(WHILE).await;
            }
            let listener = Listener {
                gate: Some(Arc::new(Semaphore::new(1))),
                ..Listener::default()
            };
            let builder = builder().set("group.instance.id", "a");
            let mut first = builder.rebalance_listener(listener).spawn_local().unwrap();
            first.subscribe(["t"]).await.unwrap();
            group.members.push(first.handle());
            spawn_local(async move { while first.poll(WHILE).await.is_ok() {} });
            sleep(WHILE).await;
            let second = group.start(1, &["t"]).await;
            group.members.push(second);
            assert_eq!(group.shares("t"), [1, 0]);
            let _ = group.members[0].close(Duration::from_secs(1)).await;
            if !is_described {
                let rejection = Fault::error(ResponseError::GroupAuthorizationFailed);
                group.broker.inject(rejection.on(ApiKey::DescribeGroups));
            }
            group.members[0] = group.start(0, &["t"]).await;
            assert_eq!(group.shares("t"), [1, 1]);
        });
    }
}

#[test]
fn a_restarted_leader_assigns_added_partitions_without_join_group_v9() {
    use super::support::{each_of, joined, manual, owns};
    each_of(
        &[Protocol::Eager, Protocol::Cooperative],
        async |protocol| {
            let broker = crate::support::older_broker(2, ApiKey::JoinGroup, 2..=7);
            let builder = || {
                manual(&broker, protocol)
                    .set("group.instance.id", "a")
                    .set("metadata.max.age.ms", "2000")
            };
            joined(builder(), 2)
                .await
                .close(Duration::from_secs(5))
                .await
                .unwrap();
            let mut successor = joined(builder(), 2).await;
            broker.add_partitions("t", 4).unwrap();
            owns(&mut successor, 4).await;
        },
    );
}
