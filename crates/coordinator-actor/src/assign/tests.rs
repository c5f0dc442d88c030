//! Tests the assignors on fixed examples. `integration-tests` compares random assignments with the
//! Java client's.

use std::sync::Arc;

use bytes::Bytes;
use kafka_types::TopicPartition;

use super::{
    AssignError, Assignor, CooperativeSticky, Member, PartitionMetadata, Range, RebalanceProtocol,
    RoundRobin, Sticky, Subscription, TopicsMetadata, common_protocol, verified,
};

fn cluster<const N: usize>(topics: [(&str, usize); N]) -> TopicsMetadata {
    let mut cluster = TopicsMetadata::default();
    for (topic, partitions) in topics {
        cluster.insert(topic, vec![PartitionMetadata::default(); partitions]);
    }
    cluster
}

fn member(id: &str, topics: &[&str]) -> Member {
    Member::new(id, Subscription::new(topics.iter().copied()))
}

fn near(id: &str, rack: &str, topics: &[&str]) -> Member {
    let mut member = member(id, topics);
    member.subscription.rack_id = Some(rack.to_owned());
    member
}

/// Parses a space-separated list of partitions, such as `"t-0 t-1"`.
fn partitions(names: &str) -> Vec<TopicPartition> {
    let partition = |name: &str| {
        let (topic, number) = name.rsplit_once('-').unwrap();
        TopicPartition::new(topic, number.parse().unwrap())
    };
    names.split_whitespace().map(partition).collect()
}

/// Builds a member of a cooperative group whose subscription lists the partitions that it owns.
fn owner(id: &str, generation: i32, owned: &str, topics: &[&str]) -> Member {
    let mut member = member(id, topics);
    member.subscription.owned_partitions = partitions(owned);
    member.subscription.generation_id = Some(generation);
    member
}

/// A member of an eager group, which has revoked its partitions and lists them in its user data.
fn former_owner(id: &str, generation: i32, owned: &str, topics: &[&str]) -> Member {
    let mut member = member(id, topics);
    member.subscription.user_data = Sticky.user_data(&partitions(owned), generation, &[]);
    member
}

/// Runs the assignor, and returns each member's partitions as text, in the order of `group`.
fn assigned(assignor: &dyn Assignor, cluster: &TopicsMetadata, group: &[Member]) -> Vec<String> {
    let text = |partitions: Vec<TopicPartition>| {
        let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        names.join(" ")
    };
    assignor
        .assign(cluster, group)
        .into_iter()
        .map(text)
        .collect()
}

#[test]
fn range_splits_each_topic_and_the_first_members_get_the_remainder() {
    let cluster = cluster([("t", 3), ("u", 3)]);
    let group = [member("b", &["t", "u"]), member("a", &["u", "t"])];
    assert_eq!(
        assigned(&Range, &cluster, &group),
        ["t-2 u-2", "t-0 t-1 u-0 u-1"]
    );
}

#[test]
fn range_splits_a_topic_only_among_its_subscribers() {
    let cluster = cluster([("t", 3), ("u", 2)]);
    let group = [
        member("a", &["t"]),
        member("b", &["t", "u"]),
        member("c", &["u", "gone"]),
    ];
    assert_eq!(
        assigned(&Range, &cluster, &group),
        ["t-0 t-1", "t-2 u-0", "u-1"]
    );
}

#[test]
fn range_assigns_each_partition_to_a_member_whose_rack_holds_a_replica() {
    let mut cluster = TopicsMetadata::default();
    let racks = ["x", "y", "x", "y"].map(|rack| PartitionMetadata::on_racks([rack]));
    cluster.insert("t", racks.to_vec());
    let group = [near("a", "y", &["t"]), near("b", "x", &["t"])];
    assert_eq!(assigned(&Range, &cluster, &group), ["t-1 t-3", "t-0 t-2"]);
    // A member whose `client.rack` is an empty string is treated as having no rack.
    let group = [near("a", "", &["t"]), member("b", &["t"])];
    assert_eq!(assigned(&Range, &cluster, &group), ["t-0 t-1", "t-2 t-3"]);
}

