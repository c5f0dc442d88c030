//! `lag`: how far consumer groups are behind.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use anyhow::bail;
use clap::builder::NonEmptyStringValueParser;
use consumer_app::{Consumer, TopicPartition};
use serde::Serialize;
use tracing::warn;

use super::connect::{CommandSettings, Connection};
use super::interrupt::Interrupt;
use super::output::{Reader, Target};
use super::stdout;
use super::table::Align::{Left, Right};
use super::table::{Table, or_dash};

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::cli::lag";

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// The consumer group.
    #[arg(short, long, required_unless_present = "all_groups", value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Show every group that has committed offsets.
    #[arg(long, conflicts_with = "group")]
    all_groups: bool,
    /// Repeat at this interval (2 if omitted) until interrupted.
    #[arg(short, long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2", value_parser = interval)]
    watch: Option<Duration>,
    /// Print a table with totals; the default on a terminal, with --all-groups and with --watch.
    #[arg(long, conflicts_with = "json")]
    table: bool,
    /// Print one JSON object per partition.
    #[arg(long)]
    json: bool,
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let seconds = text
        .parse()
        .ok()
        .filter(|seconds| (0.1..=86_400.0).contains(seconds));
    seconds
        .map(Duration::from_secs_f64)
        .ok_or("expected 0.1 to 86400 seconds")
}

impl Arguments {
    /// An overview shows an unavailable partition as unknown instead of failing.
    fn is_overview(&self) -> bool {
        self.all_groups || self.watch.is_some()
    }
}

/// A partition with a committed offset. The field names are those of the JSON output.
#[derive(Debug, Serialize)]
struct Lag {
    /// Only with `--all-groups`.
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    topic: String,
    partition: i32,
    committed: i64,
    end: Option<i64>,
    lag: Option<i64>,
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut command = CommandSettings::default();
    if let Some(group) = &arguments.group {
        command.overrides = vec![("group.id", group), ("enable.auto.commit", "false")];
    }
    let mut consumer = arguments.connection.open(&command).await?;
    let shown = if arguments.watch.is_some() {
        let mut interrupt = Interrupt::listen()?;
        tokio::select! {
            () = interrupt.wait() => Ok(()),
            () = stdout::closed() => Ok(()),
            shown = show(&consumer, &arguments) => shown,
        }
    } else {
        show(&consumer, &arguments).await
    };
    consumer.close(CLOSE_TIMEOUT).await?;
    shown
}

async fn show(consumer: &Consumer, arguments: &Arguments) -> anyhow::Result<()> {
    let first = lags(consumer, arguments).await?;
    if let (Some(group), None, []) = (&arguments.group, arguments.watch, first.as_slice()) {
        bail!("group {group} has no committed offsets");
    }
    let mut reader = print(&first, arguments)?;
    while let (Reader::Listening, Some(interval)) = (reader, arguments.watch) {
        tokio::time::sleep(interval).await;
        match lags(consumer, arguments).await {
            Ok(lags) => reader = print(&lags, arguments)?,
            Err(error) => warn!(target: LOG, %error, "cannot refresh the lag; retrying"),
        }
    }
    Ok(())
}

async fn lags(consumer: &Consumer, arguments: &Arguments) -> consumer_app::Result<Vec<Lag>> {
    let groups = match &arguments.group {
        Some(group) => {
            let committed = consumer.all_committed().await?.into_iter();
            let offsets = committed.filter_map(|(partition, next)| Some((partition, next?.offset)));
            BTreeMap::from([(group.clone(), offsets.collect())])
        }
        None => consumer.list_group_offsets().await?,
    };
    let mut partitions: BTreeSet<&TopicPartition> =
        groups.values().flat_map(BTreeMap::keys).collect();
    if arguments.is_overview() {
        let topics = consumer.list_topics().await?;
        let leader = |name: &TopicPartition| {
            topics
                .get(name.topic())?
                .partitions
                .get(&name.partition())?
                .leader
        };
        partitions.retain(|partition| leader(partition).is_some());
    }
    let ends = consumer.end_offsets(partitions).await?;
    let mut lags = Vec::new();
    for (group, offsets) in &groups {
        for (partition, &committed) in offsets {
            let end = ends.get(partition).copied();
            lags.push(Lag {
                group: arguments.all_groups.then(|| group.clone()),
                topic: partition.topic().to_owned(),
                partition: partition.partition(),
                committed,
                end,
                lag: end.map(|end| end.saturating_sub(committed).max(0)),
            });
        }
    }
    Ok(lags)
}

fn print(lags: &[Lag], arguments: &Arguments) -> io::Result<Reader> {
    if arguments.json {
        return stdout::print_json_lines(lags);
    }
    let table = table(lags, arguments);
    match (arguments.watch, Target::of_stdout()) {
        (Some(_), Target::Terminal) => stdout::print(format_args!("{CLEAR_SCREEN}{table}")),
        (Some(_), Target::Pipe) => stdout::print(format_args!("{table}\n")),
        (None, Target::Pipe) if !arguments.table && !arguments.all_groups => {
            stdout::print(Vec::from_iter(lags.iter().map(line)).join("\n"))
        }
        (None, _) => stdout::print(table),
    }
}

fn line(row: &Lag) -> String {
    let end = or_dash(row.end);
    let lag = or_dash(row.lag);
    format!(
        "{}-{}: committed {}, end {end}, lag {lag}",
        row.topic, row.partition, row.committed
    )
}

fn table(lags: &[Lag], arguments: &Arguments) -> Table<6> {
    let mut table = Table::new([
        ("GROUP", Left),
        ("TOPIC", Left),
        ("PARTITION", Right),
        ("COMMITTED", Right),
        ("END", Right),
        ("LAG", Right),
    ]);
    for rows in lags.chunk_by(|one, other| one.group == other.group) {
        let group = or_dash(rows[0].group.as_ref().or(arguments.group.as_ref()));
        for row in rows {
            table.push([
                &group,
                &row.topic,
                &row.partition,
                &row.committed,
                &or_dash(row.end),
                &or_dash(row.lag),
            ]);
        }
        let known = rows
            .iter()
            .filter_map(|row| row.lag)
            .fold(0, i64::saturating_add);
        let is_partial = rows.iter().any(|row| row.lag.is_none());
        let total = format!("{}{known}", if is_partial { ">=" } else { "" });
        table.push([&group, &"(total)", &"", &"", &"", &total]);
    }
    table
}
