//! Codecs, transactions, classic groups, SASL, dead letters and pipelines on older brokers, and the
//! errors for settings that they do not support.

#[path = "older_brokers/admin.rs"]
mod admin;
#[path = "groups/dead_letters.rs"]
mod dead_letters;
#[path = "chaos/pipeline.rs"]
#[expect(
    clippy::disallowed_methods,
    reason = "waits for processes, by the wall clock"
)]
#[expect(
    dead_code,
    reason = "only the suite `chaos` kills members and runs jobs"
)]
mod pipeline;
#[path = "security/publishing.rs"]
mod publishing;
#[path = "failures/reused_address.rs"]
mod reused_address;
#[path = "groups/share_stop.rs"]
mod share_stop;
#[path = "older_brokers/transactions.rs"]
mod transactions;

use std::time::Duration;

use anyhow::Result;
use consumer_app::share::{AcknowledgeError, AcknowledgeType};
use consumer_app::{Consumer, OffsetReset, ShareConsumer, TopicPartition};
use integration_tests::kafka::{
    Cluster, Codec, OlderRelease, Outcome, Partitioning, ProduceSpec, Transactions,
};
use integration_tests::{Tally, read_to};

const LIMIT: Duration = Duration::from_secs(60);
const LOGIN: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";"#;
const STATIC_MEMBER: (&str, &str) = ("group.instance.id", "one");

#[tokio::test]
async fn kafka_4_1_has_share_groups_without_renewal() -> Result<()> {
    use AcknowledgeType::{Accept, Reject, Release, Renew};
    let kafka = Cluster::builder()
        .older(OlderRelease::V4_1)
        .short_share_timeouts()
        .start()?;
    kafka.create_topic("jobs", 1, 1, &[])?;
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::Fixed(0),
        records_per_batch: Some(3),
        ..ProduceSpec::new("jobs", 3)
    })?;
    kafka.alter_group_configs("jobs", &[("share.auto.offset.reset", Some("earliest"))])?;
    let mut consumer = share_consumer(&kafka, "jobs").await?;
    // The broker acquires the whole batch, and the client applies the record limit.
    for (delivery, kind) in [
        ((0, 1), Accept),
        ((1, 1), Reject),
        ((2, 1), Release),
        ((2, 2), Accept),
    ] {
        let records = consumer.poll_at_most(1, LIMIT).await?;
        assert_eq!(records.len(), 1);
        let record = records.iter().next().unwrap();
        assert_eq!((record.offset(), record.delivery_count()), delivery);
        consumer.acknowledge(&record, Renew)?;
        let error = consumer.commit().await?.into_result().unwrap_err();
        assert!(
            matches!(error.cause, AcknowledgeError::RenewalUnsupported),
            "{error}"
        );
        consumer.acknowledge(&record, kind)?;
        consumer.commit().await?.into_result()?;
    }
    Ok(consumer.close(LIMIT).await?)
}

#[tokio::test]
async fn a_draining_processor_leaves_its_partitions_to_the_others_on_kafka_4_2() -> Result<()> {
    let kafka = Cluster::builder()
        .older(OlderRelease::V4_2)
        .short_share_timeouts()
        .start()?;
    share_stop::check(&kafka).await
}

#[tokio::test]
async fn kafka_3_9() -> Result<()> {
    resumes(&check(OlderRelease::V3_9).await?, STATIC_MEMBER).await
}

#[tokio::test]
async fn kafka_3_5() -> Result<()> {
    resumes(&check(OlderRelease::V3_5).await?, STATIC_MEMBER).await
}

#[tokio::test]
async fn clients_stay_in_their_cluster_when_another_takes_an_address_on_kafka_3_5() -> Result<()> {
    reused_address::check(Cluster::builder().older(OlderRelease::V3_5)).await
}

#[tokio::test]
async fn kafka_2_8() -> Result<()> {
    resumes(&check(OlderRelease::V2_8).await?, STATIC_MEMBER).await
}

#[tokio::test]
async fn a_producer_works_on_kafka_2_8() -> Result<()> {
    let kafka = Cluster::builder().older(OlderRelease::V2_8).start()?;
    publishing::check(&kafka, || {
        Consumer::builder().bootstrap_servers(kafka.bootstrap_servers())
    })
    .await
}

