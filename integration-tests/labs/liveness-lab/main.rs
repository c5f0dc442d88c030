//! Measures the delivery latency of single records and the cost of an idle consumer.
//!
//! Our consumer and the Java client, with both group protocols, read the same records from three nodes, each in its own
//! process. One producer sends the records one at a time. The lab prints a Markdown table and the targets for each
//! setting, and fails if a target is missed.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use integration_tests::lab::{exit_code, print_targets};

mod clients;
mod measure;
mod place;
mod reader;
mod report;
mod setting;

use clients::Mode;
use measure::Plan;
use place::Place;
use setting::{ALL, Setting};

/// Measures the latency of single records and the cost of idling, against Apache Kafka or the embedded broker.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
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
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Debug, Subcommand)]
enum Role {
    /// Runs a consumer process; the lab starts this itself.
    #[command(hide = true)]
    Read(reader::Arguments),
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if let Some(Role::Read(arguments)) = arguments.role {
        reader::run(&arguments)?;
        return Ok(ExitCode::SUCCESS);
    }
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
    let place = Place::start(arguments.embedded)?;
    // All topics are created first, because a node that was frozen cannot host a new topic until the controller has
    // unfenced it.
    for &setting in settings {
        place.create_topic(setting)?;
    }
    let mut all_met = true;
    for &setting in settings {
        let measured = measure::run(setting, &plan, &place)
            .with_context(|| format!("setting {}", setting.name()))?;
        println!("{}", report::table(setting, &plan, &measured));
        all_met &= print_targets(&report::targets(setting, &measured));
        println!();
    }
    Ok(exit_code(all_met))
}