/// Partition `t-0` is in the rack of member `a`, and `t-1`, `u-0` and `u-1` are in the rack of
/// member `b`. Rack locality alone would assign `u-0` to `b`, but co-partitioning keeps it with
/// `t-0` on `a`.
#[test]
fn range_prefers_co_partitioning_to_rack_locality() {
    let mut cluster = TopicsMetadata::default();
    let on = |racks: [&str; 2]| {
        racks
            .map(|rack| PartitionMetadata::on_racks([rack]))
            .to_vec()
    };
    cluster.insert("t", on(["x", "y"]));
    cluster.insert("u", on(["y", "y"]));
    let group = [near("a", "x", &["t", "u"]), near("b", "y", &["t", "u"])];
    assert_eq!(assigned(&Range, &cluster, &group), ["t-0 u-0", "t-1 u-1"]);
}

#[test]
fn roundrobin_continues_its_rotation_of_members_from_one_topic_to_the_next() {
    let cluster = cluster([("t", 3), ("u", 3)]);
    let group = [member("a", &["t", "u"]), member("b", &["t", "u"])];
    assert_eq!(
        assigned(&RoundRobin, &cluster, &group),
        ["t-0 t-2 u-1", "t-1 u-0 u-2"]
    );
}

#[test]
fn roundrobin_skips_members_that_are_not_subscribed() {
    let cluster = cluster([("t", 1), ("u", 2), ("v", 3)]);
    let group = [
        member("a", &["t"]),
        member("b", &["t", "u"]),
        member("c", &["t", "u", "v"]),
    ];
    assert_eq!(
        assigned(&RoundRobin, &cluster, &group),
        ["t-0", "u-0", "u-1 v-0 v-1 v-2"]
    );
}

/// A static member that returns under a new member id gets the same partitions (KIP-345).
#[test]
fn range_and_roundrobin_give_a_static_member_the_same_partitions_under_a_new_member_id() {
    let cluster = cluster([("t", 3)]);
    for ids in [["a", "b"], ["b", "a"]] {
        let [first, second] = ids.map(|id| member(id, &["t"]));
        let group = [
            member("0", &["t"]),
            first.with_instance_id("j"),
            second.with_instance_id("i"),
        ];
        for assignor in [&Range as &dyn Assignor, &RoundRobin] {
            assert_eq!(assigned(assignor, &cluster, &group), ["t-2", "t-1", "t-0"]);
        }
    }
}

#[test]
fn assignors_accept_empty_groups_missing_topics_and_duplicate_topics_or_member_ids() {
    let cluster = cluster([("t", 2), ("empty", 0)]);
    for assignor in [
        &Range as &dyn Assignor,
        &RoundRobin,
        &Sticky,
        &CooperativeSticky,
    ] {
        assert_eq!(assigned(assignor, &cluster, &[]), [""; 0], "no members");
        let group = [member("a", &[])];
        assert_eq!(assigned(assignor, &cluster, &group), [""], "no topics");
        let group = [member("a", &["gone", "empty"]), member("b", &["t", "t"])];
        assert_eq!(
            assigned(assignor, &cluster, &group),
            ["", "t-0 t-1"],
            "a topic named twice"
        );
        let group = [member("a", &["t"]), member("a", &["t"])];
        assert_eq!(
            assigned(assignor, &cluster, &group),
            ["t-0", "t-1"],
            "a duplicate member id"
        );
    }
}

#[test]
fn sticky_moves_the_fewest_partitions_needed_for_balance() {
    let cluster = cluster([("t", 4)]);
    let group = [
        former_owner("a", 1, "t-0 t-1 t-2 t-3", &["t"]),
        member("b", &["t"]),
    ];
    assert_eq!(assigned(&Sticky, &cluster, &group), ["t-0 t-1", "t-2 t-3"]);
    let group = [
        member("a", &["t"]),
        former_owner("b", 1, "t-0", &["t"]),
        former_owner("c", 1, "t-1 t-3", &["t"]),
    ];
    assert_eq!(
        assigned(&Sticky, &cluster, &group),
        ["t-2", "t-0", "t-1 t-3"]
    );
}

