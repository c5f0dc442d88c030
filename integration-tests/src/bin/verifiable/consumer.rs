//! The poll loop of `VerifiableConsumer`.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, bail};
use consumer_app::{
    Consumer, Error, GroupError, RebalanceContext, RebalanceListener, TopicPartition,
};

use crate::events::{Commit, Event, OffsetRange, deliver};
use crate::faults::{Failovers, Fault};
use crate::options::ConsumerOptions;
use crate::{POLL, unless_transient};

pub(crate) async fn run(options: &ConsumerOptions, shutdown: impl Future) -> Result<()> {
    let listener = PrintRebalances(options.fault);
    let builder = options.builder()?.rebalance_listener(listener);
    let mut consumer = builder.build().await?;
    Event::StartupComplete.print();
    let consumed = consume(&mut consumer, options, shutdown).await;
    let closed = consumer
        .close(Duration::from_millis(options.close_timeout))
        .await;
    // Kafka's tests expect this event after a fatal error too, such as a fenced instance id.
    Event::ShutdownComplete.print();
    consumed?;
    Ok(closed?)
}

async fn consume(
    consumer: &mut Consumer,
    options: &ConsumerOptions,
    shutdown: impl Future,
) -> Result<()> {
    let mut shutdown = pin!(shutdown);
    let has = |fault| options.fault == Some(fault);
    let mut failovers = Failovers::default();
    let mut remaining = options.common.record_limit();
    consumer.subscribe([&options.common.topic]).await?;
    while remaining > 0 {
        let polled = tokio::select! {
            polled = consumer.poll(POLL) => polled,
            _ = &mut shutdown => break,
        };
        let Some(records) = unless_transient(polled)?.filter(|records| !records.is_empty()) else {
            continue;
        };
        let wanted = records.iter().skip(has(Fault::SkipsRecords).into());
        let delivered = deliver(wanted.take(remaining), options.common.verbose);
        let (mut partitions, mut next_offsets) = (Vec::new(), Vec::new());
        for (partition, offsets) in &delivered {
            let (min_offset, max_offset) = (offsets[0], offsets[offsets.len() - 1]);
            remaining -= offsets.len();
            partitions.push(OffsetRange {
                partition: partition.into(),
                count: offsets.len(),
                min_offset,
                max_offset,
            });
            let next = max_offset + 1 + i64::from(has(Fault::CommitsAhead));
            next_offsets.push((partition.clone(), next));
        }
        // As in Java, this count includes the records beyond `--max-messages`.
        let count = records.len();
        Event::RecordsConsumed { count, partitions }.print();
        if !options.enable_autocommit && !has(Fault::DoesNotCommit) {
            commit(consumer, &next_offsets).await?;
        }
        match options.fault {
            Some(Fault::RejoinsOnFailover) if failovers.detect(records.iter()) => {
                consumer.enforce_rebalance("a leader has changed")?;
            }
            Some(Fault::ReplaysOnFailover) if failovers.detect(records.iter()) => {
                for (partition, offsets) in &delivered {
                    consumer.seek(partition, offsets[0]).await?;
                }
            }
            Some(Fault::StopsOnFailover) if failovers.detect(records.iter()) => {
                bail!("a leader has changed");
            }
            _ => {}
        }
    }
    Ok(())
}

/// Commits and prints the result. As in Java, only a fenced instance id is fatal.
async fn commit(consumer: &Consumer, offsets: &[(TopicPartition, i64)]) -> Result<()> {
    let result = consumer.commit_offsets(offsets.iter().cloned()).await;
    if matches!(&result, Err(Error::Group(error)) if matches!(**error, GroupError::Fenced { .. })) {
        return Ok(result?);
    }
    let offsets = offsets.iter().map(|(partition, offset)| Commit {
        partition: partition.into(),
        offset: *offset,
    });
    Event::OffsetsCommitted {
        offsets: offsets.collect(),
        outcome: (&result).into(),
    }
    .print();
    Ok(())
}

/// Prints assignments and revocations. As in Java, lost partitions are printed as revoked.
struct PrintRebalances(Option<Fault>);

impl RebalanceListener for PrintRebalances {
    async fn assigned(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        let partitions = partitions.iter().map(Into::into).collect();
        Event::PartitionsAssigned { partitions }.print();
    }

    async fn revoked(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        if self.0 != Some(Fault::KeepsRevoked) {
            let partitions = partitions.iter().map(Into::into).collect();
            Event::PartitionsRevoked { partitions }.print();
        }
    }
}
