//! A chaos run: starts the producers and consumers, injects faults, and checks the result.
//!
//! A Java producer writes with `acks=all` while up to two brokers are killed, frozen or cut off and
//! leaders move. A consumer with manual assignment must receive exactly the acknowledged records,
//! in order. A group of each protocol must leave no gap and commit everything.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration_tests::faults::{Logs, Network, World};
use integration_tests::kafka::{
    Acknowledged, Codec, Key, Partitioning, ProduceSpec, Production, Value,
};

use super::clients::Clients;
use super::faults::inject_faults;
use super::setup::{self, PARTITIONS, Seed, TOPIC};

/// The time within which all records must be delivered once the faults and the producers have
/// ended.
const LIMIT: Duration = Duration::from_secs(60);
/// The interval between two rounds of a producer.
const PRODUCE_INTERVAL: Duration = Duration::from_millis(150);

#[test]
fn random_broker_and_network_faults_lose_no_record() -> Result<()> {
    run(Network::LOCAL)
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "creates a network namespace, which needs root; see the README"]
fn random_faults_with_silent_packet_loss_lose_no_record() -> Result<()> {
    run(Network::Namespace(
        integration_tests::faults::Namespace::make()?,
    ))
}

fn run(network: Network) -> Result<()> {
    let seed = Seed::from_environment()?;
    let logs = Logs::begin()?;
    let about = format!(
        "CHAOS_SEED={} CHAOS_SECONDS={}",
        seed.seed,
        seed.length.as_secs()
    );
    println!("{about}; logs, if it fails, in {}", logs.folder().display());
    let world = Arc::new(setup::start(network)?);
    logs.end(&world.kafka, run_scenario(&world, seed))
        .context(about)
}

fn run_scenario(world: &Arc<World>, seed: Seed) -> Result<()> {
    // Each partition has its own producer, so that an unwritable partition blocks no other.
    let productions: Vec<Production> = (0..PARTITIONS)
        .map(|partition| {
            let kafka = Arc::clone(&world.kafka);
            Production::start(kafka, records(seed, partition), PRODUCE_INTERVAL)
        })
        .collect();
    let clients = Clients::start(world, seed);
    let faults = inject_faults(world, seed, || clients.check())?;
    world.log("the faults are over");
    let over = Instant::now();
    let mut acknowledged = BTreeMap::new();
    for production in productions {
        acknowledged.extend(production.end()?);
    }
    let produced = over.elapsed();
    let ends: BTreeMap<i32, i64> = acknowledged
        .iter()
        .map(|(partition, acknowledged)| (*partition, acknowledged.end))
        .collect();
    ensure!(ends.len() == PARTITIONS as usize, "{ends:?}");
    let complete = clients.await_ends(&ends, LIMIT)?;
    let (reader, groups) = clients.end()?;
    oracle(world, &acknowledged)?;
    let mut reader = reader.lock();
    reader.compare(&acknowledged);
    ensure!(reader.violations.is_empty(), "{:#?}", reader.violations);
    let mut redelivered = Vec::new();
    for group in groups {
        let checker = group.checker.lock();
        ensure!(
            checker.violations.is_empty(),
            "{}: {:#?}",
            group.name,
            checker.violations
        );
        let committed = world.kafka.committed(group.name)?;
        let committed: BTreeMap<i32, i64> = committed
            .iter()
            .map(|committed| (committed.partition, committed.offset))
            .collect();
        ensure!(
            committed == ends,
            "{}: committed {committed:?}, {ends:?} are the ends",
            group.name
        );
        redelivered.push(format!("{} to {}", checker.redelivered, group.name));
    }
    println!(
        "{faults} faults; {} records, each once to the reader; redelivered {}; the producers were done {produced:?} after the last \
         fault, the consumers then caught up in: {complete:?}",
        reader.total().records,
        redelivered.join(", ")
    );
    Ok(())
}

/// Checks that the Java consumer reads exactly the acknowledged records.
fn oracle(world: &World, acknowledged: &BTreeMap<i32, Acknowledged>) -> Result<()> {
    let java = world.kafka.java_consume(TOPIC)?;
    let acknowledged: BTreeMap<_, _> = acknowledged
        .iter()
        .map(|(partition, acknowledged)| (*partition, acknowledged.all))
        .collect();
    ensure!(
        java.partitions == acknowledged,
        "the brokers have {:?}, {acknowledged:?} were acknowledged",
        java.partitions
    );
    Ok(())
}

fn records(seed: Seed, partition: i32) -> ProduceSpec {
    let codec = seed.rng(2).choice(Codec::ALL).unwrap_or(Codec::None);
    ProduceSpec {
        topic: TOPIC.into(),
        records: 200,
        keys: vec![
            Key::Numbered {
                distinct: 1_000,
                size: 8,
            },
            Key::Null,
        ],
        values: vec![
            Value::RandomBetween(0, 2_000),
            Value::Text(300),
            Value::Null,
        ],
        partitioning: Partitioning::Fixed(partition),
        codec,
        ..ProduceSpec::default()
    }
}
