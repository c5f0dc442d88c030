//! Retention has deleted a processor's unfinished records, and one partition's leader is suspended
//! while the next owner starts. Even with `latest`, that owner must handle every new record.

use std::convert::Infallible;
use std::sync::mpsc;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use consumer_app::Consumer;
use consumer_app::processor::{Delivery, Order, Processor};
use futures_util::FutureExt;
use integration_tests::faults::{Network, OFFSETS, World, offsets_partition_of};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::wait::until;

const TOPIC: &str = "taken-over";
const GROUP: &str = "takeover";
/// The leader of partition 0, and the group's coordinator.
const HEALTHY: i32 = 1;
/// The only replica of partition 1, so that no other broker can replace it.
const SUSPENDED: i32 = 2;
/// For how long the leader stays suspended after the takeover.
const SILENCE: Duration = Duration::from_secs(10);
/// What each partition receives for each owner.
const RECORDS: i64 = 100;
const LOG_START: i64 = 10;

#[test]
fn a_takeover_with_a_suspended_leader_skips_no_record_after_the_log_start() -> Result<()> {
    let world = World::start(World::brokers(), "PLAINTEXT", Network::LOCAL)?;
    let kafka = &world.kafka;
    let runtime = Runtime::new()?;
    kafka.create_topic_on(TOPIC, &[&[HEALTHY], &[SUSPENDED]], &[])?;
    append(kafka)?;
    finish_all_but_the_first_records(&world, &runtime)?;
    assert_eq!(committed(kafka)?, [0, 0]);
    append(kafka)?;
    for partition in 0..2 {
        kafka.delete_records(TOPIC, partition, LOG_START)?;
    }
    kafka.move_leader(OFFSETS, offsets_partition_of(GROUP), HEALTHY)?;

    kafka.freeze(SUSPENDED)?;
    let (stop, stopped) = oneshot::channel::<()>();
    let successor = processor(&world, "latest").shutdown_on(stopped.map(drop));
    let handle = successor.handle();
    let (sender, deliveries) = mpsc::channel();
    let running = runtime.spawn(successor.run(move |record: Delivery| {
        let sent = sender.send((record.partition(), record.offset()));
        async move { sent }
    }));
    until("the takeover", || handle.metrics().succeeded > 0)?;
    sleep(SILENCE);
    kafka.thaw(SUSPENDED)?;
    until("the commits at the log ends", || {
        committed(kafka).is_ok_and(|offsets| offsets == [2 * RECORDS; 2])
    })?;
    drop(stop);
    runtime.block_on(running)??;

    let mut handled = [Vec::new(), Vec::new()];
    for (partition, offset) in deliveries.try_iter() {
        handled[usize::try_from(partition)?].push(offset);
    }
    for (partition, mut offsets) in handled.into_iter().enumerate() {
        offsets.sort_unstable();
        let new_offsets = Vec::from_iter(RECORDS..2 * RECORDS);
        assert_eq!(offsets, new_offsets, "partition {partition}");
    }
    Ok(())
}

/// Runs the first owner, whose commits list the records after offset 0 as finished.
fn finish_all_but_the_first_records(world: &World, runtime: &Runtime) -> Result<()> {
    let (stop, stopped) = oneshot::channel::<()>();
    let owner = processor(world, "earliest")
        .drain_timeout(Duration::ZERO)
        .shutdown_on(stopped.map(drop));
    let handle = owner.handle();
    let running = runtime.spawn(owner.run(async |record: Delivery| {
        if record.offset() == 0 {
            std::future::pending::<()>().await;
        }
        Ok::<_, Infallible>(())
    }));
    let others = u64::try_from(2 * (RECORDS - 1))?;
    until("the other records", || handle.metrics().succeeded == others)?;
    drop(stop);
    runtime.block_on(running)??;
    Ok(())
}

fn processor(world: &World, reset: &str) -> Processor {
    Consumer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .group_id(GROUP)
        .set("auto.offset.reset", reset)
        .processor([TOPIC])
        .order(Order::Unordered)
}

fn append(kafka: &Cluster) -> Result<()> {
    for partition in 0..2 {
        kafka.produce(ProduceSpec {
            partitioning: Partitioning::Fixed(partition),
            ..ProduceSpec::new(TOPIC, RECORDS.try_into()?)
        })?;
    }
    Ok(())
}

fn committed(kafka: &Cluster) -> Result<Vec<i64>> {
    let commits = kafka.committed(GROUP)?;
    Ok(commits.iter().map(|commit| commit.offset).collect())
}
