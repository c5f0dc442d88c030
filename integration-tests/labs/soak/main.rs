//! Checks a long-running consumer for growth in memory, file descriptors, threads, tasks and actor mailboxes.
//!
//! Two group members, each in its own process, read a steady stream from three Apache Kafka brokers. They seek, pause,
//! leave and rejoin, and a broker restarts every few minutes. Each member is sampled at intervals, and the program
//! fails if any metric grows.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Parser, Subcommand};
use integration_tests::lab::exit_code;

mod lab;
mod member;
mod sample;
mod verdict;

/// Counts live allocations, which reveal a leak earlier than resident memory does.
#[global_allocator]
static ALLOCATOR: &stats_alloc::StatsAlloc<std::alloc::System> = &stats_alloc::INSTRUMENTED_SYSTEM;

/// Runs a group of two members on Apache Kafka, and checks that their resource use does not grow.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    /// The length of the run.
    #[arg(long, default_value_t = 30)]
    minutes: u64,
    /// Seconds between two samples.
    #[arg(long, default_value_t = 10)]
    interval: u64,
    /// Seconds between two restarts of a broker.
    #[arg(long, default_value_t = 180)]
    restart: u64,
    /// `group.protocol`: classic or consumer.
    #[arg(long, default_value = "consumer")]
    protocol: String,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Debug, Subcommand)]
enum Role {
    /// Runs a member that takes commands from stdin; the soak test starts this itself.
    #[command(hide = true)]
    Member(member::Arguments),
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if let Some(Role::Member(member)) = &arguments.role {
        member::run(member)?;
        return Ok(ExitCode::SUCCESS);
    }
    let plan = lab::Plan {
        length: Duration::from_secs(60 * arguments.minutes),
        interval: Duration::from_secs(arguments.interval),
        restart: Duration::from_secs(arguments.restart),
        protocol: arguments.protocol,
    };
    let series = lab::run(&plan)?;
    let mut is_flat = true;
    for (member, samples) in series {
        println!("\n{member}");
        for target in verdict::judge(&samples) {
            println!("- {}: {}", outcome(target.is_met), target.description);
            is_flat &= target.is_met;
        }
    }
    println!("\n{}", outcome(is_flat));
    Ok(exit_code(is_flat))
}

fn outcome(is_flat: bool) -> &'static str {
    if is_flat { "flat" } else { "NOT FLAT" }
}
