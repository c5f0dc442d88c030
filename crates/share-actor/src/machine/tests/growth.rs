//! A record costs the same among any number of idle partitions.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{
    Address, ClusterSnapshot, NodeId, PartitionLeader, Peer, Topic, TopicMetadata, TopicPartition,
};
use kafka_wire::share::{
    AcquiredRange, FetchLimits, PartitionKey, PartitionResponse, RENEWAL_SINCE, ShareResponse,
};

use crate::machine::{Effect, GroupResponse, Input, LinkEvent, ShareMachine};
use crate::{Acknowledgements, Demand, ShareConfig};

const NODE: NodeId = NodeId(1);

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(in crate::machine) fn count_visit() {
    VISITS.set(VISITS.get() + 1);
}

pub(super) fn key(index: i32) -> PartitionKey {
    PartitionKey::new(PartitionKey::default().topic_id, index)
}

fn cluster(partitions: i32) -> ClusterSnapshot {
    let (name, id) = (Arc::from("jobs"), key(0).topic_id);
    let leader = PartitionLeader {
        node: Some(NODE),
        epoch: 0,
    };
    let topic = TopicMetadata {
        topic: Arc::new(Topic { name, id }),
        partitions: vec![leader; partitions as usize],
        replicas: Arc::default(),
        internal: false,
    };
    ClusterSnapshot {
        brokers: [(NODE, Address::new("broker", 1))].into(),
        topics: [("jobs".into(), topic)].into(),
        ..ClusterSnapshot::default()
    }
}

fn heartbeat(partitions: i32) -> Input {
    Input::Group(Ok(GroupResponse::Heartbeat {
        epoch: 1,
        interval: Duration::from_secs(5),
        assignment: Some((0..partitions).map(key).collect()),
    }))
}

/// Acquires one record of the first partition, and returns the number of partitions that the
/// request named.
fn acquire(machine: &mut ShareMachine, now: Instant, offset: i64) -> usize {
    let mut limits = FetchLimits::default();
    (limits.max_records, limits.max_bytes) = (1, 1000);
    let demand = Demand::new(limits, now + Duration::from_secs(1), offset as u64);
    let effects = machine.handle(now, Input::Poll(Acknowledgements::default(), demand));
    let named = effects.iter().find_map(|effect| match effect {
        Effect::Send(_, request) => Some(request.partitions.len() + request.forgotten.len()),
        _ => None,
    });
    let mut range = AcquiredRange::default();
    range.offsets = offset..offset + 1;
    let mut partition = PartitionResponse::default();
    (partition.key, partition.acquired) = (key(0), vec![range]);
    partition.records = "batch".into();
    let mut response = ShareResponse::default();
    response.partitions.push(partition);
    machine.handle(now, Input::Link(NODE, LinkEvent::Responded(response)));
    named.expect("a ShareFetch")
}

/// The routes visited and the partitions named for 20 records, with a heartbeat and a change of
/// exclusions before each.
fn cost(partitions: i32) -> (usize, usize) {
    let now = actor_kit::now();
    let config = ShareConfig::new("group".into(), "member".into());
    let mut machine = ShareMachine::new(Arc::new(config), now, 1);
    let coordinator = Peer {
        node: Some(NODE.0),
        address: Address::new("broker", 1),
    };
    let version = RENEWAL_SINCE;
    for input in [
        Input::Subscribe(["jobs".into()].into()),
        Input::Metadata(Arc::new(cluster(partitions))),
        Input::Group(Ok(GroupResponse::Coordinator(coordinator))),
        heartbeat(partitions),
        Input::Link(NODE, LinkEvent::Connected { version }),
    ] {
        machine.handle(now, input);
    }
    assert_eq!(acquire(&mut machine, now, 0), partitions as usize);
    VISITS.set(0);
    let named = (1..=20).map(|offset| {
        let excluded = BTreeSet::from([TopicPartition::new("jobs", offset)]);
        machine.handle(now, Input::Exclude(excluded));
        machine.handle(now, heartbeat(partitions));
        acquire(&mut machine, now, offset.into())
    });
    let named = named.sum();
    (VISITS.get(), named)
}

#[test]
fn a_record_costs_the_same_among_many_idle_partitions() {
    assert_eq!([cost(100), cost(1000)], [(39, 39); 2]);
}
