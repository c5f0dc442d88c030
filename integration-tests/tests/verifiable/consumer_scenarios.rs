//! The nine scenarios of `consumer_test.py`, under their original names. Each runs on two brokers,
//! and the [ledger](crate::consumer_ledger) checks every event.
//!
//! The scenarios have three members and run under both group protocols, except the one for eager
//! assignors.
//!
//! | scenario | variants | must also hold | broken client |
//! |---|---|---|---|
//! | `broker_rolling_bounce` | | no rebalance, no duplicate | rejoins after a failover |
//! | `consumer_bounce` | rolling or all; all killed | no loss; no duplicate unless killed | does not commit; skips records |
//! | `static_consumer_bounce_with_eager_assignment` | static or dynamic; rolling or all | only dynamic members cause revocations | drops its instance id |
//! | `static_consumer_persisted_after_rejoin` | rolling or all | restarted members survive broker restarts | stops after a failover |
//! | `fencing_static_consumer` | one or two duplicates; early or late | one member per instance id survives | drops its instance id |
//! | `consumer_failure` | manual or automatic commits; stopped or killed | as `consumer_bounce`; the last commit is the position | commits ahead; does not commit |
//! | `broker_failure` | as `consumer_failure` | no rebalance, no duplicate; the last commit is the position | rejoins or replays after a failover |
//! | `group_consumption` | | no duplicate while members join and leave; the last commit is the position | skips records; does not commit |
//! | `valid_assignment` | four client assignors, two of the broker | each partition has one owner | keeps revoked partitions |

use anyhow::{Context, Result, ensure};

use crate::consumer_ledger::Protocol;
use crate::consumers::{Commits, Consumers, MEMBERS, Membership, Setup, describe};
use crate::members::State;
use crate::run::{Bounce, Run, Shutdown, bounces, wait};

/// Restarts of the brokers cause no rebalance and no duplicate.
pub(crate) fn broker_rolling_bounce(run: &Run, protocol: Protocol) -> Result<()> {
    run.create_topic(1)?;
    let producer = run.start_producer_with_backlog()?;
    let mut group = Setup::new(protocol).group(run)?;
    group.start_stable(run)?;
    let assignments = group.ledger.assignments();
    for _ in 0..bounces()? {
        group.bounce_brokers(run, &producer)?;
    }
    group.ensure_no_rebalance(assignments)?;
    group.stop_all()?;
    group.ensure_delivery(Shutdown::Clean)
}

/// Restarts of the members lose no record, and clean ones repeat none.
pub(crate) fn consumer_bounce(
    run: &Run,
    (protocol, bounce, shutdown): (Protocol, Bounce, Shutdown),
) -> Result<()> {
    run.create_topic(1)?;
    let _producer = run.start_producer_with_backlog()?;
    let setup = Setup {
        expires_quickly: shutdown == Shutdown::Hard,
        ..Setup::new(protocol)
    };
    let mut group = setup.group(run)?;
    group.start_all()?;
    group.await_joined(MEMBERS)?;
    for _ in 0..bounces()? {
        group.bounce(0, bounce, shutdown)?;
    }
    group.stop_all()?;
    group.ensure_delivery(shutdown)
}

/// Under an eager assignor, restarts of the other members revoke the first member's partition only
/// if they are dynamic.
pub(crate) fn static_consumer_bounce_with_eager_assignment(
    run: &Run,
    (membership, bounce): (Membership, Bounce),
) -> Result<()> {
    run.create_topic(1)?;
    let _producer = run.start_producer_with_backlog()?;
    let setup = Setup {
        membership,
        ..Setup::new(Protocol::Classic)
    };
    let mut group = setup.group(run)?;
    group.start_stable(run)?;
    // A member without partitions has no revocations.
    ensure!(
        group.ledger.owner(0) == Some(0),
        "the first member is not the owner"
    );
    let before = group.ledger.members[0].revocations;
    for _ in 0..bounces()? {
        group.bounce(1, bounce, Shutdown::Clean)?;
    }
    let revocations = group.ledger.members[0].revocations - before;
    match membership {
        Membership::Static => ensure!(
            revocations == 0,
            "restarts of static members caused {revocations} revocations"
        ),
        Membership::Dynamic => ensure!(
            revocations > 0,
            "restarts of dynamic members caused no revocation"
        ),
    }
    group.stop_all()?;
    group.ensure_delivery(Shutdown::Clean)
}

/// Static members that have restarted, and so have new member ids, survive a move of the
/// coordinator.
pub(crate) fn static_consumer_persisted_after_rejoin(
    run: &Run,
    (protocol, bounce): (Protocol, Bounce),
) -> Result<()> {
    run.create_topic(1)?;
    let producer = run.start_producer_with_backlog()?;
    let setup = Setup {
        membership: Membership::Static,
        ..Setup::new(protocol)
    };
    let mut group = setup.group(run)?;
    group.start_all()?;
    group.await_joined(MEMBERS)?;
    group.bounce(0, bounce, Shutdown::Clean)?;
    group.bounce_brokers(run, &producer)?;
    group.stop_all()
}

/// When the members with duplicate instance ids start.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stage {
    /// Once the group is stable.
    Stable,
    /// Together with the others.
    All,
}

