//! Tests of the metadata state machine, with scripted responses and a simulated clock.

mod epochs;
mod lookups;
mod queries;
mod rebootstrap;
mod refresh;
mod watch;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actor_kit::Backoff;
use buffer_actor::{FetchEpoch, Lookup, PartitionError, PartitionId, ResetTo, Sought};
use kafka_types::{Address, ErrorCode, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;
use uuid::Uuid;

use super::machine::{Effect, MetadataConfig, MetadataMachine, Offset};
use super::partition_counts::PartitionsUnknown;
use super::queries::QueryId;
use super::view::{MetadataView, PartitionView, TopicView};
use crate::model::ListedOffset;

struct World {
    machine: MetadataMachine,
    now: Instant,
}

#[expect(
    clippy::disallowed_methods,
    reason = "a test needs some moment to begin with"
)]
pub(super) fn start() -> Instant {
    Instant::now()
}

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

fn id(partition: i32) -> PartitionId {
    PartitionId::new(partition.unsigned_abs(), 1)
}

fn address(port: u16) -> Address {
    Address::new("host", port)
}

fn lost(port: u16) -> WireError {
    WireError::Closed {
        peer: Peer {
            node: None,
            address: address(port),
        },
    }
}

/// Builds a Metadata response with brokers 1 and 2, at ports 1 and 2, and one topic `t`.
/// `leaders[i]` is the leader (0 for none) and the leader epoch of partition `i`.
fn view(leaders: &[(i32, i32)]) -> MetadataView {
    let partitions = leaders
        .iter()
        .enumerate()
        .map(|(index, &(leader, leader_epoch))| PartitionView {
            index: i32::try_from(index).unwrap(),
            leader: (leader > 0).then_some(NodeId(leader)),
            leader_epoch,
            replicas: Vec::new(),
            in_sync: Vec::new(),
            offline: Vec::new(),
        })
        .collect();
    MetadataView {
        cluster_id: None,
        brokers: vec![(NodeId(1), address(1)), (NodeId(2), address(2))],
        racks: BTreeMap::new(),
        topics: vec![TopicView {
            name: "t".to_owned(),
            id: Uuid::from_u128(7),
            error: ErrorCode::NONE,
            internal: false,
            partitions,
        }],
    }
}

fn failed_view(error: ErrorCode) -> MetadataView {
    let mut view = view(&[]);
    view.topics[0].error = error;
    view
}

fn lookup(partition: i32, epoch: u64) -> Lookup {
    Lookup {
        partition: id(partition),
        name: tp(partition),
        epoch: FetchEpoch(epoch),
        sought: Sought::End(ResetTo::Earliest),
    }
}

impl World {
    fn assigned(partitions: i32) -> Self {
        let mut world = Self::new();
        world.assign(partitions);
        world
    }

    /// Creates a machine with no assignment, and bootstrap servers at ports 91 and 92.
    fn new() -> Self {
        let config = MetadataConfig {
            bootstrap: vec![address(91), address(92)],
            rebootstrap: Some(Duration::from_secs(300)),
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
            max_age: Duration::from_secs(300),
        };
        Self {
            machine: MetadataMachine::new(config, 0),
            now: start(),
        }
    }

    fn run(
        &mut self,
        event: impl FnOnce(&mut MetadataMachine, Instant, &mut Vec<Effect>),
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        event(&mut self.machine, self.now, &mut effects);
        effects
    }

    fn assign(&mut self, partitions: i32) -> Vec<Effect> {
        let added = (0..partitions)
            .map(|partition| (id(partition), tp(partition)))
            .collect();
        self.run(|machine, now, effects| machine.assignment(now, added, &[], effects))
    }

    fn respond(&mut self, view: MetadataView) -> Vec<Effect> {
        self.run(|machine, now, effects| machine.refreshed(now, Ok(view), effects))
    }

    fn fail(&mut self, error: WireError) -> Vec<Effect> {
        self.run(|machine, now, effects| machine.refreshed(now, Err(error), effects))
    }

    fn stale(&mut self) -> Vec<Effect> {
        self.run(|machine, now, effects| machine.stale(now, effects))
    }

    fn look_up(&mut self, partition: i32, epoch: u64) -> Vec<Effect> {
        let lookup = lookup(partition, epoch);
        self.run(|machine, now, effects| machine.look_up(now, vec![lookup], effects))
    }

    fn wait(&mut self, limit: Duration) -> Vec<Effect> {
        let at = self.machine.poll_timeout().expect("a deadline");
        assert!(at <= self.now + limit, "{:?}", at - self.now);
        self.now = self.now.max(at);
        self.run(|machine, now, effects| machine.timeout(now, effects))
    }
}

