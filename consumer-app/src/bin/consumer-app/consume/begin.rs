//! Finds the partitions and their start and end offsets, before the first record is printed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::pin::pin;

use anyhow::{Context, bail};
use consumer_app::{Consumer, OffsetReset, TopicPartition};
use regex::Regex;

use super::ends::Ends;
use super::silence::{Silence, Stage};
use super::starts::{self, SeekOnAssignment};
use super::{Arguments, now};
use crate::log;
use crate::output::Dialect;
use crate::start_from::StartFrom;
use crate::usage::WrongUsage;

const NO_STARTS: &str = "cannot look up the start offsets";

/// Subscribes, or assigns the partitions at their start offsets. Returns the end offsets if the run
/// is to stop at them.
pub(super) async fn begin(
    consumer: &Consumer,
    arguments: &Arguments,
    listener: Option<&SeekOnAssignment>,
    silence: &mut Silence,
) -> anyhow::Result<Option<Ends>> {
    if arguments.start() == Some(StartFrom::Stored) && consumer.config().group_id().is_none() {
        bail!(WrongUsage::new(
            "--from stored needs --group or the setting group.id"
        ));
    }
    let pattern = arguments.pattern()?;
    let stage = || match &pattern {
        Some(pattern) => Stage::Topics(vec![pattern.to_string()]),
        None => Stage::Topics(arguments.topics().cloned().collect()),
    };
    let topics = with_wait_notes(
        silence,
        stage,
        topics(consumer, arguments, pattern.as_ref()),
    )
    .await?;
    let partitions =
        with_wait_notes(silence, stage, partitions(consumer, arguments, &topics)).await?;
    // Without --exit-at-end, only a record at the stop time ends a partition.
    let endless = partitions
        .iter()
        .map(|partition| (partition.clone(), i64::MAX));
    let mut ends = arguments.stop_time().map(|_| Ends::new(endless));
    let follows_pattern = arguments.group().is_some() && ends.is_none() && !arguments.exit_at_end;
    if topics.is_empty() && !follows_pattern {
        bail!("no topic matches the pattern; `topics` lists them");
    }
    if arguments.group().is_some() {
        if arguments.exit_at_end {
            ends = Some(Ends::new(
                end_offsets(consumer, arguments, &partitions).await?,
            ));
        }
        if let Some(listener) = listener {
            listener
                .prepare(consumer, &partitions)
                .await
                .context(NO_STARTS)?;
        }
        if follows_pattern && let Some(pattern) = pattern {
            consumer.subscribe_pattern(pattern.as_str()).await?;
        } else {
            consumer.subscribe(&topics).await?;
        }
    } else if arguments.exit_at_end {
        consumer.assign(partitions.iter().cloned()).await?;
        let bounded = bounded(consumer, arguments, partitions);
        ends = Some(with_wait_notes(silence, || Stage::of(consumer), bounded).await?);
    } else if let Some(
        from @ (StartFrom::Offset(_) | StartFrom::BeforeEnd(_) | StartFrom::Time(_)),
    ) = arguments.start()
    {
        let starts = starts::look_up(consumer, from, &partitions).await;
        consumer.assign_at(starts.context(NO_STARTS)?).await?;
    } else {
        consumer.assign(partitions).await?;
    }
    Ok(ends)
}

/// Awaits `waited_for`. If that takes long, a note on stderr explains the wait.
async fn with_wait_notes<T>(
    silence: &mut Silence,
    stage: impl Fn() -> Stage,
    waited_for: impl Future<Output = T>,
) -> T {
    let mut waited_for = pin!(waited_for);
    loop {
        tokio::select! {
            biased;
            done = &mut waited_for => return done,
            () = tokio::time::sleep_until(silence.next_check().into()) => {
                if let Some(why) = silence.check(now(), &stage) {
                    log::note(why);
                }
            }
        }
    }
}

/// The named topics, and those that match the pattern now.
async fn topics(
    consumer: &Consumer,
    arguments: &Arguments,
    pattern: Option<&Regex>,
) -> anyhow::Result<BTreeSet<String>> {
    let mut topics: BTreeSet<_> = arguments.topics().cloned().collect();
    if let Some(pattern) = pattern {
        for (name, topic) in consumer.list_topics().await? {
            let is_excluded = topic.internal && consumer.config().exclude_internal_topics();
            if !is_excluded && pattern.is_match(&name) {
                topics.insert(name.to_string());
            }
        }
    }
    Ok(topics)
}

