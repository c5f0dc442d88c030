//! The scenario of `replication_test.py`. A producer and a consumer use a topic with three
//! partitions, three replicas and `min.insync.replicas=2`, while a node fails.
//!
//! | variants | must hold | broken client |
//! |---|---|---|
//! | the leader or the controller; shut down or bounced; clean or hard | each acknowledged record is consumed, at its reported offset | acknowledges an unsent record |
//! | the same with idempotence | no send fails, and each partition has its records once and in order | sends a record twice |

use std::collections::{BTreeMap, HashSet};

use anyhow::{Context, Result, ensure};

use crate::clients::Tool;
use crate::clusters::CONTROLLER;
use crate::events::{ProducerEvent, Record};
use crate::members::{Ledger, Members};
use crate::reader;
use crate::run::{Run, Shutdown, bounces};

const PARTITIONS: usize = 3;

/// The node that fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The current leader of partition 0.
    Leader,
    Controller,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The node stays down.
    Shutdown,
    /// The node restarts, several times.
    Bounce,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writes {
    Idempotent,
    /// Without idempotence, and with gzip. Java's tool then does not retry, whereas ours does.
    Plain,
}

/// The results that the producer has printed.
#[derive(Debug, Default)]
struct Results {
    acknowledged: Vec<Record>,
    errors: Vec<String>,
}

impl Ledger for Results {
    type Event = ProducerEvent;

    fn apply(&mut self, _: usize, event: ProducerEvent) -> Result<()> {
        match event {
            ProducerEvent::ProducerSendSuccess(record) => self.acknowledged.push(record),
            ProducerEvent::ProducerSendError { message } => {
                self.errors.push(message.unwrap_or_default());
            }
            ProducerEvent::Other => {}
        }
        Ok(())
    }
}

pub(crate) fn replication_with_broker_failure(
    run: &Run,
    (target, failure, shutdown, writes): (Target, Failure, Shutdown, Writes),
) -> Result<()> {
    run.create_durable_topic(&run.name, PARTITIONS)?;
    let mut reader = reader::start(run)?;
    let mut producer = start_producer(run, writes)?;
    await_writes(&mut producer)?;
    reader.wait("a first record", |reader| Ok(!reader.ledger.0.is_empty()))?;
    let failures = match failure {
        Failure::Shutdown => 1,
        Failure::Bounce => bounces()?,
    };
    for _ in 0..failures {
        let node = match target {
            Target::Leader => leader(run)?,
            Target::Controller => CONTROLLER,
        };
        run.take_down(node, shutdown)?;
        await_writes(&mut producer)?;
        if failure == Failure::Bounce {
            run.bring_up(node)?;
            await_writes(&mut producer)?;
        }
    }
    // Java's tool can fail a send during its shutdown, so the errors are checked before that.
    if writes == Writes::Idempotent {
        let errors = &producer.ledger.errors;
        ensure!(errors.is_empty(), "a send has failed: {}", errors[0]);
    }
    producer.stop_all()?;

    let ends = run.kafka().end_offsets(&run.name)?;
    reader.wait(format_args!("the offsets {ends:?}"), |reader| {
        let records = reader.ledger.0.iter();
        let positions = records.map(|record| (record.partition, record.offset + 1));
        let positions = BTreeMap::from_iter(positions);
        Ok(ends.iter().all(|(at, end)| positions.get(at) >= Some(end)))
    })?;
    reader.stop_all()?;
    ensure_consumed(&producer.ledger.acknowledged, &reader.ledger.0)?;
    if writes == Writes::Idempotent {
        ensure_once_and_in_order(&reader.ledger.0)?;
    }
    Ok(())
}

fn start_producer(run: &Run, writes: Writes) -> Result<Members<Results>> {
    let mut command = run.client.command_for(Tool::Producer, run)?;
    command.args(["--throughput", "300"]);
    // Small batches put several requests in flight, and make Java's producer change partitions.
    let mut properties = "batch.size=512\ndelivery.timeout.ms=240000\n".to_owned();
    properties += match writes {
        // Java's tool sets `retries=0`, unless the file overrides that.
        Writes::Idempotent => "enable.idempotence=true\nretries=2147483647\n",
        Writes::Plain => "enable.idempotence=false\ncompression.type=gzip\n",
    };
    run.configure(&mut command, "producer", &properties)?;
    let mut producer = Members::new(Results::default());
    producer.add_command(run, "producer", command)?;
    producer.start_all()?;
    Ok(producer)
}

/// Waits until each partition has acknowledged another record.
fn await_writes(producer: &mut Members<Results>) -> Result<()> {
    producer.refresh()?;
    let before = producer.ledger.acknowledged.len();
    producer.wait("a write to each partition", |producer| {
        let new = producer.ledger.acknowledged[before..].iter();
        let partitions: HashSet<_> = new.map(|record| record.partition).collect();
        Ok(partitions.len() == PARTITIONS)
    })
}

fn leader(run: &Run) -> Result<i32> {
    let topic = run.kafka().describe_topic(&run.name)?;
    topic.partitions[&0].leader.context("no leader")
}

fn ensure_consumed(acknowledged: &[Record], consumed: &[Record]) -> Result<()> {
    let consumed: HashSet<_> = consumed.iter().collect();
    for record in acknowledged {
        ensure!(
            consumed.contains(record),
            "an acknowledged record was lost: {record:?}"
        );
    }
    Ok(())
}

/// The producer sends ascending numbers.
fn ensure_once_and_in_order(consumed: &[Record]) -> Result<()> {
    let mut seen = HashSet::new();
    let mut latest = BTreeMap::new();
    for record in consumed {
        let number: u64 = record.value.parse()?;
        ensure!(seen.insert(number), "a record was repeated: {record:?}");
        let previous = latest.insert(record.partition, number);
        ensure!(
            previous < Some(number),
            "{record:?} is out of order, after {previous:?}"
        );
    }
    Ok(())
}
