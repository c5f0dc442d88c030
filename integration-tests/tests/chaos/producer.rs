//! A producer keeps sending while its leaders are killed, frozen and moved. The Java consumer then
//! checks each result.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use consumer_app::producer::{NewTopic, Outcome, Output, Producer, SendError, Written};
use futures_util::future::join_all;
use integration_tests::faults::{Fault, Network, Target, World};

use super::setup::{self};

const TOPIC: &str = "published";
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn each_result_of_a_producer_is_true() -> Result<()> {
    let (world, runtime) = (
        setup::start(Network::LOCAL)?,
        tokio::runtime::Runtime::new()?,
    );
    // The deadline is shorter than a failover, so that all three results occur.
    let builder = Producer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .set("delivery.timeout.ms", "3000")
        .set("request.timeout.ms", "2000")
        .set("batch.size", "200");
    let producer = runtime.block_on(builder.build())?;
    ensure!(
        runtime.block_on(
            producer.create_topic(
                NewTopic::new(TOPIC, 6)
                    .replication_factor(3)
                    .set("min.insync.replicas", "2")
            )
        )?
    );
    let mut receipts = Vec::new();
    thread::scope(|scope| {
        let faults = scope.spawn(|| {
            let faults = [
                Fault::LoseResponses,
                Fault::Freeze,
                Fault::Reset,
                Fault::Kill,
            ];
            (0..).zip(faults).try_for_each(|(partition, fault)| {
                thread::sleep(3 * SECOND);
                (1..=2).try_for_each(|node| world.kafka.move_leader(TOPIC, 5, node))?;
                world.inject(fault, Target::LeaderOf(TOPIC, partition), 8 * SECOND)
            })
        });
        while !faults.is_finished() {
            for number in (receipts.len()..).take(50) {
                receipts.push(
                    producer.try_enqueue(Output::to(TOPIC).key(number.to_string()).value("v"))?,
                );
            }
            thread::sleep(SECOND / 10);
        }
        faults
            .join()
            .map_err(|_| anyhow!("the thread of the faults panicked"))?
    })?;
    let results = runtime.block_on(join_all(receipts));
    runtime.block_on(producer.close(SECOND))?;
    check(&world, &results)
}

fn check(world: &World, results: &[Result<Written, SendError>]) -> Result<()> {
    let (mut places, mut latest) = (BTreeMap::new(), BTreeMap::new());
    for record in world.kafka.java_texts(TOPIC)? {
        let number: usize = record.key.parse()?;
        ensure!(
            places
                .insert(number, (record.partition, Some(record.offset)))
                .is_none(),
            "{record:?} is repeated"
        );
        ensure!(
            latest.insert(record.partition, number) < Some(number),
            "{record:?} is out of order"
        );
    }
    let mut counts = BTreeMap::<_, usize>::new();
    for (number, result) in results.iter().enumerate() {
        let place = places.get(&number);
        let (name, is_true) = match result.as_ref().map_err(SendError::outcome) {
            Ok(written) => (
                "written",
                place == Some(&(written.partition, written.offset)),
            ),
            Err(Outcome::NotWritten) => ("not written", place.is_none()),
            Err(Outcome::Unknown) => ("unknown", true),
        };
        ensure!(is_true, "record {number} is at {place:?} after {result:?}");
        *counts.entry(name).or_default() += 1;
    }
    println!("{counts:?}; {} are in the log", places.len());
    ensure!(counts.len() == 3, "the faults have not caused each result");
    Ok(())
}

#[test]
fn keyless_records_reach_the_other_brokers_while_one_is_suspended() -> Result<()> {
    let world = World::start(World::brokers(), "PLAINTEXT", Network::LOCAL)?;
    let runtime = tokio::runtime::Runtime::new()?;
    // With one replica each, no election can take the partitions from the suspended broker.
    let replicas: [&[i32]; 3] = [&[1], &[2], &[3]];
    world
        .kafka
        .create_topic_on(TOPIC, &replicas.repeat(10), &[])?;
    let builder = Producer::builder().bootstrap_servers(&world.bootstrap_servers());
    let producer = runtime.block_on(builder.build())?;
    // Sends about 500 records per second, and returns their receipts.
    let stream = |records: usize| {
        let mut receipts = Vec::new();
        for _ in 0..records {
            receipts.push(producer.try_enqueue(Output::to(TOPIC).value(vec![b'x'; 200]))?);
            thread::sleep(SECOND / 500);
        }
        anyhow::Ok(receipts)
    };
    stream(1_500)?;
    runtime.block_on(producer.flush())?;

    world.kafka.freeze(1)?;
    let receipts = stream(3_000)?;
    world.kafka.thaw(1)?;
    let mut is_delayed = Vec::new();
    for result in runtime.block_on(join_all(receipts)) {
        is_delayed.push(result?.partition % 3 == 0);
    }
    let delayed = is_delayed.iter().filter(|is_delayed| **is_delayed).count();
    let series = is_delayed.split(|is_delayed| !is_delayed);
    let longest = series.map(<[bool]>::len).max().unwrap_or(0);
    println!("{delayed} records went to the suspended broker, at most {longest} in a row");
    ensure!(longest < 500, "the others got none of {longest} records");
    ensure!(delayed < 500, "{delayed} records waited for the broker");
    Ok(())
}
