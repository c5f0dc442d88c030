//! Checks that long-running members lose no record, repeat no exactly-once output, and do not grow.
//!
//! Three groups read one steady stream from three Apache Kafka brokers over TLS: consumers that seek and pause, a
//! processor, and an exactly-once pipeline. Brokers restart, leaders and coordinators move, and guests join each group
//! and then leave or are killed. The lasting members are sampled at intervals. At the end, the groups' results are
//! compared with the topic as the Java consumer reads it.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Parser, Subcommand};
use integration_tests::lab::{exit_code, print_targets};

mod brokers;
mod journal;
mod lab;
mod member;
mod process;
mod sample;
mod verdict;

/// Counts live allocations, which reveal a leak earlier than resident memory does.
#[global_allocator]
static ALLOCATOR: &stats_alloc::StatsAlloc<std::alloc::System> = &stats_alloc::INSTRUMENTED_SYSTEM;

/// Runs consumers, a processor and a pipeline on Apache Kafka under faults, and checks their results and resource use.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    /// The length of the run.
    #[arg(long, default_value_t = 120)]
    minutes: u64,
    /// Seconds between two samples.
    #[arg(long, default_value_t = 10)]
    interval: u64,
    /// Seconds between two restarts of a broker.
    #[arg(long, default_value_t = 180)]
    restart: u64,
    /// `group.protocol` of the consumers and the pipeline. The processor uses the other one.
    #[arg(long, default_value = "consumer")]
    protocol: member::Protocol,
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
    let mut has_passed = true;
    for (subject, targets) in lab::run(&plan)? {
        println!("\n{subject}");
        has_passed &= print_targets(&targets);
    }
    println!("\n{}", if has_passed { "passed" } else { "FAILED" });
    Ok(exit_code(has_passed))
}
