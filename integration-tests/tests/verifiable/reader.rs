//! One consumer that prints each record of a run's topic, for the scenarios that judge a producer.

use anyhow::Result;

use crate::clients::{Client, Tool};
use crate::events::{ReaderEvent, Record};
use crate::members::{Ledger, Members};
use crate::run::{LONG_SESSION_MS, Run};

/// The records in the order of their delivery.
#[derive(Debug, Default)]
pub(crate) struct Deliveries(pub(crate) Vec<Record>);

impl Ledger for Deliveries {
    type Event = ReaderEvent;

    fn apply(&mut self, _: usize, event: ReaderEvent) -> Result<()> {
        if let ReaderEvent::RecordData(record) = event {
            self.0.push(record);
        }
        Ok(())
    }
}

/// Starts a `read_committed` consumer. Its session outlasts any restart, so it has no reason to
/// deliver a record twice.
pub(crate) fn start(run: &Run) -> Result<Members<Deliveries>> {
    // The deliberate bugs of these scenarios are the producer's.
    let client = match run.client {
        Client::Broken(_) => Client::Ours,
        client => client,
    };
    let mut command = client.command_for(Tool::Consumer, run)?;
    command.args(["--group-id", &run.name]);
    command.args(["--session-timeout", LONG_SESSION_MS]);
    command.args(["--verbose", "--enable-autocommit"]);
    run.configure(&mut command, "reader", "isolation.level=read_committed\n")?;
    let mut reader = Members::new(Deliveries::default());
    reader.add_command(run, "reader", command)?;
    reader.start_all()?;
    Ok(reader)
}
