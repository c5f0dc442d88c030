//! Makes members join, leave, crash and lose their connections at random times.

use std::time::Duration;

use test_broker::{Builder, Clock, TestBroker};
use tokio::time::{Instant, sleep, timeout};

use super::member::{State, host_of};
use super::{CHURN, GROUP, Group, LIMIT, NODES, PARTITIONS, SESSION_TIMEOUT, TOPIC};
use crate::checker::Checker;
use crate::world::{Net, TICK};

/// Starts the broker, without topics.
pub(super) fn start_broker(
    builder: Builder,
    seed: u64,
    net: &Net,
) -> Result<TestBroker, test_broker::Error> {
    let broker = builder
        .nodes(NODES)
        .auto_create_topics(false)
        .seed(seed)
        .clock(Clock::starting_at(0))
        .group_consumer_session_timeout(SESSION_TIMEOUT)
        .group_consumer_heartbeat_interval(Duration::from_secs(1))
        .start_in_memory()?;
    for node in 1..=NODES {
        net.endpoints.open(&broker, node)?;
    }
    Ok(broker)
}

/// Directs a run with poll loops. Ends when every record is processed or the time limit expires.
pub(super) async fn direct(group: Group, net: Net) -> turmoil::Result {
    let broker = start_broker(TestBroker::builder(), group.setup.seed, &net)?;
    broker.create_topic(TOPIC, PARTITIONS)?;
    tokio::task::spawn_local(watch_commits(group.clone(), broker.clone()));
    let producer = tokio::task::spawn_local(produce(group.clone(), broker.clone()));
    let mut random = fastrand::Rng::with_seed(group.setup.seed ^ 0xc4);
    start_members(&group, &net, random.usize(2..=4)).await;
    churn(&group, &net, &mut random, Instant::now() + CHURN).await;
    producer.await?;
    let is_in_time = within_limit(|| group.checker().is_complete()).await;
    let mut checker = group.checker();
    if !is_in_time {
        let missing = checker.missing();
        checker.journal.violation(format_args!(
            "not read within {LIMIT:?} after the last fault: {missing}; {:?}",
            broker.group(GROUP)
        ));
    }
    checker.conclude();
    checker.journal.requests(&broker);
    Ok(())
}

/// Produces small batches to random partitions.
async fn produce(group: Group, broker: TestBroker) {
    let mut random = fastrand::Rng::with_seed(group.setup.seed ^ 0x70);
    let end = Instant::now() + CHURN;
    while Instant::now() < end {
        let (partition, count) = (random.i32(0..PARTITIONS), random.usize(1..8));
        let values = (0..count).map(|index| ((index * count % 5).to_string(), "v".repeat(7)));
        // The checker must know the records before a member can read them.
        group.checker().produced(partition, count);
        if let Err(error) = broker.produce(TOPIC, partition, values) {
            group.checker().journal.violation(error);
        }
        sleep(Duration::from_millis(random.u64(5..60))).await;
    }
}

/// Passes the committed offsets to the checker on every tick.
async fn watch_commits(group: Group, broker: TestBroker) {
    loop {
        for partition in 0..PARTITIONS {
            if let Some(committed) = broker.committed(GROUP, TOPIC, partition) {
                group.checker().committed(partition, committed.offset);
            }
        }
        sleep(TICK).await;
    }
}

pub(super) async fn start_members<C>(group: &Group<C>, net: &Net, count: usize) {
    // Hosts first start by themselves, without a member.
    sleep(2 * group.setup.tick).await;
    for _ in 0..count {
        add_member(group, net);
    }
}

/// Waits for a condition, and returns whether it came to hold within the [`LIMIT`].
pub(super) async fn within_limit(mut condition: impl FnMut() -> bool) -> bool {
    let wait = async {
        while !condition() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(LIMIT, wait).await.is_ok()
}

/// Injects faults until `end`. When it returns, all links work and the group has a member.
pub(super) async fn churn<C: Checker + 'static>(
    group: &Group<C>,
    net: &Net,
    random: &mut fastrand::Rng,
    end: Instant,
) {
    loop {
        sleep(Duration::from_millis(random.u64(200..1_500))).await;
        if Instant::now() >= end {
            break;
        }
        let chosen = if group.setup.is_graceful {
            random.u8(0..6)
        } else {
            random.u8(0..12)
        };
        match chosen {
            0..=2 => add_member(group, net),
            3..=5 => leave(group, random),
            6..=7 => {
                if let Some(slot) = one_of_many(group, random) {
                    crash(group, net, slot).await;
                }
            }
            8..=9 => cut_off(group, net, random, end),
            _ => stall(group, random, end),
        }
    }
    if group.members.borrow().are(State::Running).is_empty() {
        add_member(group, net);
    }
    group.members.borrow_mut().hurry = true;
    group.checker().journal().note("no more faults");
}