/// Of two members with the same instance id, one survives: the newer under the classic protocol,
/// and else the older.
pub(crate) fn fencing_static_consumer(
    run: &Run,
    (protocol, stage, conflicts): (Protocol, Stage, usize),
) -> Result<()> {
    run.create_topic(1)?;
    let _producer = run.start_producer_with_backlog()?;
    let setup = Setup {
        membership: Membership::Static,
        // One variant waits until the coordinator has removed the first members.
        expires_quickly: matches!((stage, protocol), (Stage::Stable, Protocol::Consumer)),
        ..Setup::new(protocol)
    };
    let mut group = setup.group(run)?;
    let mut rivals = setup.members(run, "rival", conflicts)?;
    match stage {
        Stage::Stable => group.start_stable(run)?,
        Stage::All => group.start_all()?,
    }
    let assignments = group.ledger.assignments();
    (group.may_shut_down, rivals.may_shut_down) = (true, true);
    rivals.start_all()?;
    await_fencing(run, &mut group, &mut rivals, conflicts)?;
    match (stage, protocol) {
        (Stage::All, _) => {}
        (Stage::Stable, Protocol::Classic) => ensure!(
            rivals.ledger.joined() == conflicts,
            "a newer member was fenced"
        ),
        (Stage::Stable, Protocol::Consumer) => {
            group.await_records(1)?;
            group.ensure_no_rebalance(assignments)?;
            ensure!(
                group.ledger.joined() == MEMBERS,
                "an older member was fenced"
            );
            ensure!(
                rivals.ledger.assignments() == 0,
                "a newer member has joined"
            );
            group.stop_all()?;
            wait("an empty group", || {
                Ok(describe(run)?.is_some_and(|group| group.state == "Empty"))
            })?;
            rivals.may_shut_down = false;
            rivals.start_all()?;
            rivals.await_joined(conflicts)?;
        }
    }
    Ok(())
}

/// Waits until one member per instance id has joined, and the others have shut down.
fn await_fencing(
    run: &Run,
    group: &mut Consumers,
    rivals: &mut Consumers,
    conflicts: usize,
) -> Result<()> {
    wait("the fenced members to shut down", || {
        let members = describe(run)?.map_or(0, |group| group.members.len());
        ensure!(
            members <= MEMBERS,
            "the group has {members} members for {MEMBERS} instance ids"
        );
        group.refresh()?;
        rivals.refresh()?;
        let joined = group.ledger.joined() + rivals.ledger.joined();
        let dead = group.count(State::Dead) + rivals.count(State::Dead);
        Ok(joined == MEMBERS && dead == conflicts)
    })
}

/// When the partition's owner ends, another member continues at the right offset.
pub(crate) fn consumer_failure(
    run: &Run,
    (protocol, commits, shutdown): (Protocol, Commits, Shutdown),
) -> Result<()> {
    run.create_topic(1)?;
    let setup = Setup {
        commits,
        expires_quickly: shutdown == Shutdown::Hard,
        ..Setup::new(protocol)
    };
    let mut group = setup.group(run)?;
    group.start_stable(run)?;
    let owner = group
        .ledger
        .owner(0)
        .context("the partition has no owner")?;
    let _producer = run.start_producer_with_backlog()?;
    group.await_records(1)?;
    group.stop(owner, shutdown)?;
    group.wait("a new owner", |group| {
        Ok(group.ledger.joined() == MEMBERS - 1 && group.ledger.owner(0).is_some())
    })?;
    group.await_records(1000)?;
    group.stop_all()?;
    group.ensure_delivery(shutdown)?;
    group.ensure_committed(commits)
}

/// The loss of the broker that is both leader and coordinator causes no rebalance and no duplicate.
pub(crate) fn broker_failure(
    run: &Run,
    (protocol, commits, shutdown): (Protocol, Commits, Shutdown),
) -> Result<()> {
    run.create_topic(1)?;
    let producer = run.start_producer();
    let setup = Setup {
        commits,
        ..Setup::new(protocol)
    };
    let mut group = setup.group(run)?;
    group.start_stable(run)?;
    group.await_records(1)?;
    let assignments = group.ledger.assignments();
    run.stop_coordinator(shutdown)?;
    group.await_new_records(&producer, 1000)?;
    group.ensure_no_rebalance(assignments)?;
    group.stop_all()?;
    group.ensure_delivery(Shutdown::Clean)?;
    group.ensure_committed(commits)
}

/// The group consumes each record once while its members start one by one, and then stop one by
/// one.
pub(crate) fn group_consumption(run: &Run, protocol: Protocol) -> Result<()> {
    run.create_topic(1)?;
    let _producer = run.start_producer();
    let mut group = Setup::new(protocol).group(run)?;
    for index in 0..MEMBERS {
        group.start(index)?;
        group.await_joined(index + 1)?;
        group.await_records(1)?;
    }
    for index in 0..MEMBERS - 1 {
        group.stop(index, Shutdown::Clean)?;
        group.await_joined(MEMBERS - index - 1)?;
        group.await_records(1)?;
    }
    group.stop_all()?;
    group.ensure_delivery(Shutdown::Clean)?;
    group.ensure_committed(Commits::Manual)
}

/// After each member has joined, each of six partitions has exactly one owner.
pub(crate) fn valid_assignment(
    run: &Run,
    (protocol, assignor): (Protocol, &'static str),
) -> Result<()> {
    const PARTITIONS: i32 = 6;
    run.kafka().create_topic(&run.name, PARTITIONS, 1, &[])?;
    let setup = Setup {
        assignor,
        ..Setup::new(protocol)
    };
    let mut group = setup.group(run)?;
    (0..MEMBERS).try_for_each(|index| group.grow(run, index, PARTITIONS))
}
