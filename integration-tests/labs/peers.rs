//! Compares our consumer with other clients. They take turns reading the same topics from the same
//! Apache Kafka broker, and are measured in the same way.
//!
//! It prints tables and the targets, and fails if a target is missed or a client did not read
//! exactly the produced records.

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::Args;

mod broker;
mod chart;
mod comparison;
mod distance;
mod figures;
mod output;
mod peer;
mod programs;
mod regression;
mod run;
#[cfg(test)]
mod sample;
mod setup;
mod shares;
mod table;
mod topic;
mod verdict;
mod writes;

use output::{Measured, Suite};
use peer::{PEERS, Peer};
use programs::Programs;
use setup::Setup;
use topic::{TOPICS, Topic};

/// Compares consumers on Apache Kafka. It takes about an hour and needs an otherwise idle machine.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Runs a smoke test of a few minutes, with small topics, one round and fewer passes. Its
    /// numbers are not meaningful.
    #[arg(long)]
    short: bool,
    /// The production suite instead of large batches: one-record batches, TLS, many partitions,
    /// commits and the log end.
    #[arg(long)]
    production: bool,
    /// Compares the producers instead, in these workloads or in all that need one broker.
    #[arg(long, num_args = 0.., value_delimiter = ',', value_name = "WORKLOADS", value_parser = writes::workload)]
    #[arg(conflicts_with_all = ["production", "only", "render", "against", "out"])]
    write: Option<Vec<&'static writes::Workload>>,
    /// Compares the rates at a distance instead, in these rows or in all.
    #[arg(long, num_args = 0.., value_delimiter = ',', value_name = "ROWS")]
    #[arg(conflicts_with_all = ["production", "write", "only", "against"])]
    distance: Option<Vec<distance::Row>>,
    /// Compares the members of a share group on three brokers instead.
    #[arg(long, conflicts_with_all = ["production", "write", "distance", "only", "peers", "render", "against", "out"])]
    share: bool,
    /// Runs the other clients at a distance only with these settings.
    #[arg(long, requires = "distance")]
    settings: Option<distance::Settings>,
    /// How many times each client reads each topic; the medians are reported.
    #[arg(long)]
    rounds: Option<usize>,
    /// Only these topics.
    #[arg(long, value_delimiter = ',', value_name = "TOPICS", value_parser = topic)]
    only: Vec<&'static Topic>,
    /// Only these clients.
    #[arg(long, value_delimiter = ',', value_parser = peer)]
    peers: Vec<&'static Peer>,
    /// The folder for the results. Without this option, a complete run updates the published
    /// results and the documentation.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Regenerates the tables and the chart from the recorded runs, without measuring.
    #[arg(long)]
    render: bool,
    /// Compares this client with its build in another checkout, instead of with other clients.
    #[arg(long, value_name = "CHECKOUT", conflicts_with_all = ["render", "out"])]
    against: Option<PathBuf>,
}

fn topic(name: &str) -> Result<&'static Topic> {
    let found = TOPICS.iter().find(|topic| topic.name == name);
    let known = TOPICS.iter().map(|topic| topic.name);
    found.ok_or_else(|| unknown("topic", name, known))
}

fn peer(name: &str) -> Result<&'static Peer> {
    let known = PEERS.iter().map(|peer| peer.name);
    peer::named(name).ok_or_else(|| unknown("peer", name, known))
}

fn unknown(what: &str, name: &str, known: impl Iterator<Item: ToString>) -> anyhow::Error {
    let known: Vec<String> = known.map(|name| name.to_string()).collect();
    anyhow!("no {what} {name}: there are {}", known.join(", "))
}

impl Arguments {
    fn topics(&self) -> Vec<&'static Topic> {
        if self.only.is_empty() {
            TOPICS
                .iter()
                .filter(|topic| topic.is_production() == self.production)
                .collect()
        } else {
            self.only.clone()
        }
    }

    fn peers(&self) -> Vec<&'static Peer> {
        if self.peers.is_empty() {
            PEERS.iter().collect()
        } else {
            self.peers.clone()
        }
    }

    fn rounds(&self) -> usize {
        self.rounds.unwrap_or(if self.short { 1 } else { 3 })
    }

    /// Whether this is a complete run, whose results are published in the documentation.
    fn is_whole(&self) -> bool {
        !self.short && self.only.is_empty() && self.peers.is_empty() && self.out.is_none()
    }

    fn suite(&self) -> Suite {
        if self.production {
            Suite::Production
        } else {
            Suite::Bulk
        }
    }

    fn folder(&self) -> Result<PathBuf> {
        match &self.out {
            Some(folder) => Ok(folder.clone()),
            None if self.is_whole() => Ok(self.suite().folder()),
            None => Ok(output::unpublished()),
        }
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<bool> {
    match (&arguments.distance, &arguments.write, &arguments.against) {
        (Some(rows), ..) => distance::compare(arguments, rows),
        (None, Some(workloads), _) => writes::compare(arguments, workloads),
        (None, None, Some(checkout)) => regression::check(arguments, checkout),
        (None, None, None) if arguments.share => shares::compare(arguments),
        (None, None, None) => compare_clients(arguments),
    }
}

fn compare_clients(arguments: &Arguments) -> Result<bool> {
    let folder = arguments.folder()?;
    let measured = if arguments.render {
        Measured::load(&folder)?
    } else {
        measure(arguments, &folder)?
    };
    let good = measured.report(&folder)?;
    if arguments.is_whole() {
        measured.publish(arguments.suite())?;
    }
    eprintln!("written to {}", folder.display());
    Ok(good)
}

fn measure(arguments: &Arguments, folder: &std::path::Path) -> Result<Measured> {
    let (short, peers) = (arguments.short, arguments.peers());
    let programs = Programs::build(&peers)?;
    let mut measured = Measured::new(Setup::now(short)?);
    let kafka = broker::start()?;
    let mut filled = Vec::new();
    for topic in arguments.topics() {
        let topic = topic.fill(&kafka, short)?;
        eprintln!(
            "{}: {} records, {:.0} MB",
            topic.topic.name,
            topic.records,
            topic.log / 1e6
        );
        // The first client would otherwise read from a broker whose code for this workload is not
        // compiled yet.
        let floor = peers.iter().find(|peer| peer.name == peer::FLOOR);
        if let Some(floor) = floor.filter(|it| it.properties(&topic.topic).is_some()) {
            run::run(&kafka, &programs, (floor, &topic), (0, true))?;
        }
        filled.push(topic);
    }
    for round in 1..=arguments.rounds() {
        for topic in &filled {
            for &peer in peers
                .iter()
                .filter(|peer| peer.properties(&topic.topic).is_some())
            {
                let what = format!("round {round}, {}, {}", topic.topic.name, peer.name);
                let outcome = run::run(&kafka, &programs, (peer, topic), (round, short));
                measured.add(&what, outcome, |run| {
                    format!("{:.0} ns/record, {:.0} MB/s", run.cpu_ns(), run.mb_per_s())
                });
                measured.save(folder)?;
            }
        }
    }
    Ok(measured)
}