/// Member `c` subscribes only to topic `u`, so it takes over a partition of `u` from member `a`.
/// Member `b` keeps both partitions of topic `t`, since moving one to `a` would not improve the
/// balance.
#[test]
fn sticky_balances_the_partition_counts_of_members_that_subscribe_to_different_topics() {
    let cluster = cluster([("t", 2), ("u", 2)]);
    let group = [
        former_owner("a", 1, "u-0 u-1", &["t", "u"]),
        former_owner("b", 1, "t-0 t-1", &["t"]),
        member("c", &["u"]),
    ];
    assert_eq!(
        assigned(&Sticky, &cluster, &group),
        ["u-0", "t-0 t-1", "u-1"]
    );
}

#[test]
fn sticky_leaves_a_partition_that_two_members_claim_with_the_member_of_the_higher_generation() {
    let cluster = cluster([("t", 4)]);
    let group = [
        former_owner("a", 4, "t-2 t-3", &["t"]),
        former_owner("b", 5, "t-2 t-3", &["t"]),
    ];
    assert_eq!(assigned(&Sticky, &cluster, &group), ["t-0 t-1", "t-2 t-3"]);
    // Members `a` and `b` both claim `t-2` and `t-3` in the same generation, so only `t-0`, which
    // `b` alone claims, is sure to stay with its owner.
    let group = [
        former_owner("a", 5, "t-2 t-3", &["t"]),
        former_owner("b", 5, "t-0 t-2 t-3 t-3", &["t"]),
    ];
    let now = Sticky.assign(&cluster, &group);
    assert_eq!(now.iter().map(Vec::len).collect::<Vec<_>>(), [2, 2]);
    assert!(now[1].contains(&TopicPartition::new("t", 0)));
}

#[test]
fn sticky_assignors_ignore_owned_partitions_that_are_nonexistent_unsubscribed_or_undecodable() {
    let cluster = cluster([("t", 2), ("u", 2)]);
    let group = [
        former_owner("a", 1, "t-7 gone-0 u-0 u-1", &["t"]),
        former_owner("b", 1, "", &["t", "u"]),
    ];
    assert_eq!(assigned(&Sticky, &cluster, &group), ["t-0 t-1", "u-0 u-1"]);
    let mut garbage = member("a", &["t"]);
    garbage.subscription.user_data = Some(Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff, 1]));
    assert_eq!(assigned(&Sticky, &cluster, &[garbage]), ["t-0 t-1"]);
    let mut negative = member("a", &["t"]);
    negative.subscription.owned_partitions = vec![TopicPartition::new("t", -1)];
    assert_eq!(
        assigned(&CooperativeSticky, &cluster, &[negative]),
        ["t-0 t-1"]
    );
}

/// The new member `b` gets its partitions only in the second rebalance, after member `a` has
/// revoked them (KIP-429).
#[test]
fn cooperative_sticky_moves_a_partition_in_two_rebalances() {
    let cluster = cluster([("t", 4)]);
    let group = [
        owner("a", 1, "t-0 t-1 t-2 t-3", &["t"]),
        member("b", &["t"]),
    ];
    assert_eq!(
        assigned(&CooperativeSticky, &cluster, &group),
        ["t-0 t-1", ""]
    );
    let group = [owner("a", 2, "t-0 t-1", &["t"]), owner("b", 2, "", &["t"])];
    assert_eq!(
        assigned(&CooperativeSticky, &cluster, &group),
        ["t-0 t-1", "t-2 t-3"]
    );
}

#[test]
fn cooperative_sticky_leaves_a_partition_that_two_members_claim_unassigned() {
    let cluster = cluster([("t", 2)]);
    let group = [
        owner("a", 3, "t-0 t-1", &["t"]),
        owner("b", 3, "t-1", &["t"]),
    ];
    assert_eq!(assigned(&CooperativeSticky, &cluster, &group), ["t-0", ""]);
    // A member that missed a rebalance does not take the partition from its current owner.
    let group = [
        owner("a", 3, "t-0", &["t"]),
        owner("b", 2, "t-0 t-1", &["t"]),
    ];
    assert_eq!(
        assigned(&CooperativeSticky, &cluster, &group),
        ["t-0", "t-1"]
    );
}

