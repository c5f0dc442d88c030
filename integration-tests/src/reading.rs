//! Reads a whole topic with our consumer.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use consumer_app::{Consumer, Metrics, Record, Records, TopicPartition};

use crate::Tally;

/// A consumer whose positions do not advance for this long is considered stuck, even on a slow
/// machine.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_secs(1);

/// The result of [`read_to`].
#[derive(Clone, Debug)]
pub struct Reading {
    /// The tally of all partitions.
    pub total: Tally,
    /// The tally of each partition, including empty ones.
    pub partitions: BTreeMap<i32, Tally>,
    /// The number of records in each non-empty poll.
    pub polls: Vec<usize>,
    /// The consumer's counters at the end.
    pub metrics: Metrics,
}

/// Assigns the partitions in `ends` and polls until each position has reached its end offset. Calls
/// `each` with the result of every poll.
///
/// # Errors
/// Fails if the consumer fails, if a partition's offsets do not increase, or if the consumer
/// stalls.
pub async fn read_to(
    consumer: &mut Consumer,
    topic: &str,
    ends: &BTreeMap<i32, i64>,
    mut each: impl FnMut(&Consumer, &Records),
) -> Result<Reading> {
    let partitions: Vec<TopicPartition> = ends
        .keys()
        .map(|&index| TopicPartition::new(topic, index))
        .collect();
    consumer.assign(partitions.iter().cloned()).await?;
    let mut tallies: BTreeMap<i32, Tally> = ends
        .keys()
        .map(|&index| (index, Tally::default()))
        .collect();
    let mut last: BTreeMap<i32, i64> = BTreeMap::new();
    let mut polls = Vec::new();
    let mut stalled_for = Duration::ZERO;
    loop {
        let positions: Vec<Option<i64>> = partitions
            .iter()
            .map(|partition| consumer.position(partition))
            .collect();
        let at_end = positions
            .iter()
            .zip(ends.values())
            .all(|(position, end)| position.is_some_and(|position| position >= *end));
        if at_end {
            break;
        }
        let records = consumer.poll(POLL).await?;
        for record in &records {
            count(&record, &mut tallies, &mut last)?;
        }
        if !records.is_empty() {
            polls.push(records.len());
        }
        each(consumer, &records);
        let moved = partitions
            .iter()
            .zip(&positions)
            .any(|(partition, before)| consumer.position(partition) != *before);
        stalled_for = if moved {
            Duration::ZERO
        } else {
            stalled_for + POLL
        };
        if stalled_for >= STALL_TIMEOUT {
            let snapshot = consumer.handle().snapshot().await?;
            bail!("{topic} is stalled: positions {positions:?}, ends {ends:?}; {snapshot:?}");
        }
    }
    let mut total = Tally::default();
    tallies.values().for_each(|tally| total.merge(tally));
    Ok(Reading {
        total,
        partitions: tallies,
        polls,
        metrics: consumer.metrics().await?,
    })
}

fn count(
    record: &Record<'_>,
    tallies: &mut BTreeMap<i32, Tally>,
    last: &mut BTreeMap<i32, i64>,
) -> Result<()> {
    let (index, offset) = (record.partition(), record.offset());
    if let Some(former) = last.insert(index, offset) {
        ensure!(
            former < offset,
            "partition {index}: offset {offset} came after {former}"
        );
    }
    tallies
        .get_mut(&index)
        .with_context(|| format!("a record of partition {index}, which is not assigned"))?
        .add(
            offset,
            record.key().map(<[u8]>::len),
            record.value().map(<[u8]>::len),
        );
    Ok(())
}
