//! Members join and leave gracefully, several at a time, while records are produced. No record may
//! be lost or duplicated.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use fastrand::Rng;
use integration_tests::Client;

use super::group::{Group, Outcome};
use super::shared::{COOPERATIVE, KAFKA, RANGE, Settings, classic, consumer, length, rng};

/// The first two members leave together, so a Java member and one of ours leave at the same time.
const MIXED: [Client; 6] = [
    Client::Java,
    Client::Ours,
    Client::Ours,
    Client::Java,
    Client::Ours,
    Client::Ours,
];
const USUAL: Duration = Duration::from_secs(15);
/// The longest interval between two changes.
const REST_MS: u64 = 2_000;

#[test]
fn graceful_churn_loses_and_duplicates_nothing_with_range() -> Result<()> {
    churn("churn-range", MIXED, &classic(RANGE))?.ensure_each_once()
}

#[test]
fn graceful_churn_loses_and_duplicates_nothing_with_cooperative_sticky() -> Result<()> {
    let name = "churn-cooperative";
    churn(name, [Client::Ours; 6], &classic(COOPERATIVE))?.ensure_each_once()
}

/// Java's consumer keeps reading while it rejoins, and commits nothing if it is closed then. Its
/// log says "Failing OffsetCommit request since the consumer is not part of an active group". Its
/// last records are therefore redelivered.
#[test]
fn graceful_churn_beside_java_loses_nothing_with_cooperative_sticky() -> Result<()> {
    let name = "churn-cooperative-mixed";
    churn(name, MIXED, &classic(COOPERATIVE))?.ensure_each_once_to_ours()
}

/// Java's consumer also repeats records in a group without our members.
#[test]
#[ignore = "shows, for comparison, that Java's members repeat records by themselves"]
fn graceful_churn_of_only_java_members_loses_nothing_with_cooperative_sticky() -> Result<()> {
    let name = "churn-cooperative-java";
    churn(name, [Client::Java; 6], &classic(COOPERATIVE))?.ensure_each_once_to_ours()
}

#[test]
fn graceful_churn_loses_and_duplicates_nothing_with_the_consumer_protocol() -> Result<()> {
    churn("churn-consumer", MIXED, &consumer())?.ensure_each_once()
}

#[test]
fn graceful_churn_of_partition_streams_loses_and_duplicates_nothing() -> Result<()> {
    for (name, mut settings) in [
        ("streams-range", classic(RANGE)),
        ("streams-consumer", consumer()),
    ] {
        settings.push(("partition.streams", "true"));
        churn(name, [Client::Ours; 6], &settings)?.ensure_each_once()?;
    }
    Ok(())
}

fn churn(name: &str, clients: [Client; 6], settings: &Settings<'_>) -> Result<Outcome> {
    let mut rng = rng(name)?;
    let length = length(USUAL)?;
    let mut group = Group::start(&KAFKA, name, 12)?;
    let mut by_listener = settings.clone();
    by_listener.push(("enable.auto.commit", "false"));
    let join = |group: &mut Group, client, rng: &mut Rng| {
        // Some of our members commit in their listener, and the others commit automatically.
        let is_by_listener = client == Client::Ours && rng.bool();
        group.join(
            client,
            if is_by_listener {
                &by_listener
            } else {
                settings
            },
        )
    };
    for client in clients {
        join(&mut group, client, &mut rng)?;
    }
    group.await_settled("joined", |_| true)?;
    let begin = Instant::now();
    let mut changes = 0;
    while begin.elapsed() < length {
        let [first, second] = [&group.members[0], &group.members[1]].map(|member| member.client());
        group.leave(0)?;
        group.leave(0)?;
        join(&mut group, first, &mut rng)?;
        thread::sleep(Duration::from_millis(rng.u64(..REST_MS)));
        join(&mut group, second, &mut rng)?;
        thread::sleep(Duration::from_millis(rng.u64(..REST_MS)));
        group.await_left()?;
        changes += 4;
    }
    let outcome = group.end()?;
    println!(
        "{name}: {changes} changes, {} records, {} twice",
        outcome.produced, outcome.twice
    );
    Ok(outcome)
}