/// Clients that use a subscription format older than version 2 send their generation in the user
/// data, because the subscription has no field for it.
#[test]
fn cooperative_sticky_reads_the_generation_from_user_data_if_the_subscription_has_none() {
    let cluster = cluster([("t", 2)]);
    let old = |id, generation| {
        let mut member = owner(id, generation, "t-0", &["t"]);
        let topics = member.subscription.topics.clone();
        member.subscription.user_data = CooperativeSticky.user_data(&[], generation, &topics);
        member.subscription.generation_id = None;
        member
    };
    let group = [old("a", 4), old("b", 5)];
    assert_eq!(
        assigned(&CooperativeSticky, &cluster, &group),
        ["t-1", "t-0"]
    );
}

#[test]
fn each_assignor_sends_the_same_user_data_as_java() {
    let owned = partitions("t-0");
    assert_eq!(Range.user_data(&owned, 3, &[]), None);
    assert_eq!(RoundRobin.user_data(&owned, 3, &[]), None);
    assert_eq!(
        Sticky.user_data(&[], -1, &[]),
        None,
        "before the first assignment"
    );
    assert!(
        Sticky.user_data(&[], 3, &[]).is_some(),
        "an empty assignment"
    );
    let generation = CooperativeSticky.user_data(&owned, 3, &[]);
    assert_eq!(generation, Some(Bytes::from_static(&[0, 0, 0, 3])));
}

#[test]
fn the_assignment_does_not_depend_on_the_order_of_members() {
    let cluster = cluster([("t", 7), ("u", 5)]);
    let group = [
        owner("c", 1, "t-0 t-1 t-2 t-3", &["t", "u"]),
        owner("a", 1, "u-0 u-1", &["u"]),
        member("b", &["t"]),
    ];
    for assignor in [
        &Range as &dyn Assignor,
        &RoundRobin,
        &Sticky,
        &CooperativeSticky,
    ] {
        let mut expected = assigned(assignor, &cluster, &group);
        let mut turned = group.clone();
        for _ in 0..group.len() {
            turned.rotate_left(1);
            expected.rotate_left(1);
            assert_eq!(
                assigned(assignor, &cluster, &turned),
                expected,
                "{}",
                assignor.name()
            );
        }
    }
}

/// A custom assignor that supports only the cooperative protocol.
#[derive(Debug)]
struct Mine;

impl Assignor for Mine {
    fn name(&self) -> &str {
        "mine"
    }

    fn supported_protocols(&self) -> &[RebalanceProtocol] {
        &[RebalanceProtocol::Cooperative]
    }

    fn assign(&self, cluster: &TopicsMetadata, group: &[Member]) -> Vec<Vec<TopicPartition>> {
        CooperativeSticky.assign(cluster, group)
    }
}

