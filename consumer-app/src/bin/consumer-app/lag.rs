//! `lag`: how far consumer groups are behind.

mod assigned;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use anyhow::bail;
use clap::builder::NonEmptyStringValueParser;
use consumer_app::admin::Admin;
use consumer_app::{Consumer, TopicPartition};
use futures_util::future::join_all;
use serde::Serialize;
use tracing::subscriber::{NoSubscriber, with_default};
use tracing::warn;

use self::assigned::Assigned;
use super::connect::{CommandSettings, Connection};
use super::interrupt::Interrupt;
use super::output::{Reader, Target};
use super::table::Align::{Left, Right};
use super::table::{Table, or_dash};
use super::{log, stdout};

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
    /// Show every group that has committed offsets or assigned partitions.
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

/// The partitions that a group has committed or owns.
#[derive(Debug)]
struct GroupLag {
    id: String,
    partitions: Vec<Lag>,
    /// Whether partitions without a committed offset may be missing.
    is_incomplete: bool,
}

/// One partition of a group. The field names are those of the JSON output.
#[derive(Debug, Serialize)]
struct Lag {
    /// Only with `--all-groups`.
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    topic: String,
    partition: i32,
    committed: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut command = CommandSettings::default();
    if let Some(group) = &arguments.group {
        command.overrides = vec![("group.id", group), ("enable.auto.commit", "false")];
    }
    let mut consumer = arguments.connection.open(&command).await?;
    // The consumer has already logged the warnings about these settings.
    let admin = with_default(NoSubscriber::new(), || {
        Consumer::builder().config(consumer.config()).build_admin()
    })?;
    let shown = if arguments.watch.is_some() {
        let mut interrupt = Interrupt::listen()?;
        tokio::select! {
            () = interrupt.wait() => Ok(()),
            () = stdout::closed() => Ok(()),
            shown = show(&consumer, &admin, &arguments) => shown,
        }
    } else {
        show(&consumer, &admin, &arguments).await
    };
    consumer.close(CLOSE_TIMEOUT).await?;
    shown
}

async fn show(consumer: &Consumer, admin: &Admin, arguments: &Arguments) -> anyhow::Result<()> {
    let first = lags(consumer, admin, arguments).await?;
    if let (Some(group), None) = (&arguments.group, arguments.watch)
        && rows(&first).all(|row| row.committed.is_none())
    {
        // The exit code tells a script that there is no lag to add up.
        if rows(&first).next().is_some() {
            let _ = print(&first, arguments)?;
        }
        bail!("group {group} has no committed offsets");
    }
    let mut reader = print(&first, arguments)?;
    let uncommitted = rows(&first).filter(|row| row.committed.is_none()).count();
    if uncommitted > 0 {
        log::note(format_args!(
            "assigned partitions without a committed offset: {uncommitted}; their lag is unknown"
        ));
    }
    while let (Reader::Listening, Some(interval)) = (reader, arguments.watch) {
        tokio::time::sleep(interval).await;
        match lags(consumer, admin, arguments).await {
            Ok(groups) => reader = print(&groups, arguments)?,
            Err(error) => warn!(target: LOG, %error, "cannot refresh the lag; retrying"),
        }
    }
    Ok(())
}

