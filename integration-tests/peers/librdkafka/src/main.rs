//! librdkafka, built from the sources in the crate `rdkafka`. Modes: `poll`, the crate's
//! `BaseConsumer`; `recv`, its `StreamConsumer`; `batch`, the C function
//! `rd_kafka_consume_batch_queue`, which the crate does not wrap.

mod batch;
mod poll;
mod recv;
mod timed;
mod write;

use anyhow::{Result, bail};
use clap::Parser;
use contract::Arguments;

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if let Some(task) = arguments.timing.timed {
        return timed::run(&arguments, task);
    }
    if let Some(style) = arguments.writing.write {
        return write::run(&arguments, style);
    }
    match arguments.mode.as_str() {
        "poll" => poll::run(&arguments),
        "batch" | "recv" if arguments.group.is_some() => bail!("--group needs the mode poll"),
        "batch" => batch::run(&arguments),
        "recv" => recv::run(&arguments),
        other => bail!("no mode {other:?}: there are poll, recv and batch"),
    }
}

/// The properties that override librdkafka's defaults. By default it does not check CRCs.
fn properties(arguments: &Arguments) -> Vec<(&str, &str)> {
    let own = [
        ("bootstrap.servers", arguments.bootstrap_server.as_str()),
        // librdkafka requires a group id even for manual assignment.
        ("group.id", "peers"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
    ];
    let set = arguments.set.iter();
    let tls = arguments.ca.iter().flat_map(|ca| {
        [
            ("security.protocol", "ssl"),
            ("ssl.ca.location", ca.as_str()),
        ]
    });
    own.into_iter()
        .chain(tls)
        .chain(set.map(|(key, value)| (key.as_str(), value.as_str())))
        .collect()
}

fn client() -> String {
    let (_, version) = rdkafka::util::get_rdkafka_version();
    format!("librdkafka {version}")
}
