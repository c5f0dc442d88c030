//! A connection closes after the broker has appended a processor's first large batch. The retry
//! must write no output twice.

use std::collections::BTreeSet;
use std::convert::Infallible;

use anyhow::Result;
use consumer_app::Consumer;
use consumer_app::processor::{Delivery, Output};
use futures_util::FutureExt;
use integration_tests::Writes;
use integration_tests::faults::{Network, World};
use integration_tests::kafka::ProduceSpec;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::wait::until;

const GROUP: &str = "copier";
const RECORDS: usize = 5_000;

#[test]
fn a_closed_connection_makes_a_transform_write_no_output_twice() -> Result<()> {
    let world = World::start(World::brokers(), "PLAINTEXT", Network::LOCAL)?;
    let kafka = &world.kafka;
    let runtime = Runtime::new()?;
    world.create_topic("inputs", 1)?;
    world.create_topic("outputs", 1)?;
    kafka.produce(ProduceSpec::new("inputs", 1))?;
    world.lines().for_each(|line| line.set_writes(Writes::Held));

    let (stop, stopped) = oneshot::channel::<()>();
    let processor = Consumer::builder()
        .bootstrap_servers(&world.bootstrap_servers())
        .group_id(GROUP)
        .set("auto.offset.reset", "earliest")
        .processor(["inputs"])
        .shutdown_on(stopped.map(drop));
    // The outputs of one call are admitted together, so they fill the first batch.
    let running = runtime.spawn(processor.run_transform(async |_: Delivery| {
        let output = |number: usize| Output::to("outputs").key(number.to_string());
        let outputs = (0..RECORDS).map(|number| output(number).value(vec![b'x'; 1_000]));
        Ok::<_, Infallible>(Vec::from_iter(outputs))
    }));
    until("the first write", || {
        world.lines().any(|line| line.disturbed_writes() > 0)
    })?;
    for line in world.lines() {
        line.set_writes(Writes::Forwarded);
        line.hold_responses();
        line.release_writes();
    }
    let appended = || kafka.java_texts("outputs").map_or(0, |log| log.len());
    until("its append", || appended() > 0)?;
    // No broker is assumed to reject a request of 100 kB or less.
    assert!(appended() > 100);
    for line in world.lines() {
        line.reset();
        line.mend();
    }
    until("the commit", || {
        let commits = kafka.committed(GROUP).unwrap_or_default();
        commits.iter().any(|commit| commit.offset == 1)
    })?;
    drop(stop);
    runtime.block_on(running)??;

    let log = kafka.java_texts("outputs")?;
    let keys = BTreeSet::from_iter(log.iter().map(|record| &record.key));
    assert_eq!((log.len(), keys.len()), (RECORDS, RECORDS));
    Ok(())
}
