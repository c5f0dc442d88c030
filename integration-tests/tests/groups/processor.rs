//! Processors that are killed, stopped and replaced.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use integration_tests::Client;
use integration_tests::kafka::Cluster;
use integration_tests::{Call, KeyOrder};

use super::crashes::{self, classic_with_short_sessions};
use super::group::{Group, Outcome};
use super::shared::{COOPERATIVE, KAFKA, RANGE, Settings, classic, consumer, rng};

const MEMBERS: usize = 3;
const REPLACEMENTS: usize = 30;

#[test]
fn kills_lose_and_reorder_nothing_with_the_classic_protocol() -> Result<()> {
    killed(
        "processor-kill-classic",
        classic_with_short_sessions(COOPERATIVE),
    )
}

#[test]
fn kills_lose_and_reorder_nothing_with_the_consumer_protocol() -> Result<()> {
    killed("processor-kill-consumer", consumer())
}

#[test]
fn graceful_changes_repeat_nothing_with_eager_rebalances() -> Result<()> {
    graceful("processor-range", classic(RANGE))
}

#[test]
fn graceful_changes_repeat_nothing_with_cooperative_rebalances() -> Result<()> {
    graceful("processor-cooperative", classic(COOPERATIVE))
}

#[test]
fn graceful_changes_repeat_nothing_with_the_consumer_protocol() -> Result<()> {
    graceful("processor-consumer", consumer())
}

#[test]
fn a_sink_loses_and_reorders_nothing_with_the_classic_protocol() -> Result<()> {
    sink("sink-classic", classic_with_short_sessions(COOPERATIVE))
}

#[test]
fn a_sink_loses_and_reorders_nothing_with_the_consumer_protocol() -> Result<()> {
    sink("sink-consumer", consumer())
}

/// Each replacement also revokes partitions from the sinks that remain.
fn sink(name: &str, mut settings: Settings) -> Result<()> {
    settings.push(("processor.sink", "true"));
    killed(name, settings)
}

fn killed(name: &str, settings: Settings) -> Result<()> {
    let outcome = replace_members(&crashes::KAFKA, name, settings, Group::kill)?;
    ensure!(outcome.twice > 0, "no kill interrupted uncommitted work");
    outcome.ensure_none_failed()
}

fn graceful(name: &str, settings: Settings) -> Result<()> {
    replace_members(&KAFKA, name, settings, Group::leave)?.ensure_each_once()
}

fn replace_members(
    kafka: &'static Cluster,
    name: &str,
    settings: Settings,
    remove: fn(&mut Group, usize) -> Result<()>,
) -> Result<Outcome> {
    let mut random = rng(name)?;
    let mut group = Group::start(kafka, name, 6)?;
    let events = group.folder().join("events");
    let mut settings = settings;
    settings.push(("processor.events", events.to_str().context("path")?));
    for _ in 0..MEMBERS {
        group.join(Client::Ours, &settings)?;
    }
    for replacement in 0..REPLACEMENTS {
        // Every other change may fall into the rebalance of the previous one.
        if replacement % 2 == 0 {
            group.await_settled("stable", |_| true)?;
        }
        thread::sleep(Duration::from_millis(random.u64(..800)));
        remove(&mut group, random.usize(..MEMBERS))?;
        group.join(Client::Ours, &settings)?;
    }
    group.await_settled("stable", |_| true)?;
    let outcome = group.end()?;
    ensure!(
        check_key_order(&events)? == outcome.produced,
        "events are missing"
    );
    println!(
        "{name}: {} records, none lost or out of order, {} repeated",
        outcome.produced, outcome.twice
    );
    Ok(outcome)
}

/// Returns the number of distinct finished records.
fn check_key_order(events: &Path) -> Result<usize> {
    let (mut order, mut finished) = (KeyOrder::default(), BTreeSet::new());
    for line in std::fs::read_to_string(events)?.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["assigned", member, partition] => order.assigned(member.parse()?, partition.parse()?),
            [event, member, partition, offset, key] => {
                let call = Call {
                    member: member.parse()?,
                    partition: partition.parse()?,
                    offset: offset.parse()?,
                    key: key.parse()?,
                };
                match event {
                    "started" => order.started(call)?,
                    "finished" => {
                        order.finished(call)?;
                        finished.insert((call.partition, call.offset));
                    }
                    _ => order.aborted(call),
                }
            }
            _ => bail!("invalid event: {line}"),
        }
    }
    Ok(finished.len())
}

#[tokio::test]
async fn java_reads_dead_letters_unchanged() -> Result<()> {
    super::dead_letters::check(&KAFKA).await
}
