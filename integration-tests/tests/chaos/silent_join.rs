//! The coordinator's host disappears silently while a member waits for its JoinGroup response.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use consumer_app::{Consumer, OffsetReset};
use integration_tests::faults::{Namespace, Network, OFFSETS, World, offsets_partition_of};
use integration_tests::kafka::Error;

use super::setup::{self, PARTITIONS, TOPIC};

const GROUP: &str = "silent-join";
/// The rebalance timeout: the coordinator may hold a JoinGroup request this long while it waits for
/// other members.
const MAX_POLL_INTERVAL_MS: &str = "150000";
/// Half of the rebalance timeout, so the member must detect the dead coordinator before the request
/// times out.
const LIMIT: Duration = Duration::from_secs(75);
/// Node 1 is the controller, so the test kills node 2.
const COORDINATOR: i32 = 2;

#[test]
#[ignore = "creates a network namespace, which needs root; see the README"]
fn a_pending_join_recovers_when_the_coordinator_host_disappears() -> Result<()> {
    let world = Arc::new(setup::start(Network::Namespace(Namespace::make()?))?);
    let (waits, is_waiting) = mpsc::channel();
    let in_namespace = Arc::clone(&world);
    let members = thread::spawn(move || {
        in_namespace.network.enter()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(join(&in_namespace, &waits))
    });
    // The channel closes without a message if the members have failed.
    if is_waiting.recv().is_ok() {
        // The link goes down at the broker's end, which the members cannot detect.
        world.network.set_plugged(COORDINATOR, false)?;
        world.kafka.kill(COORDINATOR)?;
    }
    let joined = members.join();
    joined.map_err(|_| anyhow!("the members' thread panicked"))?
}

async fn join(world: &World, waits: &mpsc::Sender<()>) -> Result<()> {
    let mut first = member(world).await?;
    let begin = Instant::now();
    while first.assignment().len() < PARTITIONS as usize {
        ensure!(begin.elapsed() < LIMIT, "{:?}", first.assignment());
        first.poll(Duration::from_millis(100)).await?;
    }
    let partition = offsets_partition_of(GROUP);
    world.kafka.move_leader(OFFSETS, partition, COORDINATOR)?;
    first.commit().await?;

    // The first member does not poll, so the second member's JoinGroup waits for it.
    let mut second = member(world).await?;
    let begin = Instant::now();
    while !is_preparing(world)? {
        ensure!(begin.elapsed() < LIMIT, "the second does not join");
        second.poll(Duration::from_millis(100)).await?;
    }
    waits.send(())?;

    let killed = Instant::now();
    while second.assignment().is_empty() {
        ensure!(killed.elapsed() < LIMIT, "the second still waits");
        let poll_timeout = Duration::from_millis(50);
        for polled in [
            first.poll(poll_timeout).await,
            second.poll(poll_timeout).await,
        ] {
            if let Err(error) = polled {
                ensure!(error.is_retriable(), "{error}");
            }
        }
    }
    println!(
        "the second has joined {:?} after the coordinator was killed",
        killed.elapsed()
    );
    for member in [&mut first, &mut second] {
        member.close(Duration::from_secs(5)).await?;
    }
    Ok(())
}

async fn member(world: &World) -> Result<Consumer> {
    let consumer = Consumer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .group_id(GROUP)
        .auto_offset_reset(OffsetReset::Earliest)
        .set("group.protocol", "classic")
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "500")
        .set("request.timeout.ms", "3000")
        .set("max.poll.interval.ms", MAX_POLL_INTERVAL_MS);
    let consumer = consumer.build().await.context("a member")?;
    consumer.subscribe([TOPIC]).await?;
    Ok(consumer)
}

fn is_preparing(world: &World) -> Result<bool> {
    match world.kafka.describe_group(GROUP) {
        Ok(group) => Ok(group.state == "PreparingRebalance"),
        // The request can fail because the coordinator has just moved.
        Err(Error::Command { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
