//! While members join and leave, no record is lost. No record is delivered twice unless a member is
//! killed.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, ConsumerBuilder};
use test_broker::TestBroker;

use super::support::{Listener, Protocol, Tally, manual};
use crate::support::{produce, run};

const PARTITIONS: i32 = 6;

fn member(broker: &TestBroker, protocol: Protocol) -> ConsumerBuilder {
    let listener = Listener {
        commits_on_revoke: true,
        ..Listener::default()
    };
    let builder = manual(broker, protocol).set("max.poll.records", "7");
    let builder = match protocol {
        // Under KIP-848 the broker sets these timeouts.
        Protocol::Consumer => builder,
        // A new coordinator may still list a member that has left, and waits this long for it.
        Protocol::Eager | Protocol::Cooperative => builder
            .set("session.timeout.ms", "6000")
            .set("heartbeat.interval.ms", "1000"),
    };
    builder.rebalance_listener(listener)
}

async fn start(broker: &TestBroker, protocol: Protocol) -> Consumer {
    let consumer = member(broker, protocol).spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// Polls each member once, and adds the records to the tally.
async fn round(members: &mut [Consumer], tally: &mut Tally) {
    for member in members {
        tally.take(&member.poll(Duration::from_millis(50)).await.unwrap());
    }
}

/// Lets members join and leave for minutes of simulated time while records are produced. A leaving
/// member closes cleanly. With `kills`, some members are dropped or expelled instead, and the
/// coordinator moves.
///
/// Returns the numbers of distinct records read, of records produced, and of records delivered more
/// than once.
async fn churn(seed: u64, protocol: Protocol, kills: bool) -> (usize, usize, usize) {
    let mut random = fastrand::Rng::with_seed(seed);
    let broker = TestBroker::builder()
        .nodes(2)
        .topic("t", PARTITIONS)
        .group_consumer_session_timeout(Duration::from_secs(6))
        .group_consumer_heartbeat_interval(Duration::from_secs(1))
        .start_in_memory()
        .unwrap();
    let mut tally = Tally::default();
    let mut members = vec![start(&broker, protocol).await];
    let mut produced = 0;
    for step in 0..300 {
        if step < 240 && random.u8(0..3) == 0 {
            let count = random.usize(1..20);
            produce(&broker, random.i32(0..PARTITIONS), count);
            produced += count;
        }
        match random.u8(0..20) {
            0 if members.len() < 5 => members.push(start(&broker, protocol).await),
            1 if members.len() > 1 => {
                let mut gone = members.swap_remove(random.usize(0..members.len()));
                if kills && random.bool() {
                    drop(gone);
                } else {
                    gone.close(Duration::from_secs(5)).await.unwrap();
                }
            }
            2 if kills => {
                let group = broker.group("g");
                let ids = group.into_iter().flat_map(|group| group.members);
                let ids: Vec<_> = ids.map(|member| member.member_id).collect();
                if let Some(id) = random.choice(&ids) {
                    broker.expel_member("g", id);
                }
            }
            // The new coordinator has only the persisted state, so it does not know members that
            // were still joining.
            3 if kills => {
                let node = random.i32(1..3);
                broker.move_coordinator("g", node).unwrap();
            }
            _ => {}
        }
        round(&mut members, &mut tally).await;
    }
    for _ in 0..1000 {
        round(&mut members, &mut tally).await;
        if tally.different() == produced {
            break;
        }
    }
    (tally.different(), produced, tally.repeated().len())
}

sweep!(
    long,
    each_record_is_delivered_once_while_members_join_and_leave
);
fn each_record_is_delivered_once_while_members_join_and_leave(sweep: &Sweep) {
    for protocol in Protocol::ALL {
        for seed in sweep.one_of(0..4) {
            let (read, produced, again) = run(churn(seed, protocol, false));
            assert_eq!(read, produced, "{protocol:?}, seed {seed}");
            assert_eq!(again, 0, "{protocol:?}, seed {seed}");
        }
    }
}

sweep!(long, nothing_is_lost_while_members_are_killed);
fn nothing_is_lost_while_members_are_killed(sweep: &Sweep) {
    for protocol in Protocol::ALL {
        for seed in sweep.one_of(0..4) {
            let (read, produced, _) = run(churn(seed, protocol, true));
            assert_eq!(read, produced, "{protocol:?}, seed {seed}");
        }
    }
}