async fn lags(
    consumer: &Consumer,
    admin: &Admin,
    arguments: &Arguments,
) -> consumer_app::Result<Vec<GroupLag>> {
    // This request comes first because it logs an unreachable cluster at once, which the lookup of
    // a coordinator does not.
    let topics = consumer.list_topics().await?;
    let has_leader = |name: &TopicPartition| {
        let topic = topics.get(name.topic());
        let partition = topic.and_then(|topic| topic.partitions.get(&name.partition()));
        partition.is_some_and(|partition| partition.leader.is_some())
    };
    let committed = committed_offsets(consumer, arguments).await?;
    let lookups = committed.keys().map(|id| Assigned::look_up(admin, id));
    let assigned = join_all(lookups).await;

    // The lookup of an end offset fails without a leader. That is to fail the command only for a
    // committed partition, and never in an overview.
    let mut wanted = BTreeSet::new();
    for partition in committed.values().flat_map(BTreeMap::keys) {
        if has_leader(partition) || !arguments.is_overview() {
            wanted.insert(partition);
        }
    }
    let owned = assigned.iter().flat_map(|group| &group.partitions);
    wanted.extend(owned.filter(|partition| has_leader(partition)));
    let ends = consumer.end_offsets(wanted).await?;

    let mut groups = Vec::new();
    for ((id, offsets), assigned) in committed.iter().zip(&assigned) {
        let names: BTreeSet<_> = offsets.keys().chain(&assigned.partitions).collect();
        let mut partitions = Vec::new();
        for name in names {
            let committed = offsets.get(name).copied();
            let end = ends.get(name).copied();
            let lag = match (committed, end) {
                (Some(committed), Some(end)) => Some(end.saturating_sub(committed).max(0)),
                _ => None,
            };
            partitions.push(Lag {
                group: arguments.all_groups.then(|| id.clone()),
                topic: name.topic().to_owned(),
                partition: name.partition(),
                committed,
                end,
                lag,
            });
        }
        groups.push(GroupLag {
            id: id.clone(),
            partitions,
            is_incomplete: assigned.is_incomplete,
        });
    }
    Ok(groups)
}

/// The committed offsets of the selected groups, by group id.
async fn committed_offsets(
    consumer: &Consumer,
    arguments: &Arguments,
) -> consumer_app::Result<BTreeMap<String, BTreeMap<TopicPartition, i64>>> {
    let Some(group) = &arguments.group else {
        return consumer.list_group_offsets().await;
    };
    let committed = consumer.all_committed().await?.into_iter();
    let offsets = committed.filter_map(|(partition, next)| Some((partition, next?.offset)));
    Ok(BTreeMap::from([(group.clone(), offsets.collect())]))
}

fn rows(groups: &[GroupLag]) -> impl Iterator<Item = &Lag> {
    groups.iter().flat_map(|group| &group.partitions)
}

fn print(groups: &[GroupLag], arguments: &Arguments) -> io::Result<Reader> {
    if arguments.json {
        return stdout::print_json_lines(rows(groups));
    }
    let table = table(groups);
    match (arguments.watch, Target::of_stdout()) {
        (Some(_), Target::Terminal) => stdout::print(format_args!("{CLEAR_SCREEN}{table}")),
        (Some(_), Target::Pipe) => stdout::print(format_args!("{table}\n")),
        (None, Target::Pipe) if !arguments.table && !arguments.all_groups => {
            stdout::print(Vec::from_iter(rows(groups).map(line)).join("\n"))
        }
        (None, _) => stdout::print(table),
    }
}

fn line(row: &Lag) -> String {
    let committed = or_dash(row.committed);
    let end = or_dash(row.end);
    let lag = or_dash(row.lag);
    format!(
        "{}-{}: committed {committed}, end {end}, lag {lag}",
        row.topic, row.partition
    )
}

fn table(groups: &[GroupLag]) -> Table<6> {
    let mut table = Table::new([
        ("GROUP", Left),
        ("TOPIC", Left),
        ("PARTITION", Right),
        ("COMMITTED", Right),
        ("END", Right),
        ("LAG", Right),
    ]);
    for group in groups.iter().filter(|group| !group.partitions.is_empty()) {
        let rows = &group.partitions;
        for row in rows {
            table.push([
                &group.id,
                &row.topic,
                &row.partition,
                &or_dash(row.committed),
                &or_dash(row.end),
                &or_dash(row.lag),
            ]);
        }
        let known = rows
            .iter()
            .filter_map(|row| row.lag)
            .fold(0, i64::saturating_add);
        let is_partial = group.is_incomplete || rows.iter().any(|row| row.lag.is_none());
        let total = format!("{}{known}", if is_partial { ">=" } else { "" });
        table.push([&group.id, &"(total)", &"", &"", &"", &total]);
    }
    table
}