/// Returns the destination port of each Metadata request among the effects.
fn metadata_requests(effects: &[Effect]) -> Vec<u16> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::RequestMetadata { peer, .. } => Some(peer.address.port()),
            _ => None,
        })
        .collect()
}

/// Returns the destination port and the partitions of each ListOffsets request.
fn offset_requests(effects: &[Effect]) -> Vec<(u16, Vec<i32>)> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::RequestOffsets { peer, requested } => {
                let partitions = requested.iter().map(|requested| requested.name.partition());
                Some((peer.address.port(), partitions.collect()))
            }
            _ => None,
        })
        .collect()
}

/// Builds a successful ListOffsets result.
fn at(offset: i64) -> Offset {
    Ok(Some(ListedOffset {
        offset,
        timestamp: None,
        leader_epoch: None,
    }))
}

fn published(effects: &[Effect]) -> Option<&kafka_types::ClusterSnapshot> {
    effects.iter().find_map(|effect| match effect {
        Effect::Publish(snapshot) => Some(&**snapshot),
        _ => None,
    })
}

#[test]
fn no_metadata_request_is_scheduled_before_partitions_are_assigned() {
    let world = World::new();
    assert_eq!(world.machine.poll_timeout(), None);
}

#[test]
fn older_leader_epoch_is_ignored_unless_the_topic_was_recreated() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 5)]));
    world.stale();
    world.wait(Duration::from_millis(120));
    assert!(published(&world.respond(view(&[(2, 4)]))).is_none());
    world.stale();
    world.wait(Duration::from_millis(120));
    let mut recreated = view(&[(2, 0)]);
    recreated.topics[0].id = Uuid::from_u128(8);
    let effects = world.respond(recreated);
    assert_eq!(
        published(&effects).unwrap().leader("t", 0),
        Some((NodeId(2), 0))
    );
}

#[test]
fn older_leader_epoch_is_accepted_once_after_the_cached_leader_has_failed() {
    let mut world = World::assigned(2);
    world.respond(view(&[(1, 5), (2, 5)]));
    world.run(|machine, now, effects| machine.rejected_by(now, NodeId(1), effects));
    world.wait(Duration::from_millis(120));
    world.respond(view(&[(1, 3), (1, 3)]));
    let snapshot = world.machine.snapshot();
    assert_eq!(snapshot.leader("t", 0), Some((NodeId(1), 3)));
    assert_eq!(snapshot.leader("t", 1), Some((NodeId(2), 5)));
    world.stale();
    world.wait(Duration::from_millis(120));
    assert!(published(&world.respond(view(&[(2, 2), (2, 5)]))).is_none());
}

#[test]
fn older_leader_epoch_is_accepted_if_the_cached_leader_has_left_the_cluster() {
    let mut world = World::assigned(1);
    world.respond(view(&[(2, 5)]));
    world.stale();
    world.wait(Duration::from_millis(120));
    let mut shrunk = view(&[(1, 0)]);
    shrunk.brokers.truncate(1);
    world.respond(shrunk);
    let snapshot = world.machine.snapshot();
    assert_eq!(snapshot.leader("t", 0), Some((NodeId(1), 0)));
}

/// The scenario is a broker that was downgraded to an older Kafka version, which returns no leader
/// epochs.
#[test]
fn new_leader_without_a_leader_epoch_replaces_the_cached_leader() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 5)]));
    world.stale();
    world.wait(Duration::from_millis(120));
    let effects = world.respond(view(&[(2, -1)]));
    let leader = published(&effects).unwrap().leader("t", 0);
    assert_eq!(leader, Some((NodeId(2), -1)));
}

#[test]
fn topic_keeps_its_cached_metadata_when_a_refresh_returns_leader_not_available() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 5)]));
    world.stale();
    world.wait(Duration::from_millis(120));
    let effects = world.respond(failed_view(ErrorCode::LEADER_NOT_AVAILABLE));
    assert!(published(&effects).is_none());
    // After the transient error, the topic's metadata is requested again.
    assert_eq!(
        metadata_requests(&world.wait(Duration::from_millis(120))).len(),
        1
    );
}

#[test]
fn buffer_is_notified_of_a_recreated_topic_before_the_new_snapshot_is_published() {
    let mut world = World::assigned(2);
    world.respond(view(&[(1, 5), (1, 5)]));
    let refresh = |world: &mut World, id| {
        world.stale();
        world.wait(Duration::from_secs(2));
        let mut view = view(&[(1, 0), (1, 0)]);
        view.topics[0].id = Uuid::from_u128(id);
        world.respond(view)
    };
    let effects = refresh(&mut world, 8);
    let [
        Effect::Recreated(topic, partitions, _),
        Effect::Publish(snapshot),
        ..,
    ] = &effects[..]
    else {
        panic!("{effects:?}");
    };
    assert_eq!((&**topic, &partitions[..]), ("t", &[id(0), id(1)][..]));
    assert_eq!(snapshot.leader("t", 0), Some((NodeId(1), 0)));
    // A stale response with the old topic id changes nothing.
    assert!(published(&refresh(&mut world, 7)).is_none());
    assert!(published(&refresh(&mut world, 8)).is_none());
}

