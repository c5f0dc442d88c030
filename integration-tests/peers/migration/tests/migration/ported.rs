//! The services of `original`, ported by the migration guide.

use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::{
    Consumer, ConsumerBuilder, ConsumerConfig, PartitionStream, RebalanceContext,
    RebalanceListener, Record, TopicPartition,
};
use futures_util::StreamExt;
use tokio::task::JoinSet;

use crate::services::{Ledger, Settings, TOPIC};

const POLL: Duration = Duration::from_millis(100);
const CLOSE: Duration = Duration::from_secs(10);

fn builder(settings: &Settings) -> Result<ConsumerBuilder> {
    let pairs = settings.iter().map(|(k, v)| (k.as_str(), v.as_str()));
    Ok(Consumer::builder().config(&ConsumerConfig::librdkafka().with_pairs(pairs)?))
}

fn write(ledger: &Ledger, record: &Record<'_>) {
    ledger.write(
        record.partition(),
        record.offset(),
        record.key(),
        record.value(),
    );
}

struct Checkpoints(Ledger);

impl RebalanceListener for Checkpoints {
    async fn assigned(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        for partition in partitions {
            let sought = match self.0.checkpoint(partition.partition()) {
                Some(next) => context.seek(partition, next).await,
                None => context.seek_to_beginning(partition).await.map(drop),
            };
            // A listener cannot return an error, and another position would corrupt the ledger.
            sought.expect("a seek in an assigned partition");
        }
    }
}

/// Keeps its offsets in the ledger, and commits them at the end for lag monitors.
pub(crate) async fn indexer(settings: &Settings, ledger: Ledger) -> Result<()> {
    let builder = builder(settings)?.rebalance_listener(Checkpoints(ledger.clone()));
    let mut consumer = builder.build().await?;
    consumer.subscribe([TOPIC]).await?;
    while !ledger.is_complete() {
        for record in &consumer.poll(POLL).await? {
            write(&ledger, &record);
        }
    }
    let mut offsets = Vec::new();
    for partition in consumer.assignment() {
        if let Some(next) = ledger.checkpoint(partition.partition()) {
            offsets.push((partition, next));
        }
    }
    consumer.commit_offsets(offsets).await?;
    Ok(consumer.close(CLOSE).await?)
}

/// Has a task for each partition, which stores the offsets of its records for automatic commits.
pub(crate) async fn ingress(settings: &Settings, ledger: Ledger) -> Result<()> {
    let consumer = builder(settings)?.build().await?;
    consumer.subscribe([TOPIC]).await?;
    let handle = consumer.handle();
    // The wait for the tasks must leave the close time to commit.
    let mut partitions = consumer.into_partition_streams(CLOSE / 2);
    let mut tasks = JoinSet::new();
    while !ledger.is_complete() {
        if let Ok(next) = tokio::time::timeout(POLL, partitions.next()).await {
            let partition = next.context("the consumer has closed")??;
            tasks.spawn(ingest(partition, ledger.clone()));
        }
        if let Some(ended) = tasks.try_join_next() {
            ended??;
        }
    }
    // The close commits the stored offsets, and needs the outer stream to run its revocation.
    let (closed, _) = tokio::join!(handle.close(CLOSE), partitions.count());
    closed?;
    tasks.join_all().await.into_iter().collect()
}

async fn ingest(mut partition: PartitionStream, ledger: Ledger) -> Result<()> {
    while let Some(records) = partition.next().await {
        for record in &records {
            write(&ledger, &record);
            partition.store_next_offset(record.offset() + 1)?;
        }
    }
    Ok(())
}
