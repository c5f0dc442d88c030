//! An exactly-once pipeline whose members are killed and frozen while brokers are killed and
//! responses are lost.
//!
//! The tests run three exactly-once members under each group protocol, for at least 200,000 inputs
//! and 30 kills. Members also join, leave and freeze beyond their timeouts, coordinators and
//! leaders are killed, and responses are lost. Java's `read_committed` consumer must then read each
//! output and dead letter once, and the outputs in key order and in the partition that Java's
//! producer chooses. No transaction may stay open, and some outputs must have been aborted.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use fastrand::Rng;
use integration_tests::faults::{Fault, Logs, NODES, Network, Target, World, offsets_partition_of};
use integration_tests::pipeline::OUTPUTS;

use super::pipeline::{FREEZE, Members, ORDERS, Pipeline};
use super::setup::{self, Seed};

const INPUTS: u64 = 200_000;
const KILLS: u32 = 30;
/// The slots of the three lasting members.
const SLOTS: [u8; 3] = [1, 2, 3];
/// The slot of a fourth member that joins and leaves.
const GUEST: u8 = 4;

#[test]
fn pipeline_is_exactly_once_under_the_classic_protocol() -> Result<()> {
    run("classic")
}

#[test]
fn pipeline_is_exactly_once_under_the_consumer_protocol() -> Result<()> {
    run("consumer")
}

fn run(protocol: &str) -> Result<()> {
    let (seed, logs) = (Seed::from_environment()?, Logs::begin()?);
    let about = format!(
        "CHAOS_SEED={}; logs in {}",
        seed.seed,
        logs.folder().display()
    );
    println!("{about}");
    let world = setup::start(Network::LOCAL)?;
    let pipeline = Pipeline {
        kafka: &world.kafka,
        bootstrap_servers: &world.bootstrap_servers(),
        replicas: 3,
        protocol,
        folder: logs.folder(),
    };
    let outcome = pipeline.run(|members| {
        SLOTS.into_iter().try_for_each(|slot| members.start(slot))?;
        members.await_commit(&SLOTS)?;
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let brokers = scope.spawn(|| disturb_brokers(&world, seed.rng(0), &is_over));
            let outcome = disturb_members(&world, seed.rng(1), members);
            is_over.store(true, Ordering::Relaxed);
            let brokers = brokers.join();
            outcome.and(brokers.map_err(|_| anyhow!("the thread of the faults panicked"))?)
        })
    });
    logs.end(&world.kafka, outcome).context(about)
}

/// Each fault hits a member that has just committed, so none is spent on a group that is still
/// recovering.
fn disturb_members(world: &World, mut random: Rng, members: &mut Members) -> Result<()> {
    let mut kills = 0;
    while kills < KILLS || members.inputs() < INPUTS {
        sleep(Duration::from_millis(random.u64(500..2_000)));
        let slot = random
            .choice(members.await_commit(&SLOTS)?)
            .context("no slot")?;
        kills += 1;
        world.log(&format!(
            "kill {kills}: slot {slot}, after {} inputs",
            members.inputs()
        ));
        members.start(slot)?;
        match kills % 10 {
            2 => members.start(GUEST)?,
            5 => {
                let slot = random
                    .choice(members.await_commit(&SLOTS)?)
                    .context("no slot")?;
                members.freeze_in_transaction(slot)?;
                world.log(&format!("slot {slot} is frozen"));
                sleep(FREEZE);
                members.thaw(slot)?;
            }
            8 => members.stop(GUEST)?,
            _ => {}
        }
    }
    Ok(())
}

/// Kills the group coordinator, a transaction coordinator and the leaders of an output and an input
/// partition, each at least once.
fn disturb_brokers(world: &World, mut random: Rng, is_over: &AtomicBool) -> Result<()> {
    // This partition holds the transactional id of the first static member. The transaction log is
    // hashed like the offsets topic.
    let transactions = offsets_partition_of(&format!("{ORDERS}-{}", SLOTS[0]));
    let targets = [
        Target::CoordinatorOf(ORDERS),
        Target::LeaderOf("__transaction_state", transactions),
        Target::LeaderOf(OUTPUTS[0], 0),
        Target::LeaderOf(ORDERS, 0),
    ];
    for (round, &target) in targets.iter().cycle().enumerate() {
        for node in (1..=NODES).chain(1..=NODES) {
            sleep(Duration::from_millis(random.u64(2_000..5_000)));
            let length = Duration::from_millis(random.u64(200..1_000));
            world.inject(Fault::LoseResponses, Target::Node(node), length)?;
        }
        if round >= targets.len() && is_over.load(Ordering::Relaxed) {
            break;
        }
        world.inject(Fault::Kill, target, Duration::from_secs(4))?;
    }
    Ok(())
}