/// The new topic has no id that would tell it from the old one, and its leader epoch is lower.
#[tokio::test]
async fn a_recreated_topic_is_read_from_its_start_on_kafka_2_5() -> Result<()> {
    let kafka = Cluster::builder().older(OlderRelease::V2_5).nodes(2);
    let kafka = kafka.start()?;
    kafka.create_topic_on("again", &[&[1, 2]], &[])?;
    for leader in [2, 1] {
        kafka.move_leader("again", 0, leader)?;
    }
    let builder = Consumer::builder().bootstrap_servers(kafka.bootstrap_servers());
    let builder = builder.auto_offset_reset(OffsetReset::Earliest);
    let mut consumer = builder.build().await?;
    consumer.assign([TopicPartition::new("again", 0)]).await?;
    kafka.produce(ProduceSpec::new("again", 100))?;
    assert_eq!(
        next_offsets(&mut consumer, 100).await?,
        Vec::from_iter(0..100)
    );
    kafka.delete_topic("again")?;
    // With ZooKeeper, the name stays taken until the replicas have been deleted.
    let create = async {
        while let Err(error) = kafka.create_topic_on("again", &[&[1, 2]], &[]) {
            assert!(error.to_string().contains("TopicExists"), "{error}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(LIMIT, create).await?;
    kafka.produce(ProduceSpec::new("again", 20))?;
    assert_eq!(
        next_offsets(&mut consumer, 20).await?,
        Vec::from_iter(0..20)
    );
    Ok(())
}

/// A poll may report the topic as unknown while it is being recreated.
async fn next_offsets(consumer: &mut Consumer, count: usize) -> Result<Vec<i64>> {
    let mut offsets = Vec::new();
    let read = async {
        while offsets.len() < count {
            match consumer.recv().await {
                Ok(record) => offsets.push(record.offset()),
                Err(error) => println!("{error}"),
            }
        }
    };
    tokio::time::timeout(LIMIT, read).await?;
    Ok(offsets)
}

#[tokio::test]
async fn kafka_2_1() -> Result<()> {
    let kafka = check(OlderRelease::V2_1).await?;
    let error = resumes(&kafka, STATIC_MEMBER).await.unwrap_err();
    let advice = "requires Kafka 2.3 or later, remove the setting";
    assert!(error.to_string().contains(advice), "{error}");
    Ok(())
}

/// Starts a broker and checks what holds for every release before 4.0.
async fn check(release: OlderRelease) -> Result<Cluster> {
    let kafka = Cluster::builder()
        .older(release)
        .listener("SASL", "SASL_PLAINTEXT")
        .property("sasl.enabled.mechanisms", "PLAIN")
        .property("listener.name.sasl.plain.sasl.jaas.config", LOGIN)
        .start()?;
    reads_committed_records_over_sasl(&kafka).await?;
    dead_letters::check(&kafka).await?;
    for assignor in ["range", "cooperative-sticky"] {
        resumes(&kafka, ("partition.assignment.strategy", assignor)).await?;
    }
    let result = resumes(&kafka, ("group.protocol", "consumer")).await;
    let error = result.unwrap_err().to_string();
    assert!(error.contains("group.protocol=classic"), "{error}");
    let result = share_consumer(&kafka, "codecs").await?.poll(LIMIT).await;
    let error = result.unwrap_err().to_string();
    assert!(error.contains("does not support share groups"), "{error}");
    Ok(kafka)
}

/// The group has the name of the topic.
async fn share_consumer(kafka: &Cluster, topic: &str) -> Result<ShareConsumer> {
    let mut consumer = Consumer::builder()
        .bootstrap_servers(kafka.bootstrap_servers())
        .group_id(topic)
        .set("share.acknowledgement.mode", "explicit")
        .build_share()
        .await?;
    consumer.subscribe([topic]).await?;
    Ok(consumer)
}

async fn reads_committed_records_over_sasl(kafka: &Cluster) -> Result<()> {
    use Codec::{Gzip, Lz4, Snappy, Zstd};
    kafka.create_topic("codecs", 3, 1, &[])?;
    let mut committed = Tally::default();
    for codec in [Codec::None, Gzip, Snappy, Lz4, Zstd] {
        let produced = kafka.produce(ProduceSpec {
            codec,
            transactions: Some(Transactions {
                id: format!("{codec:?}"),
                records_each: 300,
                outcomes: vec![Outcome::Commit, Outcome::Abort],
                leave_open: false,
            }),
            ..ProduceSpec::new("codecs", 900)
        })?;
        committed.merge(&produced.committed);
    }
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&kafka.listener_address(1, "SASL")?.unwrap().to_string())
        .set("security.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism", "PLAIN")
        .set("sasl.jaas.config", &LOGIN.replace(r#" user_a="b""#, ""))
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest")
        .build()
        .await?;
    let ends = kafka.end_offsets("codecs")?;
    let read = read_to(&mut consumer, "codecs", &ends, |_, _| ()).await?;
    assert_eq!(read.total, committed);
    Ok(consumer.close(LIMIT).await?)
}

/// A second member continues where the first committed. The setting's value also names the topic
/// and the group.
async fn resumes(kafka: &Cluster, (key, value): (&str, &str)) -> Result<()> {
    kafka.create_topic(value, 1, 1, &[])?;
    kafka.produce(ProduceSpec::new(value, 10))?;
    for offset in 0..2 {
        let mut consumer = Consumer::builder()
            .bootstrap_servers(kafka.bootstrap_servers())
            .group_id(value)
            .set("auto.offset.reset", "earliest")
            .set("max.poll.records", "1")
            .set(key, value)
            .build()
            .await?;
        consumer.subscribe([value]).await?;
        let records = consumer.poll(LIMIT).await?;
        let offsets: Vec<_> = records.iter().map(|record| record.offset()).collect();
        assert_eq!(offsets, [offset], "{key}={value}");
        consumer.commit().await?;
        consumer.close(LIMIT).await?;
    }
    Ok(())
}
