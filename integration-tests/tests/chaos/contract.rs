//! An exactly-once pipeline and a job, each through a kill, a join, a broker restart and an offset
//! retention of one minute.
//!
//! The tests run an exactly-once pipeline, and the same as an `until_end` job, under each group
//! protocol on one broker with `offsets.retention.minutes=1`. One of three members is killed in a
//! transaction, another joins, and the broker restarts. One partition stays quiet until another
//! group's younger offset has expired. The members then restart, and one is killed and replaced
//! shortly before the end. The outputs are checked by `check_outputs`, and all inputs must be
//! committed when the job's members have returned `Ok`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use consumer_app::{Consumer, TopicPartition};
use integration_tests::faults::Logs;
use integration_tests::kafka::{Cluster, Key, Partitioning, ProduceSpec, Value};
use integration_tests::pipeline::check_outputs;

use super::pipeline::{INPUT_PARTITIONS, Members, ORDERS, PROMPT_ABORTS, Pipeline};

const BROKER: [(&str, &str); 9] = [
    PROMPT_ABORTS,
    ("offsets.retention.minutes", "1"),
    ("offsets.retention.check.interval.ms", "1000"),
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "300"),
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
];
/// The broker looks for expired offsets several times within this time.
const EXPIRY_CHECKS: Duration = Duration::from_secs(3);
const LIMIT: Duration = Duration::from_secs(120);

/// The partition that has nothing to process for longer than the retention.
const QUIET: i32 = 0;
/// The inputs of each other partition. At [`SLOW`], they outlast the troubles.
const BACKLOG: u64 = 2_000;
const SLOW: &str = "pipeline.rate=10";
const FAST: &str = "pipeline.rate=200";
/// A group that commits once. The expiry of its offset proves that the retention has passed.
const CANARY: &str = "canary";

const SLOTS: [u8; 3] = [1, 2, 3];
const KILLED: u8 = 2;
const JOINING: u8 = 4;

#[derive(Clone, Copy)]
enum Life {
    Service,
    Job,
}

impl Life {
    const fn setting(self) -> &'static str {
        match self {
            Self::Service => "pipeline.until.end=false",
            Self::Job => "pipeline.until.end=true",
        }
    }
}

#[test]
fn a_pipeline_keeps_the_contract_under_the_classic_protocol() -> Result<()> {
    run(Life::Service, "classic")
}

#[test]
fn a_pipeline_keeps_the_contract_under_the_consumer_protocol() -> Result<()> {
    run(Life::Service, "consumer")
}

#[test]
fn a_job_keeps_the_contract_under_the_classic_protocol() -> Result<()> {
    run(Life::Job, "classic")
}

#[test]
fn a_job_keeps_the_contract_under_the_consumer_protocol() -> Result<()> {
    run(Life::Job, "consumer")
}

fn run(life: Life, protocol: &str) -> Result<()> {
    let logs = Logs::begin()?;
    let kafka = BROKER
        .into_iter()
        .fold(Cluster::builder(), |kafka, (key, value)| {
            kafka.property(key, value)
        });
    let kafka = kafka.start()?;
    let pipeline = Pipeline {
        kafka: &kafka,
        bootstrap_servers: kafka.bootstrap_servers(),
        replicas: 1,
        protocol,
        folder: logs.folder(),
    };
    let about = format!("logs in {}", logs.folder().display());
    let outcome = scenario(&pipeline, life);
    if outcome.is_ok() {
        logs.remove();
    } else {
        fs::copy(kafka.log(1)?, logs.folder().join("broker.log"))?;
    }
    outcome.context(about)
}

