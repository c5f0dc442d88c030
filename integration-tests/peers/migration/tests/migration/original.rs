//! Two services on rdkafka. Each runs until its ledger is complete.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rdkafka::consumer::{
    BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance, StreamConsumer,
};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};
use tokio::task::JoinSet;

use crate::services::{Ledger, PARTITIONS, Settings, TOPIC};

pub(crate) fn config(settings: &Settings) -> ClientConfig {
    settings.iter().cloned().collect()
}

struct Checkpoints(Ledger);

impl ClientContext for Checkpoints {}

impl ConsumerContext for Checkpoints {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let Rebalance::Assign(assigned) = rebalance else {
            return;
        };
        for mut partition in assigned.elements() {
            let next = self.0.checkpoint(partition.partition());
            partition
                .set_offset(next.map_or(Offset::Beginning, Offset::Offset))
                .expect("a valid offset");
        }
    }
}

/// Keeps its offsets in the ledger, and commits them at the end for lag monitors.
pub(crate) async fn indexer(settings: &Settings, ledger: Ledger) -> Result<()> {
    let consumer: StreamConsumer<_> =
        config(settings).create_with_context(Checkpoints(ledger.clone()))?;
    consumer.subscribe(&[TOPIC])?;
    while !ledger.is_complete() {
        let record = consumer.recv().await?;
        ledger.write(
            record.partition(),
            record.offset(),
            record.key(),
            record.payload(),
        );
    }
    let mut offsets = TopicPartitionList::new();
    for partition in consumer.assignment()?.elements() {
        if let Some(next) = ledger.checkpoint(partition.partition()) {
            offsets.add_partition_offset(TOPIC, partition.partition(), Offset::Offset(next))?;
        }
    }
    Ok(consumer.commit(&offsets, CommitMode::Sync)?)
}

/// Has a task for each partition, which stores the offsets of its records for automatic commits.
pub(crate) async fn ingress(settings: &Settings, ledger: Ledger) -> Result<()> {
    let consumer: Arc<StreamConsumer> = Arc::new(config(settings).create()?);
    let mut tasks: JoinSet<Result<()>> = JoinSet::new();
    for partition in 0..PARTITIONS {
        let queue = consumer
            .split_partition_queue(TOPIC, partition)
            .context("no such partition")?;
        let (consumer, ledger) = (Arc::clone(&consumer), ledger.clone());
        tasks.spawn(async move {
            loop {
                let record = queue.recv().await?;
                ledger.write(
                    record.partition(),
                    record.offset(),
                    record.key(),
                    record.payload(),
                );
                consumer.store_offset_from_message(&record)?;
            }
        });
    }
    consumer.subscribe(&[TOPIC])?;
    while !ledger.is_complete() {
        // The main queue serves the rebalances.
        if let Ok(event) = tokio::time::timeout(Duration::from_millis(100), consumer.recv()).await {
            bail!("the main queue has received {event:?}");
        }
        if let Some(ended) = tasks.try_join_next() {
            ended??;
        }
    }
    tasks.shutdown().await;
    // Dropping the consumer commits the stored offsets.
    Ok(())
}