async fn partitions(
    consumer: &Consumer,
    arguments: &Arguments,
    topics: &BTreeSet<String>,
) -> anyhow::Result<Vec<TopicPartition>> {
    // All requests start before the first is awaited.
    let requests: Vec<_> = topics
        .iter()
        .map(|topic| (topic, consumer.partitions_for(topic)))
        .collect();
    let mut partitions = Vec::new();
    for (topic, found) in requests {
        let all = found.await?;
        if arguments.partition.is_empty() {
            partitions.extend(all);
            continue;
        }
        for &index in &arguments.partition {
            let wanted = TopicPartition::new(topic.as_str(), index);
            if !all.contains(&wanted) {
                let mut what = format!("topic {topic} has no partition {index}");
                if let [first, .., last] = all.as_slice() {
                    write!(
                        what,
                        "; it has {} to {}",
                        first.partition(),
                        last.partition()
                    )?;
                }
                bail!(what);
            }
            partitions.push(wanted);
        }
    }
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}

/// Where `--exit-at-end` stops. kcat stops at an open transaction, although committed records may
/// follow it.
async fn end_offsets(
    consumer: &Consumer,
    arguments: &Arguments,
    partitions: &[TopicPartition],
) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let ends = match arguments.dialect() {
        Dialect::Native => consumer.end_offsets(partitions).await,
        Dialect::Kcat => starts::latest(consumer, partitions).await,
    };
    ends.context("cannot look up the end offsets")
}

/// Looks up the end offsets of the assigned partitions, and seeks each partition to its start
/// offset.
async fn bounded(
    consumer: &Consumer,
    arguments: &Arguments,
    partitions: Vec<TopicPartition>,
) -> anyhow::Result<Ends> {
    let from = match (arguments.start(), consumer.config().auto_offset_reset()) {
        (Some(from), _) => from,
        (None, OffsetReset::Earliest) => StartFrom::Beginning,
        (None, OffsetReset::Latest) => {
            log::note("auto.offset.reset=latest skips all records; use --from beginning");
            StartFrom::Latest
        }
        (None, reset) => {
            return Err(WrongUsage::new(format_args!(
                "auto.offset.reset is {reset}, so --exit-at-end needs --from"
            ))
            .into());
        }
    };
    // Stored positions must be read before the seeks below replace them.
    let starts = match from {
        StartFrom::Beginning | StartFrom::Latest => starts::Starts::new(),
        _ => starts::look_up(consumer, from, &partitions)
            .await
            .context(NO_STARTS)?,
    };
    let sought = Vec::from_iter(
        partitions
            .iter()
            .map(|partition| consumer.seek_to_end(partition)),
    );
    for seek in sought {
        seek.await.context("cannot look up the end offsets")?;
    }
    let ends = end_offsets(consumer, arguments, &partitions).await?;
    if from == StartFrom::Beginning {
        // All seeks are sent before the first is awaited, so that their lookups overlap.
        let mut seeks = Vec::new();
        for partition in ends.keys() {
            seeks.push(consumer.seek_to_beginning(partition));
        }
        for seek in seeks {
            seek.await.context("cannot look up the beginning offsets")?;
        }
    }
    let applies_reset = from == StartFrom::Stored || arguments.dialect() == Dialect::Kcat;
    for (partition, end) in &ends {
        let Some(&offset) = starts.get(partition) else {
            continue;
        };
        if offset < *end {
            consumer.seek(partition, offset).await?;
        } else if offset > *end
            && applies_reset
            && consumer.config().auto_offset_reset() == OffsetReset::Earliest
        {
            consumer.seek_to_beginning(partition).await?;
        } else {
            consumer.seek(partition, *end).await?;
            if offset > *end || matches!(from, StartFrom::Offset(_)) {
                log::note(format_args!(
                    "{partition}: no record at offset {offset}; the end offset is {end}"
                ));
            }
        }
    }
    let (done, open): (Vec<_>, Vec<_>) = ends
        .into_iter()
        .partition(|(partition, end)| consumer.position(partition) >= Some(*end));
    consumer
        .pause(done.iter().map(|(partition, _)| partition))
        .await?;
    Ok(Ends::new(open))
}
