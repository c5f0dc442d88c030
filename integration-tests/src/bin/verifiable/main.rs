//! This client behind the command lines and JSON events of Apache Kafka's `VerifiableConsumer`,
//! `VerifiableShareConsumer`, `VerifiableProducer` and `TransactionalMessageCopier`, which Kafka's
//! system tests drive.
//!
//! It prints one event per line on stdout. SIGTERM or SIGINT closes the client. `RUST_LOG`
//! controls the log on stderr.
//!
//! To use the consumers in Apache's system tests, build it with `cargo build --release -p
//! integration-tests --features real-kafka --bin verifiable`, copy it to each worker, and pass this
//! file to ducktape's `--globals`. **This has not been run.** Those tests need ssh and kill
//! processes by name, so give them machines of their own.
//!
//! ```json
//! {
//!   "VerifiableConsumer": {
//!     "class": "kafkatest.services.verifiable_client.VerifiableClientApp",
//!     "exec_cmd": "/opt/verifiable consumer"
//!   },
//!   "VerifiableShareConsumer": {
//!     "class": "kafkatest.services.verifiable_client.VerifiableClientApp",
//!     "exec_cmd": "/opt/verifiable share-consumer"
//!   }
//! }
//! ```
//!
//! Unlike the Java tools, the program ignores the JAAS file in `KAFKA_OPTS`, rejects unknown keys
//! in its configuration file, and supports `--offset-reset-strategy` only on a `PLAINTEXT`
//! listener. It does not print a renewed record a second time. The producer and the copier have
//! only the options and fields that our suite uses, and both run until they receive a signal.

mod consumer;
mod copier;
mod events;
mod faults;
mod group_config;
mod options;
mod producer;
mod share;

use std::io;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

use crate::events::Event;
use crate::options::Tool;

const POLL: Duration = Duration::from_secs(1);
/// The time limit for closing the clients of the producer and the copier.
const CLOSE: Duration = Duration::from_secs(30);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let shutdown = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        Event::ShutdownRequested.print();
    };
    let filter = EnvFilter::try_from_default_env().or_else(|_| EnvFilter::try_new("info"))?;
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    match Tool::parse() {
        Tool::Consumer(options) => consumer::run(&options, shutdown).await,
        Tool::ShareConsumer(options) => share::run(&options, shutdown).await,
        Tool::Producer(options) => producer::run(&options, shutdown).await,
        Tool::Copier(options) => copier::run(&options, shutdown).await,
    }
}

/// Returns the result of a poll, or `None` after an error that the Java client would retry without
/// reporting it.
fn unless_transient<T>(polled: consumer_app::Result<T>) -> Result<Option<T>> {
    match polled {
        Err(error) if !error.needs_operator() => {
            tracing::warn!("retrying: {error}");
            Ok(None)
        }
        polled => Ok(Some(polled?)),
    }
}
