//! Public bug reports about the admin calls of other clients.

use bytes::Bytes;
use consumer_app::admin::{ConfigSource, GroupState};
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsResponse, MetadataResponse};
use test_broker::{Fault, ResponseError};

use super::topics::setting;
use super::*;
use crate::support::crafted::body;
use crate::support::log::logged;

/// confluent-kafka-python#1132 and kafka-python#1503: calls failed with NOT_CONTROLLER whenever they reached another broker.
#[test]
fn topics_are_created_and_deleted_at_the_controller() {
    run(async {
        let broker = broker_of(3, 1);
        for api in [ApiKey::CreateTopics, ApiKey::DeleteTopics] {
            let rejection = Fault::error(ResponseError::NotController).on(api);
            // The controller is still taking over at the first request.
            broker.inject(rejection.clone().node(1).times(1));
            broker.inject(rejection.clone().node(2));
            broker.inject(rejection.node(3));
        }
        let servers = broker.bootstrap_servers();
        let last = builder(&broker).bootstrap_servers(servers.rsplit(',').next().unwrap());
        let admin = last.spawn_admin_local().unwrap();
        assert!(admin.create_topic(NewTopic::new("new", 1)).await.unwrap());
        assert!(admin.delete_topic("new").await.unwrap());
        assert_eq!(receivers(&broker, ApiKey::CreateTopics), [1, 1]);
        assert_eq!(receivers(&broker, ApiKey::DeleteTopics), [1, 1]);
    });
}

/// kaf#188 and redpanda#1502: changing one setting reset all others, so a compacted topic began to delete its records.
#[test]
fn changing_one_setting_keeps_the_others() {
    for is_supported in [true, false] {
        run(async {
            let broker = match is_supported {
                true => TestBroker::builder(),
                false => TestBroker::builder().without_api(ApiKey::IncrementalAlterConfigs),
            };
            let admin = start(&broker.start_in_memory().unwrap());
            let topic = NewTopic::new("t", 1).set("cleanup.policy", "compact");
            admin.create_topic(topic).await.unwrap();
            match admin
                .set_topic_config("t", [("retention.ms", "1000")])
                .await
            {
                Ok(()) => assert!(is_supported),
                Err(error) => {
                    assert!(!is_supported && error.to_string().ends_with("upgrade the broker"))
                }
            }
            assert_eq!(
                setting(&admin, "t", "cleanup.policy").await,
                ("compact".into(), ConfigSource::Topic)
            );
        });
    }
}

/// confluent-kafka-python#459: the call after a creation failed, because its broker did not know the topic yet.
#[test]
fn a_new_topic_can_be_configured_before_every_broker_knows_it() {
    run(async {
        let broker = broker_of(3, 1);
        let admin = start(&broker);
        admin.create_topic(NewTopic::new("new", 1)).await.unwrap();
        for api in [ApiKey::IncrementalAlterConfigs, ApiKey::DescribeConfigs] {
            broker.inject(
                Fault::error(ResponseError::UnknownTopicOrPartition)
                    .on(api)
                    .times(3),
            );
        }
        admin
            .set_topic_config("new", [("retention.ms", "7")])
            .await
            .unwrap();
        assert_eq!(setting(&admin, "new", "retention.ms").await.0, "7");
    });
}

/// confluent-kafka-dotnet#2001: the admin client's Metadata request created a topic that it had just deleted.
#[test]
fn no_call_recreates_a_deleted_topic() {
    run(async {
        let broker = TestBroker::builder().auto_create_topics(true).topic("t", 1);
        let broker = broker.start_in_memory().unwrap();
        let admin = builder(&broker).set("allow.auto.create.topics", "true");
        let admin = admin.spawn_admin_local().unwrap();
        assert!(admin.delete_topic("t").await.unwrap());
        assert!(!admin.delete_topic("t").await.unwrap());
        admin.topic_config("t").await.unwrap_err();
        admin.cluster().await.unwrap();
        assert!(broker.topic_id("t").is_err());
    });
}

/// franz-go#100: a Kafka Connect worker's assignment is not a consumer's, and failed to decode. Neither does the empty one of a
/// member that has just joined (KAFKA-17733).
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

/// librdkafka#3705: `list_groups` hung while the cluster was down. Nor may a part of the groups pass for all.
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
