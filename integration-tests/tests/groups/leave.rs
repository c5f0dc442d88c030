//! Measures the time from a graceful leave to the first record at the new owner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use consumer_app::{Consumer, Error, GroupError, TopicPartition};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};

use super::member::{LIMIT, PROTOCOLS, builder};

const PARTITIONS: i32 = 12;
const HEARTBEAT: Duration = Duration::from_secs(1);
const ROUNDS: usize = 5;

async fn start(kafka: &Cluster, group: &str, protocol: &str) -> Result<Consumer> {
    let mut settings = vec![("group.protocol", protocol), ("max.poll.records", "50")];
    if protocol == "classic" {
        settings.push(("partition.assignment.strategy", "cooperative-sticky"));
        settings.push(("heartbeat.interval.ms", "1000"));
    }
    let consumer = builder(kafka, group, &settings).build().await?;
    consumer.subscribe(["t"]).await?;
    Ok(consumer)
}

/// In each round one member leaves while the other polls every 50 ms. The test prints how long the
/// moved partitions went unread.
#[tokio::test]
async fn the_remaining_member_takes_over_after_a_graceful_leave() -> Result<()> {
    let kafka = Arc::new(
        crate::cluster()
            .property("group.initial.rebalance.delay.ms", "0")
            .property("group.consumer.min.heartbeat.interval.ms", "1000")
            .property("group.consumer.heartbeat.interval.ms", "1000")
            .start()?,
    );
    kafka.create_topic("t", PARTITIONS, 1, &[])?;
    // Dropped on every way out of the test: the runtime waits for the producer.
    let running = Arc::new(());
    let (cluster, test) = (Arc::clone(&kafka), Arc::downgrade(&running));
    let producer = tokio::task::spawn_blocking(move || -> Result<()> {
        while test.strong_count() > 0 {
            cluster.produce(ProduceSpec {
                partitioning: Partitioning::RoundRobin,
                ..ProduceSpec::new("t", 240)
            })?;
        }
        Ok(())
    });
    for protocol in PROTOCOLS {
        let mut times = Vec::new();
        for round in 0..ROUNDS {
            let group = format!("leave-{protocol}-{round}");
            let half = |consumer: &Consumer| consumer.assignment().len() == 6;
            let mut stays = start(&kafka, &group, protocol).await?;
            let mut leaves = start(&kafka, &group, protocol).await?;
            let begin = Instant::now();
            while !(half(&stays) && half(&leaves)) {
                ensure!(begin.elapsed() < LIMIT, "{protocol}: not divided");
                stays.poll(Duration::from_millis(50)).await?;
                leaves.poll(Duration::from_millis(50)).await?;
            }
            leaves.poll(Duration::from_millis(50)).await?;
            match leaves.commit().await {
                // If it joined first, it has polled through the rebalance without a commit.
                Err(Error::Group(error))
                    if matches!(*error, GroupError::PartitionsRevoked { .. }) =>
                {
                    println!("{error}")
                }
                committed => committed?,
            }
            let moves: BTreeSet<TopicPartition> = leaves.assignment().into_iter().collect();
            let closing = tokio::spawn(async move { leaves.close(Duration::from_secs(5)).await });
            let begin = Instant::now();
            loop {
                ensure!(
                    begin.elapsed() < LIMIT,
                    "{protocol}: no record of {moves:?} was delivered"
                );
                let records = stays.poll(Duration::from_millis(50)).await?;
                if records
                    .iter()
                    .any(|record| moves.contains(record.topic_partition()))
                {
                    break;
                }
            }
            times.push(begin.elapsed());
            closing.await??;
            stays.close(Duration::from_secs(5)).await?;
        }
        times.sort();
        println!("{protocol}: heartbeats each {HEARTBEAT:?}, read again after {times:?}");
    }
    drop(running);
    producer.await?
}
