//! Groups of all three types.

use bytes::Bytes;
use consumer_app::admin::{GroupProtocol, GroupState};
use consumer_app::testing::share_builder;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsResponse, MetadataResponse};
use test_broker::{Fault, ResponseError};

use super::*;
use crate::support::crafted::body;
use crate::support::log::logged;
use crate::support::{older_broker, partitions};

/// Joins the group that has the protocol's name, and polls in the background. The member stays
/// after an error.
fn join(broker: &TestBroker, protocol: &str, client: &str) {
    if protocol == "share" {
        let builder = share_builder(broker, protocol).client_id(client);
        let mut member = builder.spawn_share_local().unwrap();
        tokio::task::spawn_local(async move {
            member.subscribe(["t"]).await.unwrap();
            while member.poll(SECOND).await.is_ok() {}
            std::future::pending::<()>().await;
        });
        return;
    }
    let builder = builder(broker).group_id(protocol).client_id(client);
    let builder = builder.set("group.protocol", protocol);
    let mut member = builder
        .set("group.instance.id", client)
        .spawn_local()
        .unwrap();
    tokio::task::spawn_local(async move {
        member.subscribe(["t"]).await.unwrap();
        while member.poll(SECOND).await.is_ok() {}
        std::future::pending::<()>().await;
    });
}

#[test]
fn groups_of_each_type_are_listed_and_described() {
    run(async {
        let broker = broker_of(3, 4);
        let types = [
            ("classic", GroupProtocol::Classic, "consumer"),
            ("consumer", GroupProtocol::Consumer, "consumer"),
            ("share", GroupProtocol::Share, "share"),
        ];
        for (node, (name, ..)) in (1..).zip(types) {
            broker.move_coordinator(name, node).unwrap();
            join(&broker, name, "a");
            join(&broker, name, "b");
        }
        sleep(30 * SECOND).await;
        let admin = start(&broker);
        let listed = admin.list_groups().await.unwrap();
        assert_eq!(listed.len(), 3);
        for (name, protocol, protocol_type) in types {
            let (listed, group) = (&listed[name], admin.describe_group(name).await.unwrap());
            let expected = (GroupState::Stable, protocol, protocol_type);
            assert_eq!(
                (listed.state, listed.protocol, &*listed.protocol_type),
                expected
            );
            assert_eq!(
                (group.state, group.protocol, &*group.protocol_type),
                expected
            );
            assert!(group.assignor.is_some());
            assert_eq!(group.assignor, broker.group(name).unwrap().assignor);
            let mut members = broker.group(name).unwrap().members;
            members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
            assert_eq!(group.members.len(), 2);
            for (ours, theirs) in group.members.iter().zip(members) {
                assert_eq!(
                    (
                        &ours.id,
                        &ours.instance_id,
                        &ours.client_id,
                        &ours.partitions
                    ),
                    (
                        &theirs.member_id,
                        &theirs.instance_id,
                        &theirs.client_id,
                        &theirs.assignment
                    )
                );
                assert_eq!(ours.host, "/127.0.0.1");
                assert_eq!(ours.partitions.len(), 2);
            }
        }
    });
}

#[test]
fn older_brokers_describe_classic_groups_and_report_missing_ones_alike() {
    for is_old in [false, true] {
        run(async {
            let mut broker = TestBroker::builder().topic("t", 2);
            if is_old {
                broker = (broker.without_api(ApiKey::ConsumerGroupDescribe))
                    .without_api(ApiKey::ShareGroupDescribe)
                    .api_versions(ApiKey::DescribeGroups, 0..=4)
                    .api_versions(ApiKey::ListGroups, 0..=2);
            }
            let broker = broker.start_in_memory().unwrap();
            join(&broker, "classic", "a");
            sleep(10 * SECOND).await;
            let admin = start(&broker);
            let listed = &admin.list_groups().await.unwrap()["classic"];
            let state = if is_old {
                GroupState::Unknown
            } else {
                GroupState::Stable
            };
            assert_eq!(
                (listed.protocol, listed.state),
                (GroupProtocol::Classic, state)
            );
            let group = admin.describe_group("classic").await.unwrap();
            assert_eq!(group.members[0].partitions, partitions(2));
            assert_eq!(
                admin
                    .describe_group("absent")
                    .await
                    .unwrap_err()
                    .to_string(),
                "cannot describe the group \"absent\": DescribeGroups failed: GROUP_ID_NOT_FOUND (69); no classic, consumer or \
                 share group has this id"
            );
        });
    }
}

