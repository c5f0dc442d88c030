//! Checks that long-running members lose no record, repeat no exactly-once output, and do not grow.
//!
//! Three groups read one steady stream from three Apache Kafka brokers over TLS: consumers that seek and pause, a
//! processor, and an exactly-once pipeline. Brokers restart, leaders and coordinators move, and guests join each group
//! and then leave or are killed. The lasting members are sampled at intervals. At the end, the groups' results are
//! compared with the topic as the Java consumer reads it.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use integration_tests::lab::print_targets;

mod allocator;
mod brokers;
mod journal;
pub(crate) mod member;
mod run;
mod sample;
mod verdict;

/// Runs consumers, a processor and a pipeline on Apache Kafka under faults, and checks their results and resource use.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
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
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let plan = run::Plan {
        length: Duration::from_secs(60 * arguments.minutes),
        interval: Duration::from_secs(arguments.interval),
        restart: Duration::from_secs(arguments.restart),
        protocol: arguments.protocol,
    };
    let mut has_passed = true;
    for (subject, targets) in run::run(&plan)? {
        println!("\n{subject}");
        has_passed &= print_targets(&targets);
    }
    println!("\n{}", if has_passed { "passed" } else { "FAILED" });
    Ok(has_passed)
}
