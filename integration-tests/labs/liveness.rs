//! Measures the delivery latency of single records and the cost of an idle consumer.
//!
//! Our consumer and the Java client, with both group protocols, read the same records from three nodes, each in its own
//! process. One producer sends the records one at a time. The lab prints a Markdown table and the targets for each
//! setting, and fails if a target is missed.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use integration_tests::lab::print_targets;

mod clients;
mod cluster;
mod measure;
pub(crate) mod reader;
mod report;
mod setting;

use clients::Mode;
use measure::Plan;
use setting::{ALL, Setting};

/// Measures the latency of single records and the cost of idling, against Apache Kafka or the embedded broker.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The settings to run, in order; all by default.
    #[arg(value_enum, ignore_case = true)]
    settings: Vec<Setting>,
    /// Uses the embedded broker instead of Apache Kafka.
    #[arg(long)]
    embedded: bool,
    /// Measures 2 s of records and 4 s of silence for each setting: less than 2 minutes in all.
    #[arg(long)]
    short: bool,
    /// Measures only our consumer.
    #[arg(long)]
    ours: bool,
    /// Adds the consumer of another build of this lab, which reads the same records.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let mut modes = vec![Mode::Ours];
    modes.extend(arguments.against.map(Mode::Earlier));
    if !arguments.ours {
        modes.extend([Mode::JavaClassic, Mode::JavaAsync]);
    }
    let plan = if arguments.short {
        Plan {
            records: 200,
            silence: Duration::from_secs(4),
            modes,
        }
    } else {
        Plan {
            records: 2_000,
            silence: Duration::from_secs(15),
            modes,
        }
    };
    let settings = match arguments.settings.as_slice() {
        [] => &ALL[..],
        named => named,
    };
    let (broker, _proxy) = cluster::start(arguments.embedded)?;
    // All topics are created first, because a node that was frozen cannot host a new topic until the controller has
    // unfenced it.
    for &setting in settings {
        cluster::create_topic(&broker, setting)?;
    }
    let mut all_met = true;
    for &setting in settings {
        let measured = measure::run(setting, &plan, &broker)
            .with_context(|| format!("setting {}", setting.name()))?;
        println!("{}", report::table(setting, &plan, &measured));
        all_met &= print_targets(&report::targets(setting, &measured));
        println!();
    }
    Ok(all_met)
}
