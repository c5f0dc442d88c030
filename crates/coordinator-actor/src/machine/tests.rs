//! Tests the state machine with a scripted application and a scripted coordinator.

mod classic;
mod close;
pub(super) mod commit_cost;
mod commit_isolation;
mod commits;
mod committed;
mod consumer;
mod errors;
mod finder;
mod handover;
mod missed_generation;
mod slow_assignor;
mod walk;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Backoff;
use buffer_actor::{CommittedOffset, FetchEpoch, PartitionId};
use bytes::Bytes;
use kafka_types::{
    Address, ClusterSnapshot, ErrorCode, NodeId, PartitionLeader, Peer, Topic, TopicMetadata,
    TopicPartition,
};
use kafka_wire::WireError;
use metadata_actor::messages::WatchTopics;
use uuid::Uuid;

use self::world::World;
use super::CoordinatorMachine;
use crate::assign::{
    Assignment, Assignor, CooperativeSticky, Job, Member, Range, Subscription as JoinMetadata,
    TopicsMetadata,
};
use crate::commit::{BoundOffset, BoundOffsets};
use crate::config::{GroupConfig, GroupProtocol};
use crate::error::GroupError;
use crate::model::{
    CallId, ConsumerHeartbeatResponse, Effect, EventId, JobId, JoinGroup, Joined, LastPoll,
    LeaveOption, OffsetAndMetadata, Offsets, RebalanceEvent, Request, RequestId, Response,
    Subscription,
};

const SESSION: Duration = Duration::from_secs(45);
const HEARTBEAT: Duration = Duration::from_secs(3);
const MAX_POLL: Duration = Duration::from_secs(300);
const MEMBER: &str = "m-1";

/// Returns the poll state of an application that stays inside `poll` for the whole test, so that
/// `max.poll.interval.ms` never expires.
fn in_a_poll(now: Instant) -> LastPoll {
    LastPoll::Until(now + 1000 * MAX_POLL)
}

fn config(protocol: GroupProtocol) -> GroupConfig {
    GroupConfig {
        first_start: crate::FirstStart::Fixed,
        group_id: "billing".into(),
        instance_id: None,
        protocol,
        max_poll_interval: MAX_POLL,
        rack: None,
        auto_commit: None,
        has_listener: true,
        exclude_internal_topics: true,
        retry: Backoff {
            base: Duration::from_millis(100),
            max: Duration::from_secs(1),
        },
        reconnect: Backoff {
            base: Duration::from_millis(50),
            max: Duration::from_secs(1),
        },
        request_timeout: Duration::from_secs(30),
        api_timeout: Duration::from_secs(60),
        bootstrap: vec![Address::new("seed", 9092)],
    }
}

fn classic(assignor: impl Assignor) -> GroupConfig {
    config(GroupProtocol::Classic {
        assignors: vec![Arc::new(assignor)],
        session_timeout: SESSION,
        heartbeat_interval: HEARTBEAT,
    })
}

fn eager() -> GroupConfig {
    classic(Range)
}

fn cooperative() -> GroupConfig {
    classic(CooperativeSticky)
}

fn consumer() -> GroupConfig {
    config(GroupProtocol::Consumer {
        remote_assignor: None,
    })
}

fn auto_commit(config: GroupConfig) -> GroupConfig {
    GroupConfig {
        auto_commit: Some(Duration::from_secs(5)),
        ..config
    }
}

/// Enables automatic commits with an interval too long for a periodic commit to occur in a test.
fn rare_auto_commit(config: GroupConfig) -> GroupConfig {
    GroupConfig {
        auto_commit: Some(Duration::from_secs(3600)),
        ..config
    }
}

fn without_listener(config: GroupConfig) -> GroupConfig {
    GroupConfig {
        has_listener: false,
        ..config
    }
}

fn static_member(config: GroupConfig) -> GroupConfig {
    GroupConfig {
        instance_id: Some("i-1".into()),
        ..config
    }
}

/// Parses a partition name such as `t-0`.
fn part(name: &str) -> TopicPartition {
    let (topic, index) = name.rsplit_once('-').unwrap();
    TopicPartition::new(topic, index.parse().unwrap())
}

fn parts(names: &[&str]) -> Vec<TopicPartition> {
    names.iter().map(|name| part(name)).collect()
}

fn offsets(pairs: &[(&str, i64)]) -> Offsets {
    let pairs = pairs.iter();
    pairs
        .map(|(name, offset)| (part(name), OffsetAndMetadata::from(*offset)))
        .collect()
}

