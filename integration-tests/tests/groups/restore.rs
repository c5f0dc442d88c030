//! A restore reads a changelog to its end, after a member was killed inside a transaction
//! (KAFKA-10167). Java's consumer is the oracle for the committed records.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use consumer_app::producer::Output;
use consumer_app::{Consumer, ConsumerBuilder, TopicPartition};
use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation, Key, Offset, ProduceSpec};
use integration_tests::pipeline::{DEAD_LETTERS, OUTPUTS};
use integration_tests::{Client, Member};
use tokio::time::sleep;

use super::member::LIMIT;

const INPUTS: &str = "restore";
const CHANGELOG: &str = OUTPUTS[0];

/// The ways in which the manual finds the end.
#[derive(Clone, Copy, Debug)]
enum End {
    Offsets,
    Position,
    Signal,
}

#[tokio::test]
async fn a_restore_includes_the_commits_behind_a_killed_members_transaction() -> Result<()> {
    let kafka = crate::cluster().start()?;
    for topic in [INPUTS, DEAD_LETTERS].into_iter().chain(OUTPUTS) {
        kafka.create_topic(topic, 1, 1, &[])?;
    }
    kafka.produce(ProduceSpec {
        keys: vec![Key::Numbered {
            distinct: 1_000,
            size: 7,
        }],
        ..ProduceSpec::new(INPUTS, 200_000)
    })?;
    let builder = Consumer::builder().bootstrap_servers(kafka.bootstrap_servers());
    let successor = builder.clone().set("transactional.id", "successor");
    let successor = successor.build_producer().await?;

    kill_inside_a_transaction(&kafka).await?;
    let transaction = successor.begin().await?;
    let last = Output::to(CHANGELOG).key("last").value("committed");
    transaction.enqueue(last).await?;
    transaction.commit().await?;
    ensure!(
        open_at(&kafka)?.is_some(),
        "the transaction has ended early"
    );

    let restored = tokio::try_join!(
        restore(builder.clone(), End::Offsets),
        restore(builder.clone(), End::Position),
        restore(builder.clone(), End::Signal),
    )?;
    let committed = kafka.java_texts(ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(CHANGELOG)
    })?;
    assert_eq!(committed.last().map(|record| &*record.key), Some("last"));
    let expected = Vec::from_iter(committed.iter().map(|record| record.offset));
    for offsets in <[_; 3]>::from(restored) {
        assert_eq!(offsets, expected);
    }
    Ok(())
}

/// The first offset of the changelog's open transaction.
fn open_at(kafka: &Cluster) -> Result<Option<i64>> {
    let stable = kafka.list_offsets(CHANGELOG, Offset::LatestStable)?[&0];
    let end = kafka.end_offsets(CHANGELOG)?[&0];
    Ok(stable.filter(|stable| *stable < end))
}

async fn kill_inside_a_transaction(kafka: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut command = Member::command(kafka.bootstrap_servers(), INPUTS, INPUTS)?;
    command.args(["pipeline=exactly-once", "transaction.timeout.ms=20000"]);
    let mut member = Member::spawn(&command, Client::Ours, folder.path(), INPUTS)?;
    let began = Instant::now();
    while began.elapsed() < 2 * LIMIT {
        sleep(Duration::from_millis(fastrand::u64(20..120))).await;
        member.signal("STOP")?;
        if let Some(first) = open_at(kafka)? {
            // The markers of a transaction that has ended follow a moment later.
            sleep(Duration::from_secs(2)).await;
            if open_at(kafka)? == Some(first) {
                return member.kill();
            }
        }
        member.signal("CONT")?;
    }
    anyhow::bail!("the member was never stopped inside a transaction")
}

/// Returns the offsets that it has read.
async fn restore(builder: ConsumerBuilder, way: End) -> Result<Vec<i64>> {
    let changelog = TopicPartition::new(CHANGELOG, 0);
    let mut consumer = builder.enable_partition_eof(true).build().await?;
    let end = consumer.end_offsets([&changelog]).await?[&changelog];
    consumer.assign([changelog.clone()]).await?;
    let began = Instant::now();
    let mut offsets = Vec::new();
    loop {
        ensure!(began.elapsed() < 2 * LIMIT, "{way:?} finds no end");
        let records = consumer.poll(Duration::from_millis(200)).await?;
        offsets.extend(records.iter().map(|record| record.offset()));
        let has_ended = match way {
            End::Offsets => consumer.position(&changelog) >= Some(end),
            End::Position => consumer.is_at_end(&changelog) == Some(true),
            End::Signal => !records.partition_eofs().is_empty(),
        };
        if has_ended {
            return Ok(offsets);
        }
    }
}