fn add_member<C>(group: &Group<C>, net: &Net) {
    let mut members = group.members.borrow_mut();
    if let Some(slot) = members.are(State::Free).first() {
        members.states[*slot] = State::Wanted;
        net.start(&host_of(*slot));
    }
}

/// Chooses a running member, unless only one is left.
fn one_of_many<C>(group: &Group<C>, random: &mut fastrand::Rng) -> Option<usize> {
    let running = group.members.borrow().are(State::Running);
    if running.len() < 2 {
        return None;
    }
    random.choice(running)
}

fn leave<C: Checker + 'static>(group: &Group<C>, random: &mut fastrand::Rng) {
    if let Some(slot) = one_of_many(group, random) {
        group
            .checker()
            .journal()
            .note(format_args!("{slot} is to leave"));
        group.members.borrow_mut().states[slot] = State::Leaving;
    }
}

pub(super) async fn crash<C: Checker + 'static>(group: &Group<C>, net: &Net, slot: usize) {
    let number = group.members.borrow().counts[slot];
    net.crash(&host_of(slot));
    group
        .checker()
        .journal()
        .note(format_args!("{slot} crashes"));
    // The host keeps running until the end of this tick.
    sleep(group.setup.tick).await;
    group.checker().ended(&format!("{slot}.{number}"), false);
    group.members.borrow_mut().states[slot] = State::Free;
}

/// Drops all traffic between a member and the brokers, for a time near its session timeout.
fn cut_off<C: Checker + 'static>(
    group: &Group<C>,
    net: &Net,
    random: &mut fastrand::Rng,
    end: Instant,
) {
    let connected = (0..super::MEMBERS).filter(|slot| !group.members.borrow().cut[*slot]);
    let Some(slot) = random.choice(connected.collect::<Vec<_>>()) else {
        return;
    };
    let wanted =
        SESSION_TIMEOUT + Duration::from_millis(random.u64(0..4_000)) - Duration::from_secs(2);
    let wanted = wanted.min(end - Instant::now());
    group
        .checker()
        .journal()
        .note(format_args!("{slot} is cut off for {wanted:?}"));
    group.members.borrow_mut().cut(slot);
    let (group, cuts) = (group.clone(), net.cuts.clone());
    for node in 1..=NODES {
        cuts.cut(&host_of(slot), node);
    }
    tokio::task::spawn_local(async move {
        sleep(wanted).await;
        for node in 1..=NODES {
            cuts.heal(&host_of(slot), node);
        }
        group.members.borrow_mut().cut[slot] = false;
        group
            .checker()
            .journal()
            .note(format_args!("{slot} is reached again"));
    });
}

/// Delays the traffic between a member and a node, as packet loss does on a TCP connection.
fn stall<C: Checker + 'static>(group: &Group<C>, random: &mut fastrand::Rng, end: Instant) {
    let slot = random.usize(0..super::MEMBERS);
    if group.members.borrow().cut[slot] {
        return;
    }
    let node = crate::network::host_of(random.i32(1..=NODES));
    let time = Duration::from_millis(random.u64(100..3_000)).min(end - Instant::now());
    group
        .checker()
        .journal()
        .note(format_args!("{slot} and {node} are stalled for {time:?}"));
    group.members.borrow_mut().cut(slot);
    turmoil::hold(host_of(slot), node.as_str());
    let group = group.clone();
    tokio::task::spawn_local(async move {
        sleep(time).await;
        turmoil::release(host_of(slot), node.as_str());
        group.members.borrow_mut().cut[slot] = false;
        group
            .checker()
            .journal()
            .note(format_args!("{slot} and {node} are no longer stalled"));
    });
}