#[test]
fn the_cooperative_protocol_is_used_only_if_all_assignors_support_it() {
    let protocol = |assignors: &[Arc<dyn Assignor>]| common_protocol(assignors);
    use RebalanceProtocol::{Cooperative, Eager};
    assert_eq!(
        protocol(&[Arc::new(Range), Arc::new(CooperativeSticky)]),
        Ok(Eager)
    );
    assert_eq!(protocol(&[Arc::new(CooperativeSticky)]), Ok(Cooperative));
    assert_eq!(
        protocol(&[Arc::new(CooperativeSticky), Arc::new(Mine)]),
        Ok(Cooperative)
    );
    for eager in [
        Arc::new(Range) as Arc<dyn Assignor>,
        Arc::new(RoundRobin),
        Arc::new(Sticky),
    ] {
        assert_eq!(protocol(&[eager]), Ok(Eager));
    }
    let rejected = protocol(&[Arc::new(Sticky), Arc::new(Mine)]).unwrap_err();
    assert!(
        rejected.to_string().contains(r#"["sticky", "mine"]"#),
        "{rejected}"
    );
    let none = AssignError::NoCommonProtocol { assignors: vec![] };
    assert_eq!(protocol(&[]), Err(none));
}

/// An assignor that returns a fixed result, or panics if it has none.
#[derive(Debug)]
struct Returns(Option<Vec<Vec<TopicPartition>>>);

impl Assignor for Returns {
    fn name(&self) -> &str {
        "mine"
    }

    fn assign(&self, _: &TopicsMetadata, _: &[Member]) -> Vec<Vec<TopicPartition>> {
        self.0.clone().expect("nothing to return")
    }
}

#[test]
fn an_invalid_assignment_is_rejected_with_the_assignors_name() {
    let mut cluster = TopicsMetadata::default();
    for topic in ["t", "u"] {
        cluster.insert(topic, vec![PartitionMetadata::default(); 2]);
    }
    let mut owner = Member::new("a", Subscription::new(["t"]));
    owner.subscription.owned_partitions = vec![TopicPartition::new("t", 0)];
    let group = [owner, Member::new("b", Subscription::new(["t", "u"]))];
    let tp = |index| TopicPartition::new("t", index);
    let eager = |returned| {
        let assignor = Returns(returned);
        verified::assign(&assignor, RebalanceProtocol::Eager, &cluster, &group)
    };
    for (returned, expected) in [
        (None, "it panicked"),
        (Some(vec![]), "to 0 members where the group has 2"),
        (Some(vec![vec![]; 3]), "to 3 members where the group has 2"),
        (Some(vec![vec![tp(2)], vec![]]), "t-2, and the topic has 2"),
        (
            Some(vec![vec![tp(-1)], vec![]]),
            "t--1, and the topic has 2",
        ),
        (
            Some(vec![vec![TopicPartition::new("v", 0)], vec![]]),
            "v-0, and the topic has 0",
        ),
        (
            Some(vec![vec![TopicPartition::new("u", 0)], vec![]]),
            "u-0 to a, which does not subscribe",
        ),
        (Some(vec![vec![tp(0)], vec![tp(0)]]), "t-0 twice"),
        (Some(vec![vec![tp(1), tp(1)], vec![]]), "t-1 twice"),
    ] {
        let error = eager(returned).unwrap_err();
        let message = error.to_string();
        assert!(
            message.contains("mine") && message.contains(expected),
            "{message}"
        );
    }
    // An assignor may leave a partition unassigned.
    assert!(eager(Some(vec![vec![], vec![tp(0)]])).is_ok());
    let stolen = Returns(Some(vec![vec![], vec![tp(0)]]));
    let error = verified::assign(&stolen, RebalanceProtocol::Cooperative, &cluster, &group);
    let message = error.unwrap_err().to_string();
    assert!(
        message.contains("t-0 to b while another member owns it"),
        "{message}"
    );
}

/// The test prints how long each assignment takes, because computing it blocks the group leader's
/// other work.
#[expect(clippy::disallowed_methods, reason = "a time that is printed")]
#[test]
fn every_assignor_distributes_1000_partitions_among_200_members_and_again_after_one_leaves() {
    let cluster = cluster([("t", 1000)]);
    let mut group: Vec<Member> = (0..200)
        .map(|n| member(&format!("m{n:03}"), &["t"]))
        .collect();
    let assignors: [&dyn Assignor; 4] = [&Range, &RoundRobin, &Sticky, &CooperativeSticky];
    for assignor in assignors {
        // The assignor runs twice: with 200 members, and again after one member has left.
        for left in [200, 199] {
            let group = &mut group[..left];
            let begin = std::time::Instant::now();
            let assigned = assignor.assign(&cluster, group);
            println!("{}, {left} members: {:?}", assignor.name(), begin.elapsed());
            let total = assigned.iter().map(Vec::len).sum::<usize>();
            // `cooperative-sticky` leaves a partition that changes its owner unassigned until a
            // second rebalance, so a few partitions may be missing from its result.
            let moves = if assignor.name() == "cooperative-sticky" {
                5
            } else {
                0
            };
            assert!((1000 - moves..=1000).contains(&total), "{total}");
            for (member, owned) in group.iter_mut().zip(assigned) {
                let topics = [Arc::from("t")];
                member.subscription.user_data = assignor.user_data(&owned, 1, &topics);
                member.subscription.owned_partitions = owned;
                member.subscription.generation_id = Some(1);
            }
        }
    }
}
