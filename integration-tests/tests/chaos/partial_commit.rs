//! Kafka commits a part of a transaction if its coordinator restarts with a commit that it has not
//! replicated. A producer and a processor must report that, with their default timeouts.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, bail};
use consumer_app::processor::{BoxError, Delivery};
use consumer_app::producer::{FatalError, Output, Producer, Transaction, TransactionError};
use consumer_app::{Consumer, ConsumerBuilder, TopicPartition};
use integration_tests::faults::{Network, OFFSETS, World, offsets_partition_of};
use integration_tests::kafka::{Builder, ConsumeSpec, Isolation, OlderRelease, ProduceSpec};
use integration_tests::{Line, Writes};
use test_broker::ApiKey;

use super::markers::await_markers;
use super::wait::until;

const INPUTS: &str = "inputs";
const TRANSACTIONS: &str = "__transaction_state";
/// Each client's group and output topic.
const PRODUCER: &str = "producer";
const PROCESSOR: &str = "processor";
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_partial_commit_is_reported_on_kafka_4_4() -> Result<()> {
    check(World::brokers())
}

#[test]
fn a_partial_commit_is_reported_on_kafka_4_3() -> Result<()> {
    check(World::brokers().older(OlderRelease::V4_3))
}

fn check(brokers: Builder) -> Result<()> {
    let brokers = brokers
        .property("transaction.state.log.num.partitions", "1")
        // The restarted broker has this long to write markers before it is replaced.
        .property("broker.session.timeout.ms", "15000")
        .property("replica.lag.time.max.ms", "30000");
    let world = World::start(brokers, "PLAINTEXT", Network::LOCAL)?;
    let (kafka, runtime) = (&world.kafka, tokio::runtime::Runtime::new()?);
    set_commits(&world, Writes::Forwarded);
    world.create_topic(INPUTS, 1)?;
    for topic in [PRODUCER, PROCESSOR] {
        // Partition 0 takes no marker before node 1 serves requests again, and that is no longer
        // the coordinator then.
        kafka.create_topic_on(topic, &[&[1], &[2]], &[])?;
    }
    let (mut consumer, producer) = runtime.block_on(clients(&world))?;
    let processor = member(&world, PROCESSOR).processor([INPUTS]).exactly_once();
    let handle = processor.handle();
    let transform = async |_: Delivery| Ok::<_, BoxError>(outputs(PROCESSOR));
    let running = runtime.spawn(processor.run_transform(transform));
    let mut commit_next_input = || {
        kafka.produce(ProduceSpec::new(INPUTS, 1))?;
        let transaction = runtime.block_on(fill(&mut consumer, &producer))?;
        anyhow::Ok(runtime.spawn(transaction.commit()))
    };

    // The first transactions create the internal topics, and the second find the new coordinators.
    for count in 1..=2 {
        runtime.block_on(commit_next_input()?)??;
        until("the processor's commit", || {
            handle.metrics().succeeded == count
        })?;
        kafka.move_leader(TRANSACTIONS, 0, 1)?;
        for client in [PRODUCER, PROCESSOR] {
            kafka.move_leader(OFFSETS, offsets_partition_of(client), 2)?;
        }
    }
    set_commits(&world, Writes::Held);
    let commit = commit_next_input()?;
    tear_held_commits(&world)?;

    let error = match runtime.block_on(commit)? {
        Err(TransactionError::Unknown) => runtime.block_on(producer.begin()).err(),
        result => result.err(),
    };
    let Some(TransactionError::Fatal(FatalError::PartlyCommitted { inputs, .. })) = error else {
        bail!("an output is missing, but the producer's error is {error:?}");
    };
    let expected = (TopicPartition::new(INPUTS, 0), 2..=2);
    assert_eq!(inputs, BTreeMap::from([expected]));

    until("the processor's stop", || running.is_finished())?;
    let error = runtime.block_on(running)?.unwrap_err().to_string();
    assert!(error.contains("inputs-0 at offsets 2 to 2"), "{error}");
    Ok(())
}

/// Restarts node 1 with both clients' commits in only its own log. A retry would complete a commit,
/// so none reaches the next coordinator before that has aborted both transactions.
fn tear_held_commits(world: &World) -> Result<()> {
    let kafka = &world.kafka;
    let held = || world.lines().map(Line::disturbed_writes).sum::<usize>();
    until("both commits", || held() == 2)?;
    set_commits(world, Writes::Lost);
    (2..=3).try_for_each(|node| kafka.freeze(node))?;
    // The followers' last fetches must end first, or their responses would have the commits.
    sleep(2 * SECOND);
    world.lines().for_each(Line::release_writes);
    sleep(SECOND);
    kafka.kill(1)?;
    (2..=3).try_for_each(|node| kafka.thaw(node))?;
    kafka.start_node(1)?;
    for topic in [PRODUCER, PROCESSOR] {
        await_markers(kafka, topic)?;
        let committed = kafka.java_consume(ConsumeSpec {
            isolation: Isolation::ReadCommitted,
            ..ConsumeSpec::new(topic)
        })?;
        let counts = Vec::from_iter(committed.partitions.values().map(|it| it.records));
        assert_eq!(counts, [2, 3], "the commit of the {topic} was not partial");
    }
    set_commits(world, Writes::Forwarded);
    Ok(())
}

fn set_commits(world: &World, writes: Writes) {
    for line in world.lines() {
        line.set_requests(ApiKey::EndTxn, writes);
    }
}

fn member(world: &World, group: &str) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .group_id(group)
        .set("auto.offset.reset", "earliest")
}

async fn clients(world: &World) -> Result<(Consumer, Producer)> {
    let consumer = member(world, PRODUCER).set("enable.auto.commit", "false");
    let consumer = consumer.build().await?;
    consumer.assign([TopicPartition::new(INPUTS, 0)]).await?;
    let producer = Producer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .set("transactional.id", PRODUCER);
    Ok((consumer, producer.build().await?))
}

/// One for each partition.
fn outputs(topic: &str) -> Vec<Output> {
    let output = |partition| Output::to(topic).partition(partition).value("v");
    (0..2).map(output).collect()
}

/// Returns a transaction with the next input and its outputs.
async fn fill(consumer: &mut Consumer, producer: &Producer) -> Result<Transaction> {
    let records = consumer.poll(60 * SECOND).await?;
    let mut transaction = producer.begin().await?;
    transaction.add_inputs(consumer, &records);
    for output in outputs(PRODUCER) {
        transaction.enqueue(output).await?;
    }
    Ok(transaction)
}
