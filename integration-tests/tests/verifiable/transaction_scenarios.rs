//! The scenario of `transactions_test.py`, with one function for each of its targets. Copiers move
//! an input topic to another topic in transactions, and abort a third of those at random.
//!
//! A `read_committed` consumer that runs meanwhile must receive each input record exactly once, and
//! so must a Java consumer that starts afterwards. The log must also contain aborted records.
//!
//! Each scenario runs with clean and hard shutdowns, with and without group metadata, and with and
//! without a check of the order.
//!
//! | scenario | what restarts | broken client |
//! |---|---|---|
//! | `transactions_with_copier_bounce` | each copier | skips, repeats or reverses records |
//! | `transactions_with_broker_bounce` | each of the three brokers, once | |

use std::collections::HashSet;

use anyhow::{Context, Result, ensure};
use integration_tests::kafka::{ConsumeSpec, Isolation};

use crate::copiers::{Copiers, Offsets};
use crate::members::Members;
use crate::reader::{self, Deliveries};
use crate::run::{Run, Shutdown, bounces};

/// A record's key and value.
type Content = (String, String);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// One copier between topics of one partition. The readers must see the input's order.
    Ordered,
    /// Two copiers, from two partitions to a topic of three.
    Unordered,
}

type Variant = (Shutdown, Offsets, Order);

pub(crate) fn transactions_with_copier_bounce(
    run: &Run,
    (shutdown, offsets, order): Variant,
) -> Result<()> {
    // Java's copier looks up its offset before it fences its predecessor, so it can wait for this
    // timeout.
    let mut copiers = prepare(run, offsets, order, "15000")?;
    let reader = reader::start(run)?;
    for _ in 0..bounces()? {
        copiers.start()?;
        copiers.interrupt(shutdown)?;
    }
    copiers.start()?;
    finish(run, copiers, reader, order)
}

pub(crate) fn transactions_with_broker_bounce(
    run: &Run,
    (shutdown, offsets, order): Variant,
) -> Result<()> {
    // No outage may make the coordinator abort a transaction, because Java's copier would stop.
    let mut copiers = prepare(run, offsets, order, "120000")?;
    let reader = reader::start(run)?;
    copiers.start()?;
    copiers.await_copied()?;
    for node in run.brokers.nodes() {
        // The runs seed at the same time, so that all copiers are busy when the broker stops.
        run.await_cohort()?;
        copiers.seed()?;
        run.take_down(node, shutdown)?;
        copiers.await_copied()?;
        run.bring_up(node)?;
        run.brokers.await_in_sync(&copiers.input)?;
    }
    finish(run, copiers, reader, order)
}

fn prepare<'a>(
    run: &'a Run<'a>,
    offsets: Offsets,
    order: Order,
    transaction_timeout_ms: &str,
) -> Result<Copiers<'a>> {
    let (inputs, outputs) = match order {
        Order::Ordered => (1, 1),
        Order::Unordered => (2, 3),
    };
    run.create_durable_topic(&run.name, outputs)?;
    Copiers::new(run, inputs, offsets, transaction_timeout_ms)
}

/// Waits until the input is copied, and compares it with what both readers have received.
fn finish(
    run: &Run,
    mut copiers: Copiers,
    mut reader: Members<Deliveries>,
    order: Order,
) -> Result<()> {
    copiers.await_copied()?;
    copiers.stop()?;
    run.await_markers(&run.name)?;
    let input = read_committed(run, &copiers.input)?;
    let output = read_committed(run, &run.name)?;
    compare(&input, &output, order).context("the final reader")?;

    reader.wait(format_args!("{} records", input.len()), |reader| {
        Ok(reader.ledger.0.len() >= input.len())
    })?;
    reader.stop_all()?;
    let delivered = reader.ledger.0.into_iter();
    let delivered = delivered.map(|record| (record.key.unwrap_or_default(), record.value));
    compare(&input, &Vec::from_iter(delivered), order).context("the concurrent reader")?;

    let written = run.kafka().java_consume(&*run.name)?.total.records;
    ensure!(
        written > u64::try_from(output.len())?,
        "the log has no aborted record"
    );
    Ok(())
}

fn read_committed(run: &Run, topic: &str) -> Result<Vec<Content>> {
    let records = run.kafka().java_texts(ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(topic)
    })?;
    let contents = records.into_iter().map(|record| (record.key, record.value));
    Ok(contents.collect())
}

fn compare(input: &[Content], output: &[Content], order: Order) -> Result<()> {
    let mut missing: HashSet<_> = input.iter().collect();
    for record in output {
        ensure!(
            missing.remove(record),
            "a record was repeated, or is not in the input: {record:?}"
        );
    }
    ensure!(missing.is_empty(), "{} records were lost", missing.len());
    if order == Order::Ordered {
        ensure!(input == output, "the records are out of order");
    }
    Ok(())
}
