//! The admin client on clusters with ZooKeeper.

#[path = "../admin/oracle.rs"]
mod oracle;

use anyhow::Result;
use consumer_app::admin::NewTopic;
use integration_tests::kafka::{Cluster, OlderRelease};
use serde_json::json;
use tokio::time::sleep;

use self::oracle::{Clients, SECOND};

#[tokio::test(flavor = "multi_thread")]
async fn every_call_agrees_with_java_on_kafka_2_8() -> Result<()> {
    let kafka = Cluster::builder()
        .nodes(2)
        .older(OlderRelease::V2_8)
        .start()?;
    let clients = Clients::new(&kafka)?;
    clients.cluster(2).await?;
    clients.topics().await?;
    clients.groups(&["classic"]).await?;
    clients.partitions().await?;
    clients.recreation().await?;
    // Java describes a missing group as `Dead` here, and fails on Kafka 4.
    let missing = clients.ours("describeConsumerGroups", "absent", &[]).await;
    assert!(
        missing
            .unwrap_err()
            .to_string()
            .contains("GROUP_ID_NOT_FOUND")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_changes_of_settings_fail_on_kafka_2_1() -> Result<()> {
    let kafka = Cluster::builder().older(OlderRelease::V2_1).start()?;
    let clients = Clients::new(&kafka)?;
    let admin = clients.builder().build_admin()?;
    assert_eq!(admin.cluster().await?.brokers.len(), 1);
    assert!(
        admin
            .create_topic(NewTopic::new("t", 1).replication_factor(1))
            .await?
    );
    clients.agree("describeConfigs", "t", &[]).await?;
    let error = admin.set_topic_config("t", [("retention.ms", "1")]).await;
    let error = error.unwrap_err().to_string();
    assert!(
        error.contains("does not support IncrementalAlterConfigs"),
        "{error}"
    );
    clients.commit("g").await?;
    assert!(admin.list_groups().await?.contains_key("g"));
    clients.agree("describeConsumerGroups", "g", &[]).await?;
    assert!(admin.delete_topic("t").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_recreated_on_kafka_3_9_with_zookeeper() -> Result<()> {
    let kafka = Cluster::builder()
        .older(OlderRelease::V3_9ZooKeeper)
        .start()?;
    Clients::new(&kafka)?.recreation().await
}

/// Each broker in turn freezes and dies during the calls, so the controller and the coordinator do
/// so at least once.
#[tokio::test(flavor = "multi_thread")]
async fn calls_follow_the_controller_and_the_coordinator_on_kafka_2_8() -> Result<()> {
    let kafka = Cluster::builder().nodes(2).older(OlderRelease::V2_8);
    let kafka = kafka
        .property("zookeeper.session.timeout.ms", "6000")
        .start()?;
    let clients = Clients::new(&kafka)?;
    kafka.create_topic("t", 1, 2, &[])?;
    clients.commit("g").await?;
    let admin = clients.builder().build_admin()?;
    for node in [1, 2] {
        let (created, deleted) = (format!("created-{node}"), format!("deleted-{node}"));
        kafka.create_topic_on(&deleted, &[&[3 - node]], &[])?;
        admin.list_groups().await?;
        kafka.freeze(node)?;
        let calls = (
            admin.create_topic(NewTopic::new(&created, 1)),
            admin.delete_topic(&deleted),
            admin.describe_group("g"),
            admin.list_groups(),
        );
        sleep(SECOND).await;
        kafka.kill(node)?;
        let (.., groups) = tokio::try_join!(calls.0, calls.1, calls.2, calls.3)?;
        println!("without broker {node}: {groups:?}");
        kafka.start_node(node)?;
        clients.retention(&created, json!("604800000")).await?;
        clients.retention(&deleted, json!(null)).await?;
        // The restarted broker must be in sync before the other dies.
        clients.cluster(2).await?;
        while (kafka
            .describe_topic("__consumer_offsets")?
            .partitions
            .values())
        .any(|it| it.isr.len() < 2)
        {
            sleep(SECOND).await;
        }
    }
    Ok(())
}
