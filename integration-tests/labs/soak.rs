//! Checks that long-running members lose no record, repeat no exactly-once output, and do not grow.
//!
//! Six groups read one steady stream from three Apache Kafka brokers over TLS: consumers that seek
//! and pause, a processor, a sink, partition streams, an exactly-once pipeline, and a share group.
//! Brokers restart, leaders and coordinators move, and guests join each group and then leave or are
//! killed. The lasting members are sampled at intervals. At the end, the groups' results are
//! compared with the topic as the Java consumer reads it.
//!
//! The groups read about 250 records/s. The processor and the streams use the other group protocol
//! than `--protocol`. A broker is stopped or killed every three minutes, and a leader or a
//! coordinator moves every 10 s. Every 8 s a guest joins one of the groups, leaves it or is killed.
//! The controller keeps running. The lasting members' [password](passwords) rotates about as often
//! as a broker restarts.
//!
//! | check | rule |
//! |---|---|
//! | records | each group but the pipeline handles every record that Java reads; outside the share group, each for the first time in the order of its key |
//! | outputs | Java reads each output and dead letter of the pipeline once, in key order |
//! | stops | no member stops by itself or fails to close, except that a guest may fail to commit while a broker is down. Each group commits or acknowledges the whole topic at the end |
//! | telemetry | the brokers receive a lasting member's metrics in three of four push intervals, and after the last fault |
//! | growth | after the first third, a lasting member's memory grows by at most 16 MiB per hour. Its live allocations, lag, descriptors, threads, tasks and actor response time stay flat |
//! | limit | its heap never exceeds `buffer.memory` by more than 2 MiB |
//!
//! `.ci/soak` adds the example [`service`] and its database, at a round trip of 20 ms from the same
//! brokers. With `--service-only`, the six groups do not run, and the controller restarts too.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use integration_tests::lab::print_targets;

mod allocator;
mod brokers;
mod clock;
mod journal;
pub(crate) mod member;
mod passwords;
mod run;
mod sample;
mod service;
mod telemetry;
mod verdict;

/// Runs members of six kinds on Apache Kafka under faults, and checks their results and resource
/// use.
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
    /// `group.protocol` of the consumers, the sink, the pipeline and the service. The processor and
    /// the streams use the other one.
    #[arg(long, default_value = "consumer")]
    protocol: member::Protocol,
    /// Also runs this build of `examples/order-service`. `.ci/soak` sets this option, and starts
    /// PostgreSQL.
    #[arg(long, value_name = "PROGRAM")]
    service: Option<PathBuf>,
    /// Omits the six groups, which need the most CPU time.
    #[arg(long, requires = "service")]
    service_only: bool,
    /// The most orders that the service receives per second.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    orders: u32,
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let service = arguments
        .service
        .map(|program| service::Plan::new(&program, arguments.orders));
    let plan = run::Plan {
        length: Duration::from_secs(60 * arguments.minutes),
        interval: Duration::from_secs(arguments.interval),
        restart: Duration::from_secs(arguments.restart),
        protocol: arguments.protocol,
        has_groups: !arguments.service_only,
        service: service.transpose()?,
    };
    let mut has_passed = true;
    for (subject, targets) in run::run(&plan)? {
        println!("\n{subject}");
        has_passed &= print_targets(&targets);
    }
    println!("\n{}", if has_passed { "passed" } else { "FAILED" });
    Ok(has_passed)
}
