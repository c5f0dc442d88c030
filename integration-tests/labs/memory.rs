//! Measures a consumer's resident memory (KIP-81) in its own process, with an application that does
//! not keep up. The cases vary the budget, the record size and the compression. It prints a
//! Markdown table, and fails if memory exceeds its bound.

use anyhow::Result;
use clap::Args;

mod case;
mod measured;
pub(crate) mod reading;
mod report;
mod source;

use case::Extent;

/// Measures the memory of consumers with `buffer.memory` of 1, 8 and 64 MiB, beside the Java
/// client.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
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
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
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
        source::embedded(&loads)?
    } else {
        source::kafka(&loads)?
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
    Ok(holds)
}
