//! Loops with manual commits: after each poll while a second member joins and leaves, and after
//! each record.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::{ConsumerConfig, TopicPartition};
use integration_tests::kafka::{Partitioning, ProduceSpec};
use tokio::time::{sleep, timeout};

use super::member::{CommitOnRevoke, LIMIT, builder};
use super::shared::{COOPERATIVE, KAFKA, RANGE, Settings, classic, consumer, rng};

const TOPIC: &str = "commit-loop";
/// This is more than the members process before the last one has left.
const RECORDS: usize = 400_000;
const JOINS: u32 = 20;
/// The processing time for each poll of 500 records.
const WORK: Duration = Duration::from_secs(1);

#[tokio::test]
async fn no_record_is_lost_or_repeated_and_no_commit_fails() -> Result<()> {
    KAFKA.create_topic(TOPIC, 4, 1, &[])?;
    KAFKA.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        ..ProduceSpec::new(TOPIC, RECORDS as u64)
    })?;
    tokio::try_join!(
        join_and_leave("commit-loop-range", classic(RANGE)),
        join_and_leave("commit-loop-cooperative", classic(COOPERATIVE)),
        join_and_leave("commit-loop-consumer", consumer()),
    )?;
    Ok(())
}

async fn join_and_leave(group: &str, settings: Settings<'_>) -> Result<()> {
    let processed = RefCell::new(HashSet::new());
    let work = Cell::new(WORK);
    // Runs until it has processed `share` records, or the group has processed all.
    let member = async |share: usize| {
        let builder = builder(&KAFKA, group, &settings).set("max.poll.records", "500");
        let mut consumer = builder.build().await?;
        consumer.subscribe([TOPIC]).await?;
        let mut count = 0;
        while count < share && processed.borrow().len() < RECORDS {
            let records = consumer.poll(Duration::from_millis(500)).await?;
            for record in &records {
                let is_new = processed
                    .borrow_mut()
                    .insert((record.partition(), record.offset()));
                ensure!(is_new, "{group}: {record:?} was delivered twice");
            }
            count += records.len();
            if !records.is_empty() {
                sleep(work.get()).await;
            }
            consumer.commit().await?;
        }
        consumer.close(LIMIT).await?;
        ensure!(count > 0, "{group}: the records ran out before the joins");
        Ok(())
    };
    let visitors = async {
        let mut rng = rng(group)?;
        for _ in 0..JOINS {
            sleep(WORK.mul_f64(1.5 * rng.f64())).await;
            member(1).await?;
        }
        work.set(Duration::ZERO);
        Ok(())
    };
    let both = async { tokio::try_join!(member(RECORDS), visitors) };
    let ended = timeout(6 * LIMIT, both).await;
    let count = processed.borrow().len();
    ended
        .with_context(|| format!("{group}: only {count} of {RECORDS} records were delivered"))??;
    println!("{group}: {JOINS} joins and leaves, {count} records, each once");
    Ok(())
}

#[tokio::test]
async fn a_member_that_commits_each_record_of_a_backlog_stays_in_its_group() -> Result<()> {
    const NAME: &str = "commit-each";
    const COUNT: i64 = 100_000;
    KAFKA.create_topic(NAME, 1, 1, &[])?;
    KAFKA.produce(ProduceSpec::new(NAME, COUNT as u64))?;
    let listener = CommitOnRevoke::default();
    let mut consumer = builder(&KAFKA, NAME, &[("session.timeout.ms", "6000")])
        .config(&ConsumerConfig::librdkafka())
        .rebalance_listener(listener.clone())
        .build()
        .await?;
    consumer.subscribe([NAME]).await?;
    let read = async {
        let (mut next, mut last) = (0, None);
        while next < COUNT {
            for record in &consumer.poll(WORK).await? {
                ensure!(record.offset() == next, "{record:?} is not offset {next}");
                next += 1;
                last = Some(consumer.commit_record(&record));
            }
        }
        Ok(last.context("no record was delivered")?.await?)
    };
    timeout(2 * LIMIT, read).await??;
    ensure!(consumer.poll(WORK).await?.is_empty());
    let partition = TopicPartition::new(NAME, 0);
    let committed = consumer.committed([&partition]).await?;
    ensure!(committed[&partition].as_ref().map(|next| next.offset) == Some(COUNT));
    consumer.close(LIMIT).await?;
    listener.check()
}