fn scenario(pipeline: &Pipeline, life: Life) -> Result<()> {
    let (kafka, begin) = (pipeline.kafka, Instant::now());
    let passed = |step: &str| println!("{:3} s: {step}", begin.elapsed().as_secs());
    pipeline.create_topics()?;
    let mut inputs = 0;
    for partition in 0..INPUT_PARTITIONS {
        inputs += produce(
            kafka,
            partition,
            if partition == QUIET { 20 } else { BACKLOG },
        )?;
    }
    let inputs = AtomicU64::new(inputs);
    let mut members = pipeline.members(&inputs);

    members.configure([life.setting(), SLOW]);
    SLOTS.into_iter().try_for_each(|slot| members.start(slot))?;
    members.await_commit(&SLOTS)?;
    wait_for(&mut members, "three owners", || {
        Ok(owners(kafka)?.len() == SLOTS.len())
    })?;
    let quiet_end = kafka.end_offsets(ORDERS)?.remove(&QUIET);
    let quiet_is_done = || Ok(committed(kafka, ORDERS)?.remove(&QUIET) == quiet_end);
    wait_for(&mut members, "the quiet partition's commit", quiet_is_done)?;
    passed("three members work");

    replace_member(kafka, &mut members)?;
    passed("a member was killed, and another has joined");

    restart_broker(kafka, &mut members)?;
    passed("the broker has restarted");

    outlast_retention(kafka, &mut members)?;
    ensure!(
        quiet_is_done()?,
        "the quiet partition has lost its offset while the members run"
    );
    passed("the retention has passed");

    // The broker expires the offsets of subscribed topics only once their group is empty.
    members.stop_all()?;
    wait_for(&mut members, "an empty group", || {
        Ok(kafka.describe_group(ORDERS)?.members.is_empty())
    })?;
    sleep(EXPIRY_CHECKS);
    ensure!(
        quiet_is_done()?,
        "the quiet partition has lost its offset during the restart of the members"
    );
    inputs.fetch_add(produce(kafka, QUIET, 20)?, Ordering::Relaxed);
    members.configure([life.setting(), FAST]);
    SLOTS.into_iter().try_for_each(|slot| members.start(slot))?;
    members.await_commit(&[KILLED])?;
    passed("the members have restarted");

    // The others reach their ends while the killed member's partitions have no live owner, or are
    // on their way to the new member.
    members.kill(KILLED)?;
    let ends = kafka.end_offsets(ORDERS)?;
    ensure!(
        committed(kafka, ORDERS)? != ends,
        "the work was finished before the second kill"
    );
    members.start(JOINING)?;
    if matches!(life, Life::Job) {
        members.await_success()?;
        let committed = committed(kafka, ORDERS)?;
        ensure!(
            committed == ends,
            "all members have returned Ok at {committed:?} of {ends:?}"
        );
    }
    members.finish()?;
    passed("all inputs are committed");
    check_outputs(kafka, ORDERS)
}

/// Appends inputs, and returns their number. The length of a key differs by partition, so that no
/// two partitions share a key.
fn produce(kafka: &Cluster, partition: i32, records: u64) -> Result<u64> {
    kafka.produce(ProduceSpec {
        keys: vec![Key::Numbered {
            distinct: 50,
            size: 2 + partition.unsigned_abs(),
        }],
        values: vec![Value::Empty],
        partitioning: Partitioning::Fixed(partition),
        ..ProduceSpec::new(ORDERS, records)
    })?;
    Ok(records)
}

/// Kills one of three members and starts another, which must receive partitions and commit.
fn replace_member(kafka: &Cluster, members: &mut Members) -> Result<()> {
    // The member's session can already expire while it is frozen.
    let before = owners(kafka)?;
    // `check_outputs` requires the aborted outputs that this kill leaves.
    members.freeze_in_transaction(KILLED)?;
    members.kill(KILLED)?;
    wait_for(members, "the killed member's removal", || {
        Ok(!before.is_subset(&owners(kafka)?))
    })?;
    members.start(JOINING)?;
    members.await_commit(&[JOINING])?;
    wait_for(members, "a new owner", || {
        let after = owners(kafka)?;
        Ok(after.len() == SLOTS.len() && after != before)
    })
}

fn restart_broker(kafka: &Cluster, members: &mut Members) -> Result<()> {
    let before = kafka.pids();
    kafka.restart(1)?;
    ensure!(kafka.pids() != before, "the broker's process is the same");
    for slot in [SLOTS[0], SLOTS[2], JOINING] {
        members.await_commit(&[slot])?;
    }
    Ok(())
}

/// Waits until an offset that is younger than the quiet partition's last record and last rebalance
/// has expired.
fn outlast_retention(kafka: &Cluster, members: &mut Members) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut canary = Consumer::builder()
            .bootstrap_servers(kafka.bootstrap_servers())
            .group_id(CANARY)
            .build()
            .await?;
        canary
            .commit_offsets([(TopicPartition::new(ORDERS, QUIET), 1)])
            .await?;
        canary.close(LIMIT).await
    })?;
    ensure!(
        !committed(kafka, CANARY)?.is_empty(),
        "the canary has no offset"
    );
    wait_for(members, "the expiry of the canary's offset", || {
        Ok(committed(kafka, CANARY)?.is_empty())
    })
}

/// The ids of the members that have partitions.
fn owners(kafka: &Cluster) -> Result<BTreeSet<String>> {
    let members = kafka.describe_group(ORDERS)?.members.into_iter();
    Ok(members
        .filter(|member| member.partitions > 0)
        .map(|member| member.id)
        .collect())
}

fn committed(kafka: &Cluster, group: &str) -> Result<BTreeMap<i32, i64>> {
    let offsets = kafka.committed(group)?.into_iter();
    Ok(offsets.map(|one| (one.partition, one.offset)).collect())
}

/// Waits for a condition, and fails if a member stops meanwhile.
fn wait_for(members: &mut Members, what: &str, is_met: impl Fn() -> Result<bool>) -> Result<()> {
    let begin = Instant::now();
    while !is_met()? {
        members.check()?;
        ensure!(begin.elapsed() < LIMIT, "timed out waiting for {what}");
        sleep(Duration::from_millis(500));
    }
    Ok(())
}
