//! Compares the admin client with Java's `Admin` on Apache Kafka.

mod oracle;

use std::collections::BTreeMap;

use anyhow::Result;
use consumer_app::TopicPartition;
use consumer_app::admin::{DeleteBefore, NewTopic};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};
use serde_json::json;
use tokio::time::sleep;

use self::oracle::{Clients, SECOND};

#[tokio::test(flavor = "multi_thread")]
async fn every_call_agrees_with_java() -> Result<()> {
    let kafka = Cluster::builder()
        .nodes(2)
        .node_property(2, "broker.rack", "west")
        .property("log.retention.bytes", "5000000000")
        .property("group.consumer.min.heartbeat.interval.ms", "300")
        .property("group.consumer.heartbeat.interval.ms", "300")
        .short_share_timeouts()
        .start()?;
    let clients = Clients::new(&kafka)?;
    clients.cluster(2).await?;
    clients.topics().await?;
    clients.groups(&["classic", "consumer", "share"]).await?;
    clients.partitions().await?;
    clients.recreation().await?;
    let missing = clients
        .agree("describeConsumerGroups", "absent", &[])
        .await?;
    assert_eq!(missing, json!({"error": "GROUP_ID_NOT_FOUND"}));
    let blank = clients.agree("describeConsumerGroups", "", &[]).await?;
    assert_eq!(blank, json!({"error": "INVALID_GROUP_ID"}));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_call_deletes_records_of_several_replicated_topics() -> Result<()> {
    let kafka = Cluster::builder().nodes(2).start()?;
    let mut offsets = Vec::new();
    let mut expected = BTreeMap::new();
    for topic in ["a", "b", "c"] {
        kafka.create_topic(topic, 2, 2, &[])?;
        kafka.produce(ProduceSpec {
            partitioning: Partitioning::RoundRobin,
            ..ProduceSpec::new(topic, 20)
        })?;
        for (index, before, start) in [(0, DeleteBefore::Offset(4), 4), (1, DeleteBefore::End, 10)]
        {
            offsets.push((TopicPartition::new(topic, index), before));
            expected.insert(TopicPartition::new(topic, index), start);
        }
    }
    let admin = Clients::new(&kafka)?.builder().build_admin()?;
    assert_eq!(admin.delete_records_of_topics(offsets).await?, expected);
    for topic in ["a", "b", "c"] {
        // A deletion before offset 0 changes nothing, and returns the partition's first offset.
        let starts = kafka.java_admin("deleteRecords", topic, &[("0", "0"), ("1", "0")])?;
        assert_eq!(starts, json!({"0": 4, "1": 10}));
    }

    let beyond_end = [
        (TopicPartition::new("a", 0), 5),
        (TopicPartition::new("b", 0), 11),
    ];
    let error = admin
        .delete_records_of_topics(beyond_end)
        .await
        .unwrap_err();
    let expected = "topic b: partition 0: DeleteRecords failed: OFFSET_OUT_OF_RANGE";
    assert!(error.to_string().contains(expected), "{error}");
    Ok(())
}

/// Each call is denied the one operation that its error then recommends.
#[tokio::test(flavor = "multi_thread")]
async fn a_missing_acl_is_reported_as_in_java_and_named() -> Result<()> {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let kafka = Cluster::builder()
        .property("authorizer.class.name", authorizer)
        .property("allow.everyone.if.no.acl.found", "true")
        .short_share_timeouts()
        .start()?;
    let clients = Clients::new(&kafka)?;
    kafka.create_topic("t", 4, 1, &[])?;
    let members = ["consumer", "share"].map(|group| clients.join(group, "a"));
    for group in ["consumer", "share"] {
        clients.stable(group, 1).await?;
    }
    // These operations on the cluster would permit them on every topic.
    for operation in ["CREATE", "DELETE"] {
        kafka.deny("CLUSTER", "kafka-cluster", operation)?;
    }
    let topics = "Describe ACL on the group's topics";
    for (call, name, (resource, denied, operation), remedy) in [
        (
            "createTopics",
            "new",
            ("TOPIC", "new", "CREATE"),
            "Create ACL",
        ),
        (
            "createPartitions",
            "t",
            ("TOPIC", "t", "ALTER"),
            "Alter ACL",
        ),
        ("deleteRecords", "t", ("TOPIC", "t", "DELETE"), "Delete ACL"),
        (
            "deleteConsumerGroups",
            "consumer",
            ("GROUP", "consumer", "DELETE"),
            "Delete ACL on the group",
        ),
        ("deleteTopics", "t", ("TOPIC", "t", "DELETE"), "Delete ACL"),
        (
            "describeConfigs",
            "t",
            ("TOPIC", "t", "DESCRIBE_CONFIGS"),
            "DescribeConfigs ACL",
        ),
        (
            "incrementalAlterConfigs",
            "t",
            ("TOPIC", "t", "ALTER_CONFIGS"),
            "AlterConfigs ACL",
        ),
        (
            "describeConsumerGroups",
            "g",
            ("GROUP", "g", "DESCRIBE"),
            "Describe ACL on the group",
        ),
        (
            "describeConsumerGroups",
            "consumer",
            ("TOPIC", "t", "DESCRIBE"),
            topics,
        ),
        (
            "describeShareGroups",
            "share",
            ("TOPIC", "t", "DESCRIBE"),
            topics,
        ),
    ] {
        kafka.deny(resource, denied, operation)?;
        let settings = match call {
            "createPartitions" => [("total", "9")],
            "deleteRecords" => [("0", "-1")],
            _ => [("retention.ms", "1000")],
        };
        let expected = json!({"error": format!("{resource}_AUTHORIZATION_FAILED")});
        assert_eq!(
            clients.agree(call, name, &settings).await?,
            expected,
            "{call}"
        );
        clients.fails(call, name, &settings, remedy).await;
    }
    drop(members);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_wait_for_a_controller_that_restarts() -> Result<()> {
    let kafka = Cluster::builder().nodes(2).isolated_controller().start()?;
    let clients = Clients::new(&kafka)?;
    for topic in ["deleted", "changed"] {
        kafka.create_topic(topic, 1, 1, &[])?;
    }
    // The requests time out at the client several times, while the broker still tries to forward
    // them.
    let builder = clients.builder().set("request.timeout.ms", "1000");
    let admin = builder
        .set("default.api.timeout.ms", "120000")
        .build_admin()?;
    kafka.kill(1)?;
    let calls = (
        admin.create_topic(NewTopic::new("created", 1)),
        admin.delete_topic("deleted"),
        admin.set_topic_config("changed", [("retention.ms", "7000")]),
    );
    sleep(3 * SECOND).await;
    kafka.start_node(1)?;
    tokio::try_join!(calls.0, calls.1, calls.2)?;
    clients.retention("created", json!("604800000")).await?;
    clients.retention("changed", json!("7000")).await?;
    clients.retention("deleted", json!(null)).await
}

/// Each throttle lasts about ten seconds, which is longer than `request.timeout.ms`.
#[tokio::test(flavor = "multi_thread")]
async fn changes_wait_for_the_quota_of_the_controller() -> Result<()> {
    let kafka = Cluster::builder()
        .property("controller.quota.window.num", "2")
        .start()?;
    let quota = format!(
        "--bootstrap-server {} --alter --entity-type clients --entity-name slow --add-config controller_mutation_rate=1",
        kafka.bootstrap_servers()
    );
    kafka.tool(
        "org.apache.kafka.tools.ConfigCommand",
        &Vec::from_iter(quota.split(' ')),
    )?;
    let builder = Clients::new(&kafka)?.builder().client_id("slow");
    let admin = builder
        .set("request.timeout.ms", "4000")
        .set("default.api.timeout.ms", "18000")
        .build_admin()?;
    for topic in ["a", "b", "c"] {
        assert!(admin.create_topic(NewTopic::new(topic, 10)).await?);
    }
    assert!(admin.delete_topic("a").await?);
    Ok(())
}