fn bound(offsets: Offsets, topic_id: Option<Uuid>) -> BoundOffsets {
    let offsets = offsets.into_iter();
    offsets
        .map(|(name, next)| (name, BoundOffset::new(topic_id, next)))
        .collect()
}

fn topics(names: &[&str]) -> Subscription {
    Subscription::Topics(names.iter().map(|name| Arc::from(*name)).collect())
}

/// Derives a topic's id from its name.
fn id(topic: &str) -> Uuid {
    Uuid::from_u128(
        topic
            .bytes()
            .fold(7, |hash, byte| hash * 257 + u128::from(byte)),
    )
}

fn target(names: &[&str]) -> Vec<(Uuid, Vec<i32>)> {
    let mut by_topic: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for name in parts(names) {
        by_topic
            .entry(id(name.topic()))
            .or_default()
            .push(name.partition());
    }
    by_topic.into_iter().collect()
}

/// A cluster with these topics, each with four partitions.
fn cluster(names: &[&str]) -> Arc<ClusterSnapshot> {
    let mut cluster = ClusterSnapshot::default();
    cluster
        .brokers
        .insert(NodeId(1), Address::new("broker", 9092));
    for name in names {
        let topic = Topic {
            name: Arc::from(*name),
            id: id(name),
        };
        let leader = PartitionLeader {
            node: Some(NodeId(1)),
            epoch: 0,
        };
        let metadata = TopicMetadata {
            topic: Arc::new(topic),
            partitions: vec![leader; 4],
            replicas: Arc::default(),
            internal: false,
        };
        cluster.topics.insert(Arc::from(*name), metadata);
    }
    Arc::new(cluster)
}

fn coordinator() -> Peer {
    Peer {
        node: Some(1),
        address: Address::new("broker", 9092),
    }
}

fn lost() -> WireError {
    WireError::Closed {
        peer: coordinator(),
    }
}

const fn kind(request: &Request) -> &'static str {
    match request {
        Request::FindCoordinator => "FindCoordinator",
        Request::DescribeGroups => "DescribeGroups",
        Request::TopicIds(_) => "Metadata",
        Request::JoinGroup(_) => "JoinGroup",
        Request::SyncGroup(_) => "SyncGroup",
        Request::Heartbeat(_) => "Heartbeat",
        Request::LeaveGroup { .. } => "LeaveGroup",
        Request::ConsumerHeartbeat(_) => "ConsumerHeartbeat",
        Request::OffsetCommit { .. } => "OffsetCommit",
        Request::OffsetFetch { .. } => "OffsetFetch",
    }
}

fn joined(generation: i32) -> Response {
    Response::JoinGroup(Ok(Joined {
        member_id: MEMBER.into(),
        generation,
        protocol: "range".into(),
        is_leader: false,
        is_migrated: false,
        skip_assignment: false,
        members: Vec::new(),
    }))
}

fn synced(names: &[&str]) -> Response {
    let assignment = Assignment::new(parts(names)).encode(Assignment::VERSION);
    Response::SyncGroup(Ok(assignment.unwrap()))
}

fn heartbeat_response(epoch: i32, assignment: Option<&[&str]>) -> Response {
    Response::ConsumerHeartbeat(Ok(ConsumerHeartbeatResponse {
        member_id: Some(MEMBER.into()),
        epoch,
        interval: Duration::from_secs(5),
        assignment: assignment.map(target),
    }))
}

/// Builds the response to `request` with this error code.
fn error(request: &Request, code: ErrorCode) -> Response {
    match request {
        Request::FindCoordinator => Response::Coordinator(Err(code)),
        Request::DescribeGroups => Response::DescribeGroups(Err(code)),
        Request::TopicIds(_) => Response::TopicIds(std::collections::BTreeMap::new()),
        Request::JoinGroup(_) => Response::JoinGroup(Err((code, "m-new".into()))),
        Request::SyncGroup(_) => Response::SyncGroup(Err(code)),
        Request::Heartbeat(_) | Request::LeaveGroup { .. } => Response::Done(code),
        Request::ConsumerHeartbeat(_) => {
            Response::ConsumerHeartbeat(Err((code, "the broker's message".to_owned())))
        }
        Request::OffsetCommit { offsets, .. } => {
            let names = offsets.keys();
            Response::OffsetCommit(names.map(|name| (name.clone(), code)).collect())
        }
        Request::OffsetFetch { .. } => Response::OffsetFetch(Err(code)),
    }
}
