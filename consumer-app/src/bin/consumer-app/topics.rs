//! `topics`: lists topics with their partitions, leaders and replicas.

use std::time::Duration;

use anyhow::bail;
use serde::Serialize;

use super::connect::{CommandSettings, Connection};
use super::table::Align::{Left, Right};
use super::table::{Table, or_dash};
use super::{stdout, topic_name, unreachable};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// List only this topic; may be repeated.
    #[arg(short, long, value_parser = topic_name::parser())]
    topic: Vec<String>,
    /// Fail after this long if no broker can be reached.
    #[arg(long, value_name = "MS", default_value_t = 5000)]
    timeout_ms: u64,
    /// Print one JSON object per partition.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    leader: Option<i32>,
    replicas: &'a [i32],
    isr: &'a [i32],
    internal: bool,
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut consumer = arguments
        .connection
        .open(&CommandSettings::default())
        .await?;
    let timeout = Duration::from_millis(arguments.timeout_ms);
    let topics = tokio::select! {
        topics = consumer.list_topics() => topics.map_err(anyhow::Error::from),
        error = unreachable::after(timeout, &consumer) => Err(error),
    };
    consumer.close(CLOSE_TIMEOUT).await?;
    let mut topics = topics?;
    let wanted = &arguments.topic;
    if let Some(name) = wanted
        .iter()
        .find(|name| !topics.contains_key(name.as_str()))
    {
        bail!("topic {name} was not found; check its name and the Describe ACL");
    }
    topics.retain(|name, _| wanted.is_empty() || wanted.iter().any(|wanted| **wanted == **name));
    let rows = topics.iter().flat_map(|(name, topic)| {
        topic.partitions.iter().map(move |(&partition, info)| Row {
            topic: name,
            partition,
            leader: info.leader,
            replicas: &info.replicas,
            isr: &info.in_sync,
            internal: topic.internal,
        })
    });
    let _ = if arguments.json {
        stdout::print_json_lines(rows)?
    } else {
        stdout::print(table(rows))?
    };
    Ok(())
}

fn table<'a>(rows: impl Iterator<Item = Row<'a>>) -> Table<5> {
    let list = |nodes: &[i32]| Vec::from_iter(nodes.iter().map(i32::to_string)).join(",");
    let mut table = Table::new([
        ("TOPIC", Left),
        ("PARTITION", Right),
        ("LEADER", Right),
        ("REPLICAS", Left),
        ("ISR", Left),
    ]);
    for row in rows {
        table.push([
            &row.topic,
            &row.partition,
            &or_dash(row.leader),
            &list(row.replicas),
            &list(row.isr),
        ]);
    }
    table
}
