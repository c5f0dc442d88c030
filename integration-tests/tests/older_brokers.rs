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
#[path = "groups/share_stop.rs"]
mod share_stop;
#[path = "older_brokers/transactions.rs"]
mod transactions;

use std::time::Duration;

use anyhow::Result;
use consumer_app::share::{AcknowledgeError, AcknowledgeType};
use consumer_app::{Consumer, ShareConsumer};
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
