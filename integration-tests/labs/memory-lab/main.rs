//! Measures a consumer's resident memory (KIP-81) in its own process, with an application that does not keep up. The
//! cases vary the budget, the record size and the compression. It prints a Markdown table, and fails if memory exceeds
//! its bound.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use integration_tests::lab::exit_code;

mod case;
mod measured;
mod reading;
mod report;
mod source;

use case::Extent;
use source::Source;

/// Measures the memory of consumers with `buffer.memory` of 1, 8 and 64 MiB, beside the Java client.
#[derive(Debug, Parser)]
struct Arguments {
    /// Fewer cases, and shorter stops: under two minutes.
    #[arg(long)]
    short: bool,
    /// Reads from the embedded test broker instead of Apache Kafka.
    #[arg(long)]
    embedded: bool,
    /// Leaves out the Java client.
    #[arg(long)]
    no_java: bool,
    /// Runs only the cases with this topic or client, such as `1KB-lz4` or `ours, 8 MiB`.
    #[arg(long)]
    only: Option<String>,
    #[command(subcommand)]
    task: Option<Task>,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Runs the consumer of one case; the lab starts this itself.
    #[command(hide = true)]
    Read(reading::Task),
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if let Some(Task::Read(task)) = arguments.task {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(reading::run(task))?;
        return Ok(ExitCode::SUCCESS);
    }
    let extent = Extent {
        short: arguments.short,
        java: !arguments.no_java,
    };
    let mut cases = extent.cases();
    if let Some(only) = &arguments.only {
        cases.retain(|case| case.load.topic == only || case.client.to_string().contains(only));
        anyhow::ensure!(!cases.is_empty(), "no case matches --only {only}");
    }
    let mut loads = extent.loads();
    loads.retain(|load| cases.iter().any(|case| case.load == *load));
    let source = if arguments.embedded {
        Source::embedded(&loads)?
    } else {
        Source::kafka(&loads)?
    };
    let mut holds = true;
    println!("{}", report::HEAD);
    for case in &cases {
        match measured::measure(case, extent, &source.servers()) {
            Ok(measured) => {
                println!("{}", report::row(case, &measured));
                holds &= report::breaches(case, &measured).is_empty();
            }
            Err(error) => {
                println!(
                    "| {} | {} | {} | NO: {error:#} |",
                    case.load.topic, case.application, case.client
                );
                holds = false;
            }
        }
    }
    Ok(exit_code(holds))
}
