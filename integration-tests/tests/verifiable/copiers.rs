//! The copiers that move the partitions of an input topic to a run's topic, one partition each.

use anyhow::Result;
use integration_tests::kafka::{Key, Outcome, Partitioning, ProduceSpec, Transactions, Value};
use serde_json::json;

use crate::clients::Tool;
use crate::events::CopierStatus;
use crate::members::{Ledger, Members};
use crate::run::{Run, Shutdown};

/// The number of records that one seeding adds to each input partition.
const PORTION: u64 = 1_500;
/// The most portions that are seeded while one process of a copier runs.
const LATER_PORTIONS: u64 = 3;
/// The records of a transaction fill four of a copier's batches, which have 512 bytes.
const TRANSACTION_SIZE: &str = "50";

/// The number of records that the current process of each copier has committed.
struct Progress(Vec<u64>);

impl Ledger for Progress {
    type Event = CopierStatus;

    /// A copier prints its status instead of events. Java's also prints a fatal error as text,
    /// before its last status.
    fn parse(line: &str) -> Result<serde_json::Value> {
        let status: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
        let name = match status["stage"].as_str() {
            Some("ProcessLoop") => "startup_complete",
            Some("ShutdownComplete") => "shutdown_complete",
            _ => "other",
        };
        Ok(json!({"name": name, "timestamp": 0, "copied": status["totalProcessed"]}))
    }

    fn apply(&mut self, member: usize, status: CopierStatus) -> Result<()> {
        if let Some(copied) = status.copied {
            self.0[member] = copied;
        }
        Ok(())
    }
}

/// How the copiers add their offsets to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offsets {
    /// With the consumer's group metadata. Our copier calls `add_inputs`.
    Metadata,
    /// With only the group's id. Our copier calls `add_offsets`, and seeks back by itself.
    GroupId,
}

pub(crate) struct Copiers<'a> {
    run: &'a Run<'a>,
    /// The name of the input topic and of the copiers' group.
    pub(crate) input: String,
    members: Members<Progress>,
    count: usize,
    /// The number of portions so far.
    portions: u32,
}

impl<'a> Copiers<'a> {
    /// Creates the input topic with `count` partitions, and prepares a copier for each.
    pub(crate) fn new(
        run: &'a Run<'a>,
        count: usize,
        offsets: Offsets,
        transaction_timeout_ms: &str,
    ) -> Result<Self> {
        let input = format!("{}-input", run.name);
        run.create_durable_topic(&input, count)?;
        let mut members = Members::new(Progress(vec![0; count]));
        for index in 0..count {
            let name = format!("copier-{index}");
            let mut command = run.client.command_for(Tool::Copier, run)?;
            command.args(["--input-topic", &input]);
            command.args(["--input-partition", &index.to_string()]);
            command.args(["--consumer-group", &input]);
            command.args(["--transactional-id", &format!("{}-{name}", run.name)]);
            command.args(["--transaction-size", TRANSACTION_SIZE]);
            command.args(["--transaction-timeout", transaction_timeout_ms]);
            command.arg("--enable-random-aborts");
            if offsets == Offsets::Metadata {
                command.arg("--use-group-metadata");
            }
            members.add_command(run, &name, command)?;
        }
        Ok(Self {
            run,
            input,
            members,
            count,
            portions: 0,
        })
    }

    /// Seeds a portion, and starts the copiers.
    pub(crate) fn start(&mut self) -> Result<()> {
        // Java's copier exits after as many records as there were offsets ahead of it at its start.
        // Aborted records have offsets too, so these keep it running for the later portions.
        self.produce(LATER_PORTIONS * PORTION, Outcome::Abort)?;
        self.seed()?;
        self.members.ledger.0.fill(0);
        self.members.start_all()
    }

    /// Adds a portion to the input. No two committed records have the same key and value.
    pub(crate) fn seed(&mut self) -> Result<()> {
        self.portions += 1;
        self.produce(PORTION, Outcome::Commit)
    }

    fn produce(&self, per_partition: u64, outcome: Outcome) -> Result<()> {
        let records = per_partition * u64::try_from(self.count)?;
        let value = format!("{outcome:?} of portion {}", self.portions);
        let spec = ProduceSpec {
            keys: vec![Key::Numbered {
                distinct: records,
                size: 5,
            }],
            values: vec![Value::Bytes(value.into())],
            partitioning: Partitioning::RoundRobin,
            transactions: Some(Transactions {
                id: self.input.clone(),
                records_each: records,
                outcomes: vec![outcome],
                leave_open: false,
            }),
            ..ProduceSpec::new(&self.input, records)
        };
        self.run.kafka().produce(spec.surviving_new_leaders())?;
        self.run.await_markers(&self.input)
    }

    /// Stops each copier soon after its first commit, while it still has most of its portion to
    /// copy.
    pub(crate) fn interrupt(&mut self, shutdown: Shutdown) -> Result<()> {
        let mut running = Vec::from_iter(0..self.count);
        while !running.is_empty() {
            let has_committed = |progress: &Progress, index: &usize| progress.0[*index] > 0;
            self.members.wait("a commit", |members| {
                Ok(running.iter().any(|at| has_committed(&members.ledger, at)))
            })?;
            let ledger = &self.members.ledger;
            let ready = Vec::from_iter(running.extract_if(.., |at| has_committed(ledger, at)));
            for index in ready {
                self.members.stop(index, shutdown)?;
            }
        }
        Ok(())
    }

    /// Waits until the group's offsets show that the whole input is copied.
    pub(crate) fn await_copied(&mut self) -> Result<()> {
        let kafka = self.run.kafka();
        let ends = kafka.end_offsets(&self.input)?;
        self.members.wait("the end of the input", |_| {
            let committed = kafka.committed(&self.input)?;
            // The last offset of each partition is a transaction's marker.
            let finished = committed.iter();
            let finished = finished.filter(|at| at.offset >= ends[&at.partition] - 1);
            Ok(finished.count() == self.count)
        })
    }

    pub(crate) fn stop(&mut self) -> Result<()> {
        self.members.stop_all()
    }
}