#[test]
fn topic_that_brokers_report_as_unknown_for_four_seconds_is_removed_from_the_snapshot() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 5)]));
    world.stale();
    let begin = world.now;
    let mut gone = None;
    while gone.is_none() {
        for effect in world.wait(Duration::from_secs(2)) {
            match effect {
                Effect::Publish(snapshot) => {
                    assert!(snapshot.topics.is_empty());
                    gone = Some(world.now - begin);
                }
                Effect::RequestMetadata { .. } => {
                    world.respond(failed_view(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
                }
                _ => {}
            }
        }
    }
    // The topic is removed from the snapshot only after four seconds, so that a topic that brokers
    // report as unknown only briefly stays cached.
    assert!(gone >= Some(Duration::from_secs(4)), "{gone:?}");
    world.wait(Duration::from_secs(2));
    let effects = world.respond(view(&[(2, 0)]));
    let leader = published(&effects).unwrap().leader("t", 0);
    assert_eq!(leader, Some((NodeId(2), 0)));
}

#[test]
fn assigned_topic_that_does_not_exist_is_reported_to_poll_every_four_seconds() {
    let mut world = World::assigned(1);
    let missing = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    let effects = world.respond(failed_view(missing));
    let is_logged =
        |effect: &Effect| matches!(effect, Effect::Missing(_, error) if *error == missing);
    assert!(effects.iter().any(is_logged));
    let begin = world.now;
    let mut reports = Vec::new();
    while world.now < begin + Duration::from_secs(10) {
        for effect in world.wait(Duration::from_secs(2)) {
            match effect {
                Effect::Report(name, PartitionError::UnknownPartition { .. }) => {
                    reports.push((name, (world.now - begin).as_secs()));
                }
                Effect::RequestMetadata { .. } => {
                    assert!(metadata_requests(&world.respond(failed_view(missing))).is_empty());
                }
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(reports, [(tp(0), 4), (tp(0), 8)]);
    // The missing topic now appears in a Metadata response, which ends the retries.
    world.wait(Duration::from_secs(2));
    world.respond(view(&[(1, 0)]));
    let next = world.machine.poll_timeout().unwrap();
    assert!(
        next > world.now + Duration::from_secs(200),
        "only its age is left"
    );
}

#[test]
fn assigned_partition_beyond_the_partition_count_is_logged_as_missing() {
    let mut world = World::assigned(2);
    let effects = world.respond(view(&[(1, 0)]));
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Missing(..)))
    );
}

#[test]
fn unreachable_cluster_is_reported_every_default_api_timeout_ms() {
    let mut world = World::assigned(1);
    let begin = world.now;
    let mut reported = Vec::new();
    let mut tries = 0;
    world.fail(lost(91));
    world.fail(lost(92));
    while world.now < begin + Duration::from_secs(130) {
        for effect in world.wait(Duration::from_secs(2)) {
            match effect {
                Effect::RequestMetadata { .. } => {
                    tries += 1;
                    world.fail(lost(91));
                    world.fail(lost(92));
                }
                Effect::Unreachable(_) => reported.push((world.now - begin).as_secs()),
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(reported, [60, 120]);
    // The reconnect backoff limits the rate of Metadata requests while the cluster is unreachable.
    assert!(tries < 200, "{tries}");
}

#[test]
fn ambiguous_error_before_a_freeze_is_reported_only_if_the_retry_fails_too() {
    let error = WireError::Rejected {
        peer: Peer {
            node: None,
            address: address(91),
        },
        api: kafka_protocol::messages::ApiKey::Metadata,
        code: ErrorCode::POLICY_VIOLATION,
    };
    let is_report = |effect: &Effect| matches!(effect, Effect::Unreachable(_));
    let mut world = World::assigned(1);
    world.fail(error.clone());
    world.now += Duration::from_secs(61);
    let effects = world.run(|machine, now, effects| machine.timeout(now, effects));
    assert!(!effects.iter().any(is_report), "{effects:?}");
    world.fail(error);
    assert!(world.wait(Duration::ZERO).iter().any(is_report));
}

#[test]
fn http_server_at_the_bootstrap_addresses_is_reported_only_after_each_address_was_tried() {
    let mut world = World::assigned(1);
    let http = |port| WireError::HttpServer {
        peer: Peer {
            node: None,
            address: address(port),
        },
    };
    assert_eq!(metadata_requests(&world.fail(http(91))), [92]);
    let effects = world.fail(http(92));
    assert!(matches!(
        &effects[..],
        [Effect::Unreachable(WireError::HttpServer { .. })]
    ));
}

#[test]
fn huge_partition_index_in_metadata_does_not_cause_a_huge_allocation() {
    let mut world = World::assigned(1);
    let mut invalid = view(&[(1, 0), (1, 0)]);
    invalid.topics[0].partitions[1].index = i32::MAX;
    invalid.topics[0].partitions.push(PartitionView {
        index: -4,
        leader: None,
        leader_epoch: 0,
        replicas: Vec::new(),
        in_sync: Vec::new(),
        offline: Vec::new(),
    });
    let effects = world.respond(invalid);
    let snapshot = published(&effects).unwrap();
    assert!(snapshot.topics["t"].partitions.len() <= 3);
    assert_eq!(snapshot.leader("t", 0), Some((NodeId(1), 0)));
}

#[test]
fn partitions_for_returns_the_count_of_an_existing_topic_and_fails_for_an_unknown_topic() {
    let mut world = World::new();
    let count = |world: &mut World| {
        world.run(|machine, now, effects| {
            machine.count_partitions(now, QueryId(1), "t".into(), effects)
        })
    };
    assert_eq!(metadata_requests(&count(&mut world)), [91]);
    let effects = world.respond(view(&[(1, 0), (1, 0)]));
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Partitions(_, Ok(2))))
    );
    // The cached metadata of an unassigned topic may be stale, so a second call for the partition
    // count is not served from the cache.
    let effects = count(&mut world);
    let is_completed = |effect: &Effect| matches!(effect, Effect::Partitions(..));
    assert!(!effects.iter().any(is_completed));
    // The partition count of an assigned topic comes from the cache.
    world.wait(Duration::from_millis(120));
    world.respond(view(&[(1, 0), (1, 0)]));
    world.assign(1);
    assert!(matches!(
        &count(&mut world)[..],
        [Effect::Partitions(_, Ok(2))]
    ));

    let mut world = World::new();
    count(&mut world);
    let missing = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    world.respond(failed_view(missing));
    let begin = world.now;
    let mut outcome = None;
    while outcome.is_none() {
        for effect in world.wait(Duration::from_secs(5)) {
            match effect {
                Effect::RequestMetadata { .. } => {
                    world.respond(failed_view(missing));
                }
                Effect::Partitions(_, result) => outcome = Some(result),
                other => panic!("{other:?}"),
            }
        }
    }
    let is_rejected =
        |outcome| matches!(outcome, Some(Err(PartitionsUnknown::Refused(code))) if code == missing);
    assert!(is_rejected(outcome));
    assert_eq!(world.now - begin, Duration::from_secs(4));
}

#[test]
fn partition_count_call_fails_when_no_broker_is_reachable() {
    let http = |port| WireError::HttpServer {
        peer: Peer {
            node: None,
            address: address(port),
        },
    };
    let mut world = World::new();
    world.run(|machine, now, effects| {
        machine.count_partitions(now, QueryId(1), "t".into(), effects)
    });
    world.run(|machine, now, effects| {
        machine.count_partitions(now, QueryId(2), "u".into(), effects)
    });
    assert_eq!(metadata_requests(&world.fail(http(91))), [92]);
    // The error is not retriable, so both partition count calls fail as soon as each bootstrap
    // server has been tried once.
    let effects = world.fail(http(92));
    let reported: Vec<_> = effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Partitions(
                QueryId(call),
                Err(PartitionsUnknown::Unreachable(WireError::HttpServer { .. })),
            ) => Some(*call),
            _ => None,
        })
        .collect();
    assert_eq!(reported, [1, 2]);

    // A retriable error fails the partition count call only after `default.api.timeout.ms`.
    let mut world = World::new();
    world.run(|machine, now, effects| {
        machine.count_partitions(now, QueryId(1), "t".into(), effects)
    });
    let begin = world.now;
    world.fail(lost(91));
    world.fail(lost(92));
    let failure = loop {
        let effects = world.wait(Duration::from_secs(2));
        if let Some(failure) = effects
            .into_iter()
            .find(|effect| matches!(effect, Effect::Partitions(..)))
        {
            break failure;
        }
        world.fail(lost(91));
        world.fail(lost(92));
    };
    assert!(matches!(
        failure,
        Effect::Partitions(
            _,
            Err(PartitionsUnknown::Unreachable(WireError::Closed { .. }))
        )
    ));
    assert_eq!(world.now - begin, Duration::from_secs(60));
}
