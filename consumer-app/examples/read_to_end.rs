//! Reads a topic to its end without a group, as a reconciliation job does. An error fails the job,
//! so it never reports a partial sum.

mod demo;

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::Consumer;

async fn sum(consumer: &mut Consumer) -> Result<i64> {
    let partitions = consumer.partitions_for("payments").await?;
    consumer.assign(partitions.clone()).await?;
    let mut unfinished: HashSet<_> = partitions.into_iter().collect();
    let mut total = 0;
    // An empty poll does not mean the end; only the EOF signal does.
    while !unfinished.is_empty() {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        for record in &records {
            let amount: i64 = record.value_str()?.context("null payment")?.parse()?;
            total += amount;
        }
        for eof in records.partition_eofs() {
            unfinished.remove(&eof.partition);
            consumer.pause([&eof.partition]).await?;
        }
    }
    Ok(total)
}

#[tokio::main]
async fn main() -> Result<()> {
    let broker = demo::broker().await?;
    broker.add_partitions("payments", 3)?; // an empty partition signals its end too
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .enable_partition_eof(true)
        .build()
        .await?;
    let result = sum(&mut consumer).await;
    let closed = consumer.close(Duration::from_secs(10)).await;
    let total = result?;
    closed?;

    assert_eq!(total, demo::TOTAL);
    assert_eq!(demo::committed(&broker), 0);
    println!("the payments add up to {total}");
    Ok(())
}
