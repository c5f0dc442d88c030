//! The coordinator moves, and then is down for 30 s. Members must keep reading their partitions,
//! and their commits must succeed afterwards.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use consumer_app::Consumer;
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};

use super::member::{LIMIT, PROTOCOLS, builder, poll_until};

const OFFSETS: &str = "__consumer_offsets";
const DOWN: Duration = Duration::from_secs(30);

fn produce(kafka: &Cluster) -> Result<usize> {
    let records = 400;
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        ..ProduceSpec::new("t", records)
    })?;
    Ok(usize::try_from(records)?)
}

/// Polls until `count` records have arrived, and fails if there are more.
async fn read(consumer: &mut Consumer, count: usize) -> Result<()> {
    let mut read = 0;
    let begin = Instant::now();
    while read < count {
        ensure!(begin.elapsed() < LIMIT, "{read} of {count}");
        read += consumer.poll(Duration::from_millis(100)).await?.len();
    }
    ensure!(read == count, "{read} of {count}");
    Ok(())
}

#[tokio::test]
async fn membership_and_commits_survive_coordinator_moves_and_a_30_s_outage() -> Result<()> {
    // Node 1 leads the topic, so it stays readable while the coordinator on node 2 is down.
    let kafka = Cluster::builder()
        .nodes(2)
        .property("group.initial.rebalance.delay.ms", "0")
        .property("offsets.topic.num.partitions", "1")
        .property("offsets.topic.replication.factor", "1")
        .property("group.consumer.session.timeout.ms", "45000")
        .start()?;
    kafka.create_topic_on("t", &[&[1], &[1]], &[])?;
    let mut members = Vec::new();
    for protocol in PROTOCOLS {
        let settings = [("group.protocol", protocol)];
        let mut consumer = builder(&kafka, &format!("away-{protocol}"), &settings)
            .build()
            .await?;
        consumer.subscribe(["t"]).await?;
        poll_until(
            &mut consumer,
            |_, _| (),
            |consumer| consumer.assignment().len() == 2,
        )
        .await?;
        members.push((protocol, consumer));
    }
    let mut generations = Vec::new();
    for (_, consumer) in &mut members {
        // `group_metadata` returns the state as of the last poll.
        consumer.poll(Duration::ZERO).await?;
        generations.push(consumer.group_metadata().await?);
    }
    for to in [2, 1, 2] {
        kafka.move_leader(OFFSETS, 0, to)?;
        let produced = produce(&kafka)?;
        for (_, consumer) in &mut members {
            read(consumer, produced).await?;
            consumer.commit().await?;
        }
    }
    let down = Instant::now();
    kafka.kill(2)?;
    let mut rounds = 0;
    while down.elapsed() < DOWN {
        let produced = produce(&kafka)?;
        for (_, consumer) in &mut members {
            read(consumer, produced).await?;
        }
        rounds += 1;
    }
    let commits: Vec<_> = members
        .iter()
        .map(|(_, consumer)| consumer.commit())
        .collect();
    kafka.start_node(2)?;
    let back = Instant::now();
    for commit in commits {
        commit.await?;
    }
    println!(
        "{rounds} rounds were read in {DOWN:?}; committed {:?} after the return",
        back.elapsed()
    );
    let ends = kafka.end_offsets("t")?;
    for ((protocol, mut consumer), before) in members.into_iter().zip(generations) {
        let committed = kafka.committed(&format!("away-{protocol}"))?;
        for committed in committed {
            ensure!(
                ends.get(&committed.partition) == Some(&committed.offset),
                "{protocol}: {committed:?}"
            );
        }
        let after = consumer.group_metadata().await?;
        println!("{protocol}: {before:?} {after:?}");
        ensure!(after == before, "{protocol}: the membership was lost");
        consumer.close(Duration::from_secs(5)).await?;
    }
    Ok(())
}
