//! A running group changes its protocol or its assignor while records are produced. No record may
//! be lost, and our members may repeat none among themselves.

use anyhow::{Result, ensure};
use integration_tests::Client;
use integration_tests::kafka::GroupDescription;

use super::group::{Group, Outcome};
use super::shared::{COOPERATIVE, KAFKA, RANGE, Settings, classic, consumer};

/// The clients alternate, so that each is at some time the first and the last member of its
/// protocol.
const MIXED: [Client; 4] = [Client::Ours, Client::Java, Client::Ours, Client::Java];

/// Replaces every member with one that has the new settings. Each new member joins before the old
/// one leaves.
fn replace(group: &mut Group, settings: &Settings<'_>) -> Result<()> {
    for client in MIXED {
        group.join(client, settings)?;
        group.await_settled("joined", |_| true)?;
        group.leave(0)?;
        group.await_left()?;
        group.await_settled("without the former", |_| true)?;
    }
    Ok(())
}

fn join_all(group: &mut Group, settings: &Settings<'_>) -> Result<()> {
    for client in MIXED {
        group.join(client, settings)?;
    }
    group.await_settled("joined", |_| true)?;
    Ok(())
}

fn conclude(name: &str, group: Group) -> Result<Outcome> {
    let outcome = group.end()?;
    println!(
        "{name}: {} records, {} twice",
        outcome.produced, outcome.twice
    );
    Ok(outcome)
}

/// Follows KIP-848, "Online migration": the first member of the new protocol converts the group,
/// and the last one converts it back when it leaves.
fn to_the_consumer_protocol_and_back(name: &str, strategy: &str) -> Result<Outcome> {
    let mut group = Group::start(&KAFKA, name, 12)?;
    join_all(&mut group, &classic(strategy))?;
    let is = |protocol: &'static str| move |group: &GroupDescription| group.protocol == protocol;
    group.await_settled("classic", is("Classic"))?;

    replace(&mut group, &consumer())?;
    let now = group.await_settled("of the consumer protocol", is("Consumer"))?;
    ensure!(
        now.members
            .iter()
            .all(|member| member.upgraded == Some(true)),
        "{now:#?}"
    );

    replace(&mut group, &classic(strategy))?;
    group.await_settled("classic again", is("Classic"))?;
    conclude(name, group)
}

#[test]
fn a_range_group_migrates_to_the_consumer_protocol_and_back() -> Result<()> {
    to_the_consumer_protocol_and_back("migrate-range", RANGE)?.ensure_each_once()
}

/// Java's consumer commits when it begins to rejoin, and a cooperative one keeps reading meanwhile.
/// If the rebalance revokes a partition, the records read since that commit are redelivered.
#[test]
fn a_cooperative_sticky_group_migrates_to_the_consumer_protocol_and_back() -> Result<()> {
    let name = "migrate-cooperative";
    to_the_consumer_protocol_and_back(name, COOPERATIVE)?.ensure_each_once_to_ours()
}

/// KIP-429, "Compatibility and upgrade path": one rolling restart adds the cooperative assignor, a
/// second one removes the eager one.
#[test]
fn a_range_group_becomes_cooperative_in_two_rolling_restarts() -> Result<()> {
    let name = "rolling";
    let mut group = Group::start(&KAFKA, name, 12)?;
    join_all(&mut group, &classic(RANGE))?;
    let by = |assignor: &'static str| move |group: &GroupDescription| group.assignor == assignor;
    group.await_settled("by range", by("range"))?;

    let both = format!("{RANGE},{COOPERATIVE}");
    restart(&mut group, &classic(&both))?;
    group.await_settled("by range still", by("range"))?;

    restart(&mut group, &classic(COOPERATIVE))?;
    group.await_settled("cooperative", by("cooperative-sticky"))?;
    conclude(name, group)?.ensure_each_once_to_ours()
}

/// Performs a rolling restart: each member leaves, and then rejoins with the new settings.
fn restart(group: &mut Group, settings: &Settings<'_>) -> Result<()> {
    for client in MIXED {
        group.leave(0)?;
        group.await_left()?;
        group.join(client, settings)?;
        group.await_settled("joined", |_| true)?;
    }
    Ok(())
}
