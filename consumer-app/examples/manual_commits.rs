//! Manual commits every few seconds, with a listener that commits the rest on a rebalance and on
//! close.
//!
//! Commits cover only stored offsets. Otherwise, closing after a failed payment would commit that
//! payment too.

mod demo;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::{
    Consumer, Error, GroupError, RebalanceContext, RebalanceListener, Record, TopicPartition,
};
use tokio::time::Instant;

struct CommitOnRevoke;

impl RebalanceListener for CommitOnRevoke {
    async fn revoked(&self, context: &RebalanceContext, _: &[TopicPartition]) {
        if let Err(error) = context.commit().await {
            eprintln!("uncommitted records will be redelivered: {error}");
        }
    }

    async fn lost(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        eprintln!("uncommitted records will be redelivered: lost {partitions:?}");
    }
}

/// Runs until `process` or the consumer fails. Records can be redelivered, so `process` must be
/// idempotent.
async fn consume(
    consumer: &mut Consumer,
    mut process: impl AsyncFnMut(&Record<'_>) -> Result<()>,
) -> Result<()> {
    consumer.subscribe(["payments"]).await?;
    let mut last_commit = Instant::now();
    loop {
        match consumer.poll(Duration::from_secs(1)).await {
            Ok(records) => {
                for record in &records {
                    process(&record).await?;
                    consumer.store_offset(&record).or_else(recover)?;
                }
            }
            Err(error) => recover(error)?,
        }
        if last_commit.elapsed() >= Duration::from_secs(5) {
            consumer.commit().await.or_else(recover)?;
            last_commit = Instant::now();
        }
    }
}

/// Logs an outage or a lost partition, and returns any other error.
fn recover(error: Error) -> Result<()> {
    let lost = matches!(&error, Error::Group(error)
        if matches!(**error, GroupError::CommitFailed { .. } | GroupError::NotAssigned { .. }));
    ensure!(lost || error.is_retriable(), error);
    eprintln!("continuing: {error}");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let broker = demo::broker().await?;
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .set("enable.auto.commit", "false")
        .enable_auto_offset_store(false)
        .rebalance_listener(CommitOnRevoke)
        .build()
        .await?;

    // The handler fails on the last payment.
    let mut amounts = Vec::new();
    let result = consume(&mut consumer, async |record| {
        let amount: i64 = record.value_str()?.context("null payment")?.parse()?;
        amounts.push(amount);
        ensure!(amounts.len() < 100, "simulated database failure");
        Ok(())
    })
    .await;
    let closed = consumer.close(Duration::from_secs(10)).await;
    println!("stopped: {}", result.unwrap_err());
    closed?;

    assert_eq!(amounts.iter().sum::<i64>(), demo::TOTAL);
    assert_eq!(demo::committed(&broker), 99);
    println!("committed 99 payments; the failed one will be redelivered");
    Ok(())
}
