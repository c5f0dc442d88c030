//! The benchmarks and the soak test. Each lab is a subcommand that prints Markdown, and fails if it
//! misses a target.

#![expect(
    clippy::disallowed_methods,
    reason = "the labs measure real time and wait for processes, and no actor calls them"
)]

#[cfg(feature = "real-kafka")]
mod liveness;
#[cfg(feature = "real-kafka")]
mod memory;
#[cfg(feature = "real-kafka")]
mod pass;
#[cfg(feature = "peers-lab")]
mod peers;
#[cfg(feature = "real-kafka")]
mod processor;
#[cfg(feature = "real-kafka")]
mod queue;
#[cfg(feature = "scale-lab")]
mod scale;
#[cfg(feature = "real-kafka")]
mod session;
#[cfg(feature = "real-kafka")]
mod soak;

use std::process::{Command, ExitCode};

use anyhow::Result;
use clap::Parser;
use serde::{Deserialize, Serialize};

/// Measures this client, mostly beside other clients. The features `real-kafka`, `peers-lab` and
/// `scale-lab` select the labs.
#[derive(Debug, Parser)]
enum Lab {
    #[cfg(feature = "scale-lab")]
    Scale(scale::Arguments),
    #[cfg(feature = "peers-lab")]
    Peers(peers::Arguments),
    #[cfg(feature = "real-kafka")]
    Memory(memory::Arguments),
    #[cfg(feature = "real-kafka")]
    Processor(processor::Arguments),
    #[cfg(feature = "real-kafka")]
    Queue(queue::Arguments),
    #[cfg(feature = "real-kafka")]
    Session(session::Arguments),
    #[cfg(feature = "real-kafka")]
    Soak(soak::Arguments),
    #[cfg(feature = "real-kafka")]
    Liveness(liveness::Arguments),
    /// Runs a `Child`, which is written as JSON.
    #[command(hide = true)]
    Child { task: String },
}

/// Our client in a process of its own, so that the CPU time and memory of that process are the
/// client's alone.
#[derive(Serialize, Deserialize)]
enum Child {
    /// A task, and the bootstrap servers.
    #[cfg(feature = "scale-lab")]
    ScaleSubject(scale::subject::Task, String),
    #[cfg(feature = "real-kafka")]
    Memory(memory::reading::Task),
    #[cfg(feature = "real-kafka")]
    Processor(processor::Run),
    #[cfg(feature = "real-kafka")]
    Soak(soak::member::Task),
    /// The bootstrap servers.
    #[cfg(feature = "real-kafka")]
    Liveness(String),
}

impl Child {
    #[cfg_attr(
        not(any(feature = "real-kafka", feature = "scale-lab")),
        expect(dead_code, reason = "no lab is enabled")
    )]
    fn command(&self) -> Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["child", &serde_json::to_string(self)?]);
        Ok(command)
    }

    fn run(self) -> Result<()> {
        match self {
            #[cfg(feature = "scale-lab")]
            Self::ScaleSubject(task, servers) => scale::subject::run(task, &servers),
            #[cfg(feature = "real-kafka")]
            Self::Memory(task) => memory::reading::run(task),
            #[cfg(feature = "real-kafka")]
            Self::Processor(run) => run.run(),
            #[cfg(feature = "real-kafka")]
            Self::Soak(task) => soak::member::run(&task),
            #[cfg(feature = "real-kafka")]
            Self::Liveness(servers) => liveness::reader::run(&servers),
        }
    }
}

fn main() -> Result<ExitCode> {
    let all_met = match Lab::parse() {
        #[cfg(feature = "scale-lab")]
        Lab::Scale(arguments) => scale::run(arguments)?,
        #[cfg(feature = "peers-lab")]
        Lab::Peers(arguments) => peers::run(&arguments)?,
        #[cfg(feature = "real-kafka")]
        Lab::Memory(arguments) => memory::run(arguments)?,
        #[cfg(feature = "real-kafka")]
        Lab::Processor(arguments) => processor::run(arguments)?,
        #[cfg(feature = "real-kafka")]
        Lab::Queue(arguments) => queue::run(&arguments)?,
        #[cfg(feature = "real-kafka")]
        Lab::Session(arguments) => session::run(arguments)?,
        #[cfg(feature = "real-kafka")]
        Lab::Soak(arguments) => soak::run(arguments)?,
        #[cfg(feature = "real-kafka")]
        Lab::Liveness(arguments) => liveness::run(arguments)?,
        Lab::Child { task } => serde_json::from_str::<Child>(&task)?.run().map(|()| true)?,
    };
    Ok(ExitCode::from(u8::from(!all_met)))
}