#[test]
fn a_missing_acl_on_the_group_or_on_its_topic_is_named() {
    run(async {
        let broker = broker(1);
        let groups = ["consumer", "share"];
        for group in groups {
            join(&broker, group, "a");
        }
        sleep(10 * SECOND).await;
        let admin = start(&broker);
        let fails_with = async |remedy: &str| {
            for group in groups {
                let text = admin.describe_group(group).await.unwrap_err().to_string();
                assert!(
                    text.contains(&format!("{group:?}")) && text.ends_with(remedy),
                    "{text}"
                );
            }
        };
        broker.deny_topic("t");
        fails_with("grant the Describe ACL on the group's topics").await;
        let denied = Fault::error(ResponseError::GroupAuthorizationFailed);
        broker.inject(denied.on(ApiKey::FindCoordinator));
        fails_with("GROUP_AUTHORIZATION_FAILED (30); grant the Describe ACL on the group").await;
    });
}

#[test]
fn the_offsets_of_many_groups_are_listed_in_a_few_round_trips() {
    run(async {
        let broker = broker_of(2, 1);
        let round_trip = Duration::from_millis(100);
        broker.set_link(Link::default().round_trip(round_trip));
        for number in 0..200 {
            broker
                .set_committed(&format!("g{number}"), "t", 0, 0)
                .unwrap();
        }
        let (consumer, began) = (crate::support::consumer(&broker), Instant::now());
        assert_eq!(consumer.list_group_offsets().await.unwrap().len(), 200);
        assert!(began.elapsed() < 15 * round_trip, "{:?}", began.elapsed());
    });
}

/// franz-go#100: a Kafka Connect worker's assignment is not a consumer's, and failed to decode.
/// Neither does the empty one of a member that has just joined (KAFKA-17733).
#[test]
fn foreign_empty_and_malformed_assignments_do_not_fail_a_description() {
    // Connect's format begins with a version, an error code and the leader's id.
    let connect = Bytes::from_static(b"\0\x01\0\0\0\x08worker-1");
    for (protocol_type, assignment, warnings) in [
        ("connect", connect.clone(), 0),
        ("consumer", Bytes::new(), 0),
        ("consumer", connect, 1),
    ] {
        let (log, group) = logged(|| {
            run(async {
                let broker = broker(1);
                let member = DescribedGroupMember::default()
                    .with_client_id("worker".into())
                    .with_member_assignment(assignment);
                let group = DescribedGroup::default()
                    .with_group_state("Stable".into())
                    .with_protocol_type(protocol_type.into())
                    .with_members(vec![member]);
                let response = DescribeGroupsResponse::default().with_groups(vec![group]);
                broker.inject(Fault::answer_body(body(&response, 6)).on(ApiKey::DescribeGroups));
                start(&broker).describe_group("g").await.unwrap()
            })
        });
        assert_eq!(
            (group.state, &*group.protocol_type),
            (GroupState::Stable, protocol_type)
        );
        assert!(group.members[0].client_id == "worker" && group.members[0].partitions.is_empty());
        assert_eq!(log.lines().count(), warnings, "{log}");
    }
}

/// librdkafka#3705: `list_groups` hung while the cluster was down. Nor may a part of the groups
/// pass for all.
#[test]
fn a_listing_fails_in_time_unless_every_broker_responds() {
    let no_brokers = Fault::answer_body(body(&MetadataResponse::default(), 13));
    for (fault, cause) in [
        (Fault::close(), "closed the connection"),
        (Fault::silence().on(ApiKey::ListGroups).node(2), "broker 2"),
        (no_brokers.on(ApiKey::Metadata), "BROKER_NOT_AVAILABLE"),
    ] {
        run(async {
            let broker = broker_of(2, 1);
            broker.inject(fault);
            let began = Instant::now();
            let error = start(&broker).list_groups().await.unwrap_err().to_string();
            assert_eq!(began.elapsed(), 60 * SECOND);
            assert!(
                error.starts_with("cannot list the groups: ") && error.contains(cause),
                "{error}"
            );
        });
    }
}

