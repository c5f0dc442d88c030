//! Kafka commits a part of a transaction if its coordinator restarts with a commit that it has not replicated. The commit must fail.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, bail};
use consumer_app::producer::{FatalError, Output, Producer, Transaction, TransactionError};
use consumer_app::{Consumer, TopicPartition};
use integration_tests::faults::{Fault, Network, OFFSETS, World, offsets_partition_of};
use integration_tests::kafka::{ConsumeSpec, Isolation, ProduceSpec};

const INPUTS: &str = "inputs";
const OUTPUTS: &str = "outputs";
/// The group id and the transactional id.
const ID: &str = "partial";
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_partial_commit_is_a_fatal_error() -> Result<()> {
    // The restarted broker has this long to write markers before it is replaced.
    let brokers = World::brokers()
        .property("broker.session.timeout.ms", "15000")
        .property("replica.lag.time.max.ms", "30000");
    let world = World::start(brokers, "PLAINTEXT", Network::LOCAL)?;
    let (kafka, runtime) = (&world.kafka, tokio::runtime::Runtime::new()?);
    world.create_topic(INPUTS, 1)?;
    world.create_topic(OUTPUTS, 2)?;
    kafka.produce(ProduceSpec::new(INPUTS, 3))?;
    let (mut consumer, producer) = runtime.block_on(clients(&world))?;
    let mut fill = || runtime.block_on(fill(&mut consumer, &producer));

    // The first transaction creates the internal topics, and the second finds the new coordinators.
    runtime.block_on(fill()?.commit())?;
    kafka.move_leader("__transaction_state", offsets_partition_of(ID), 1)?;
    kafka.move_leader(OFFSETS, offsets_partition_of(ID), 2)?;
    kafka.move_leader(OUTPUTS, 0, 1)?;
    kafka.move_leader(OUTPUTS, 1, 2)?;
    runtime.block_on(fill()?.commit())?;

    // EndTxn waits in the proxy until the offsets are written and the followers have no fetch in flight.
    let (transaction, mut commit) = (fill()?, None);
    world.during(Fault::Delay, 1, 1, || {
        commit = Some(runtime.spawn(transaction.commit()));
        sleep(2 * SECOND);
        (2..=3).try_for_each(|node| kafka.freeze(node))?;
        sleep(2 * SECOND);
        Ok(())
    })?;
    sleep(SECOND);
    kafka.kill(1)?;
    (2..=3).try_for_each(|node| kafka.thaw(node))?;
    kafka.start_node(1)?;

    let result = commit.map(|it| runtime.block_on(it)).transpose()?;
    let committed = kafka.java_consume(ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(OUTPUTS)
    })?;
    let counts = Vec::from_iter(committed.partitions.values().map(|it| it.records));
    assert_eq!(counts, [2, 3], "the commit was not partial: {result:?}");
    let Some(Err(TransactionError::Fatal(FatalError::PartlyCommitted { inputs, .. }))) = result
    else {
        bail!("an output is missing, but the result is {result:?}");
    };
    let expected = (TopicPartition::new(INPUTS, 0), 2..=2);
    assert_eq!(inputs, BTreeMap::from([expected]));
    Ok(())
}

async fn clients(world: &World) -> Result<(Consumer, Producer)> {
    let consumer = Consumer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .group_id(ID)
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "earliest")
        .set("max.poll.records", "1")
        .build()
        .await?;
    consumer.assign([TopicPartition::new(INPUTS, 0)]).await?;
    let producer = Producer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .set("transactional.id", ID)
        .set("transaction.timeout.ms", "15000")
        .set("max.block.ms", "180000");
    Ok((consumer, producer.build().await?))
}

/// Returns a transaction with the next input, and with an acknowledged output in each partition.
async fn fill(consumer: &mut Consumer, producer: &Producer) -> Result<Transaction> {
    let records = consumer.poll(60 * SECOND).await?;
    let mut transaction = producer.begin().await?;
    transaction.add_inputs(consumer, &records);
    for partition in 0..2 {
        let output = Output::to(OUTPUTS).partition(partition).value("v");
        transaction.enqueue_with_receipt(output).await?.await?;
    }
    Ok(transaction)
}