/// KAFKA-6287: groups that only store offsets were not listed.
#[test]
fn a_group_that_only_stores_offsets_is_listed_and_described() {
    run(async {
        let broker = broker(1);
        broker.set_committed("g", "t", 0, 0).unwrap();
        let admin = start(&broker);
        assert_eq!(admin.list_groups().await.unwrap()["g"].protocol_type, "");
        assert_eq!(
            admin.describe_group("g").await.unwrap().state,
            GroupState::Empty
        );
    });
}

#[test]
fn a_listing_waits_for_a_coordinator_that_loads() {
    run(async {
        let broker = broker(1);
        broker.set_committed("g", "t", 0, 0).unwrap();
        broker.set_coordinator_loading("g", true);
        let listed = start(&broker).list_groups();
        sleep(3 * SECOND).await;
        broker.set_coordinator_loading("g", false);
        assert!(listed.await.unwrap().contains_key("g"));
    });
}

#[test]
fn an_empty_group_is_deleted_once_in_every_version() {
    for version in 0..=2 {
        run(async {
            let broker = older_broker(1, ApiKey::DeleteGroups, version..=version);
            broker.set_committed("g", "t", 0, 0).unwrap();
            let admin = start(&broker);
            admin.delete_group("g").await.unwrap();
            assert!(broker.groups().is_empty());
            assert_fails(
                admin.delete_group("g").await,
                &["group \"g\"", "GROUP_ID_NOT_FOUND"],
            );
        });
    }
}

#[test]
fn a_group_with_members_is_not_deleted() {
    for group in ["classic", "consumer", "share"] {
        run(async {
            let broker = broker(1);
            join(&broker, group, "a");
            sleep(10 * SECOND).await;
            assert_fails(
                start(&broker).delete_group(group).await,
                &[group, "NON_EMPTY_GROUP", "has members"],
            );
        });
    }
}

#[test]
fn a_deletion_whose_response_is_lost_succeeds_without_another() {
    run(async {
        let broker = broker(1);
        broker.set_committed("g", "t", 0, 0).unwrap();
        lose_response(&broker, ApiKey::DeleteGroups);
        start(&broker).delete_group("g").await.unwrap();
        assert_eq!(receivers(&broker, ApiKey::DeleteGroups).len(), 1);
    });
}

#[test]
fn a_retried_deletion_spares_a_new_group_of_the_same_id() {
    for hides_offsets in [false, true] {
        run(async {
            let broker = broker(1);
            if hides_offsets {
                broker.deny_topic("t");
            }
            broker.set_committed("g", "t", 0, 3).unwrap();
            lose_response(&broker, ApiKey::DeleteGroups);
            let deleted = start(&broker).delete_group("g");
            sleep(SECOND).await;
            broker.set_committed("g", "t", 0, 3).unwrap();
            assert_fails(deleted.await, &["group \"g\"", "recreated"]);
            assert!(broker.committed("g", "t", 0).is_some());
        });
    }
}

#[test]
fn a_deletion_is_repeated_only_if_it_cannot_have_been_applied() {
    for (fault, is_repeated) in [
        (Fault::close(), false),
        (Fault::silence(), false),
        (Fault::error(ResponseError::NotCoordinator), false),
        (Fault::error(ResponseError::CoordinatorLoadInProgress), true),
    ] {
        run(async {
            let broker = broker(1);
            broker.set_committed("g", "t", 0, 3).unwrap();
            broker.inject(fault.on(ApiKey::DeleteGroups).times(1));
            let admin = builder(&broker).set("default.api.timeout.ms", "5000");
            let result = admin.spawn_admin_local().unwrap().delete_group("g").await;
            assert_eq!(broker.groups().is_empty(), is_repeated);
            if is_repeated {
                result.unwrap();
            } else {
                assert_fails(result, &["not confirmed"]);
            }
        });
    }
}
