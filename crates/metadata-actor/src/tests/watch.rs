//! Tests of the metadata for a group's subscription, which is needed even for topics without
//! assigned partitions.

use std::sync::Arc;

use kafka_types::{ClusterSnapshot, NodeId};

use super::super::request_queue::RequestedTopics;
use super::*;
use crate::messages::WatchTopics;

const UNKNOWN: ErrorCode = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;

fn names<const N: usize>(names: [&str; N]) -> WatchTopics {
    WatchTopics {
        names: names.into_iter().map(Arc::from).collect(),
        ..WatchTopics::default()
    }
}

fn ids<const N: usize>(ids: [u128; N]) -> WatchTopics {
    WatchTopics {
        ids: ids.into_iter().map(Uuid::from_u128).collect(),
        ..WatchTopics::default()
    }
}

fn everything() -> WatchTopics {
    WatchTopics {
        all: true,
        ..WatchTopics::default()
    }
}

/// The name of a topic with one partition, and its id or the error that the broker returns for it.
type TopicResult = (&'static str, Result<u128, ErrorCode>);

fn response<const N: usize>(topics: [TopicResult; N]) -> MetadataView {
    let mut response = view(&[(1, 0)]);
    let described = response.topics.remove(0);
    response.topics = topics
        .into_iter()
        .map(|(name, found)| TopicView {
            name: name.to_owned(),
            id: Uuid::from_u128(found.unwrap_or_default()),
            error: found.err().unwrap_or_default(),
            ..described.clone()
        })
        .collect();
    response
}

impl World {
    fn watch(&mut self, topics: WatchTopics) -> Vec<Effect> {
        self.run(|machine, now, effects| machine.watch(now, topics, effects))
    }

    /// Advances the clock, by at most `limit` per step, and returns the topics of the next Metadata
    /// request.
    fn next_request(&mut self, limit: Duration) -> RequestedTopics {
        loop {
            let effects = self.wait(limit);
            if let Some(topics) = requested_topics(&effects) {
                return topics;
            }
        }
    }

    /// Passes a Metadata response to the machine and returns the resulting snapshot.
    fn after(&mut self, view: MetadataView) -> Arc<ClusterSnapshot> {
        self.respond(view);
        self.machine.snapshot()
    }
}

fn requested_topics(effects: &[Effect]) -> Option<RequestedTopics> {
    effects.iter().find_map(|effect| match effect {
        Effect::RequestMetadata { topics, .. } => Some(topics.clone()),
        _ => None,
    })
}

fn named<const N: usize>(names: [&str; N]) -> RequestedTopics {
    RequestedTopics::Names(names.into_iter().map(Arc::from).collect())
}

fn with_id(id: u128) -> RequestedTopics {
    RequestedTopics::Ids(vec![Uuid::from_u128(id)])
}

fn topics(snapshot: &ClusterSnapshot) -> Vec<&str> {
    snapshot.topics.keys().map(|name| &**name).collect()
}

fn missing(snapshot: &ClusterSnapshot) -> Vec<(&str, ErrorCode)> {
    let missing = snapshot.missing.iter();
    missing.map(|(name, code)| (&**name, *code)).collect()
}

const SOON: Duration = Duration::from_millis(1200);
const MAX_AGE: Duration = Duration::from_secs(300);

#[test]
fn metadata_of_subscribed_topics_is_requested_on_subscription_and_with_every_later_refresh() {
    let mut world = World::new();
    assert_eq!(
        requested_topics(&world.watch(names(["t", "u"]))),
        Some(named(["t", "u"]))
    );
    let snapshot = world.after(response([("t", Ok(7)), ("u", Ok(8))]));
    assert_eq!(topics(&snapshot), ["t", "u"]);
    assert_eq!(missing(&snapshot), []);
    // Reducing the subscription to a subset of its topics needs no Metadata request.
    assert_eq!(requested_topics(&world.watch(names(["u"]))), None);
    assert_eq!(world.next_request(MAX_AGE), named(["u"]));
    world.respond(response([("u", Ok(8))]));
    // A refresh requests both the assigned topics and the topics that the group subscribes to.
    assert_eq!(requested_topics(&world.assign(1)), Some(named(["t", "u"])));
    world.respond(response([("t", Ok(7)), ("u", Ok(8))]));
    // A topic that the group no longer subscribes to is not requested.
    world.watch(WatchTopics::default());
    world.stale();
    assert_eq!(world.next_request(SOON), named(["t"]));
}

#[test]
fn subscribed_topic_with_a_metadata_error_is_requested_again_without_failing_poll() {
    // Each row has the topic's error code, and whether the Metadata request is retried without
    // waiting for `metadata.max.age.ms`.
    let table = [
        (UNKNOWN, true),
        (ErrorCode::LEADER_NOT_AVAILABLE, true),
        (ErrorCode::TOPIC_AUTHORIZATION_FAILED, false),
        (ErrorCode::INVALID_TOPIC_EXCEPTION, false),
    ];
    for (error, again) in table {
        let mut world = World::new();
        world.watch(names(["t", "u"]));
        let mut effects = world.respond(response([("t", Ok(7)), ("u", Err(error))]));
        let snapshot = world.machine.snapshot();
        assert_eq!(
            (topics(&snapshot), missing(&snapshot)),
            (vec!["t"], vec![("u", error)])
        );
        assert!(
            effects
                .iter()
                .any(|effect| matches!(effect, Effect::Missing(name, _) if &**name == "u")),
            "it is logged"
        );
        let begin = world.now;
        let mut requested = 0;
        while world.now < begin + Duration::from_secs(20) {
            for effect in effects.drain(..) {
                assert!(!matches!(effect, Effect::Report(..)), "{effect:?}");
            }
            effects = world.wait(MAX_AGE);
            if requested_topics(&effects).is_some() {
                requested += 1;
                effects.extend(world.respond(response([("t", Ok(7)), ("u", Err(error))])));
            }
        }
        // The retry backoff grows to one second, so 20 seconds of retries take a little over 20
        // requests.
        let expected = if again { 18..35 } else { 1..2 };
        assert!(expected.contains(&requested), "{error}: {requested}");
        // The missing topic now appears in a Metadata response.
        world.stale();
        world.next_request(SOON);
        let snapshot = world.after(response([("t", Ok(7)), ("u", Ok(8))]));
        assert_eq!(
            (topics(&snapshot), missing(&snapshot)),
            (vec!["t", "u"], vec![])
        );
    }
}

/// A topic counts as deleted after Metadata responses have reported `UNKNOWN_TOPIC_OR_PARTITION`
/// for four seconds.
#[test]
fn subscribed_topic_is_removed_from_the_snapshot_if_deleted_but_not_if_it_only_lacks_a_leader() {
    for (error, is_lasting) in [(UNKNOWN, true), (ErrorCode::LEADER_NOT_AVAILABLE, false)] {
        let mut world = World::new();
        world.watch(names(["t"]));
        world.respond(response([("t", Ok(7))]));
        world.stale();
        world.next_request(SOON);
        let begin = world.now;
        let mut gone = None;
        let mut snapshot = world.after(response([("t", Err(error))]));
        while world.now < begin + Duration::from_secs(10) {
            if requested_topics(&world.wait(SOON)).is_some() {
                world.respond(response([("t", Err(error))]));
            }
            snapshot = world.machine.snapshot();
            if snapshot.topics.is_empty() {
                gone.get_or_insert(world.now - begin);
            } else {
                assert_eq!(missing(&snapshot), []);
            }
        }
        assert_eq!(gone, is_lasting.then_some(Duration::from_secs(4)));
        assert_eq!(
            missing(&snapshot),
            if is_lasting {
                vec![("t", error)]
            } else {
                vec![]
            }
        );
        // A topic that the group no longer subscribes to is removed from the snapshot's list of
        // missing topics.
        world.watch(WatchTopics::default());
        assert_eq!(missing(&world.machine.snapshot()), []);
    }
}

#[test]
fn topic_is_requested_by_id_until_its_name_is_known() {
    let mut world = World::new();
    assert_eq!(requested_topics(&world.watch(ids([7]))), Some(with_id(7)));
    // The brokers do not know the topic id yet, so the response does not reveal the topic's name.
    assert_eq!(topics(&world.after(response([]))), Vec::<&str>::new());
    assert_eq!(world.next_request(SOON), with_id(7));
    let snapshot = world.after(response([("t", Ok(7))]));
    let found = snapshot.topic_with_id(Uuid::from_u128(7)).unwrap();
    assert_eq!(&*found.topic.name, "t");
    // Later refreshes request the topic by name.
    assert_eq!(world.next_request(MAX_AGE), named(["t"]));
}

#[test]
fn missing_topics_known_by_name_and_those_known_by_id_are_requested_in_alternating_metadata_requests()
 {
    let mut world = World::new();
    let both = WatchTopics {
        ids: ids([8]).ids,
        ..names(["t"])
    };
    assert_eq!(requested_topics(&world.watch(both)), Some(named(["t"])));
    // The first request by id is no retry, so it waits for no backoff.
    let effects = world.respond(response([("t", Err(UNKNOWN))]));
    assert_eq!(requested_topics(&effects), Some(with_id(8)));
    world.respond(response([]));
    let mut requested = Vec::new();
    for _ in 0..3 {
        let request = world.next_request(SOON);
        world.respond(match request {
            RequestedTopics::Names(_) => response([("t", Err(UNKNOWN))]),
            _ => response([]),
        });
        requested.push(request);
    }
    let turns = [named(["t"]), with_id(8), named(["t"])];
    assert_eq!(requested, turns);
    // A failed request by id is retried at once, before the queued request by name.
    assert_eq!(world.next_request(SOON), with_id(8));
    assert_eq!(requested_topics(&world.fail(lost(1))), Some(with_id(8)));
}

#[test]
fn snapshot_replaces_the_old_topic_id_when_a_subscribed_topic_is_recreated() {
    let mut world = World::new();
    let watch = |id| WatchTopics {
        ids: ids([id]).ids,
        ..names(["t"])
    };
    world.watch(watch(7));
    world.respond(response([("t", Ok(7))]));
    // The topic is recreated with id 8. The machine learns the new id from a Metadata request by
    // topic name.
    world.stale();
    world.next_request(SOON);
    let snapshot = world.after(response([("t", Ok(8))]));
    assert_eq!(snapshot.topics["t"].topic.id, Uuid::from_u128(8));
    assert!(snapshot.topic_with_id(Uuid::from_u128(7)).is_none());
    assert!(snapshot.topic_with_id(Uuid::from_u128(8)).is_some());
    // The topic is recreated again, with id 9. This time the group's assignment contains the new id
    // first, so the machine learns of the change from a Metadata request by topic id.
    assert_eq!(world.next_request(SOON), with_id(7));
    world.respond(response([]));
    assert_eq!(requested_topics(&world.watch(watch(9))), Some(with_id(9)));
    let snapshot = world.after(response([("t", Ok(9))]));
    assert_eq!(snapshot.topics["t"].topic.id, Uuid::from_u128(9));
    assert!(snapshot.topic_with_id(Uuid::from_u128(8)).is_none());
    // The snapshot has every topic that the group needs, so no Metadata request is sent until
    // `metadata.max.age.ms` has passed.
    assert_eq!(world.next_request(MAX_AGE), named(["t"]));
    // A stale response with the previous id changes nothing.
    let snapshot = world.after(response([("t", Ok(8))]));
    assert_eq!(snapshot.topics["t"].topic.id, Uuid::from_u128(9));
}

#[test]
fn pattern_subscription_requests_all_topics_immediately_and_every_metadata_max_age_ms() {
    let mut world = World::assigned(1);
    world.respond(response([("t", Ok(7))]));
    assert_eq!(
        requested_topics(&world.watch(everything())),
        Some(RequestedTopics::All)
    );
    let snapshot = world.after(response([("t", Ok(7)), ("u", Ok(8)), ("v", Ok(9))]));
    assert_eq!(topics(&snapshot), ["t", "u", "v"]);
    let begin = world.now;
    // An extra refresh, as after a leader error, requests only the assigned topic. It does not
    // postpone the request for all topics that is due after `metadata.max.age.ms`.
    world.stale();
    assert_eq!(world.next_request(SOON), named(["t"]));
    let snapshot = world.after(response([("t", Ok(7))]));
    assert_eq!(topics(&snapshot), ["t", "u", "v"]);
    assert_eq!(world.next_request(MAX_AGE), RequestedTopics::All);
    assert_eq!(world.now - begin, MAX_AGE);
    // Topic `u` was deleted, `v` is electing a leader, and `w` was created.
    let unled = Err(ErrorCode::LEADER_NOT_AVAILABLE);
    let snapshot = world.after(response([("t", Ok(7)), ("v", unled), ("w", Ok(10))]));
    assert_eq!(topics(&snapshot), ["t", "v", "w"]);
    // When the pattern subscription ends, only the assigned topic stays in the snapshot.
    let effects = world.watch(WatchTopics::default());
    assert_eq!(topics(published(&effects).unwrap()), ["t"]);
}

#[test]
fn subscribed_topic_missing_from_the_list_of_all_topics_is_requested_by_name() {
    let mut world = World::new();
    world.watch(WatchTopics {
        all: true,
        ..names(["secret"])
    });
    // The response to a request for all topics omits unauthorized topics.
    let snapshot = world.after(response([("t", Ok(7))]));
    assert_eq!(missing(&snapshot), [("secret", UNKNOWN)]);
    assert_eq!(world.next_request(SOON), named(["secret"]));
    let forbidden = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    let snapshot = world.after(response([("secret", Err(forbidden))]));
    assert_eq!(missing(&snapshot), [("secret", forbidden)]);
    assert_eq!(topics(&snapshot), ["t"]);
}

#[test]
fn after_a_pattern_subscription_ends_a_late_metadata_response_caches_only_subscribed_topics() {
    let mut world = World::new();
    assert_eq!(
        requested_topics(&world.watch(everything())),
        Some(RequestedTopics::All)
    );
    world.watch(names(["t"]));
    let snapshot = world.after(response([("t", Ok(7)), ("u", Ok(8))]));
    assert_eq!(topics(&snapshot), ["t"]);
}

#[test]
fn assigned_topic_missing_from_the_list_of_all_topics_stays_cached_and_is_requested_by_name() {
    let mut world = World::assigned(1);
    world.respond(response([("t", Ok(7))]));
    assert_eq!(
        requested_topics(&world.watch(everything())),
        Some(RequestedTopics::All)
    );
    let snapshot = world.after(response([]));
    assert_eq!(topics(&snapshot), ["t"]);
    assert_eq!(world.next_request(SOON), named(["t"]));
}

/// A topic that was matched by a pattern was not named by the application, so its deletion is not
/// an error, and no Metadata request may recreate it.
#[test]
fn deleted_topic_matched_by_a_pattern_is_removed_from_the_snapshot_without_an_error() {
    for (watched, may_create, reports) in [
        (everything(), false, 0),
        // In this case the group knows the topic only by id, as when the broker matches the
        // subscription pattern (KIP-848).
        (ids([7]), false, 0),
        (names(["t"]), true, 1),
    ] {
        let mut world = World::assigned(1);
        world.respond(response([("t", Ok(7))]));
        let mut effects = world.watch(watched.clone());
        effects.extend(world.stale());
        let mut reported = 0;
        for _ in 0..50 {
            for effect in std::mem::take(&mut effects) {
                match effect {
                    Effect::RequestMetadata {
                        topics,
                        may_create: creates,
                        ..
                    } => {
                        let by_name = matches!(topics, RequestedTopics::Names(_));
                        assert_eq!(creates, may_create && by_name, "{watched:?}");
                        effects.extend(world.respond(response([("t", Err(UNKNOWN))])));
                    }
                    Effect::Report(..) => reported += 1,
                    _ => {}
                }
            }
            if !world.machine.snapshot().topics.contains_key("t") {
                break;
            }
            effects.extend(world.wait(SOON));
        }
        assert_eq!(reported, reports, "{watched:?}");
        assert!(
            !world.machine.snapshot().topics.contains_key("t"),
            "{watched:?}"
        );
    }
}

#[test]
fn snapshot_includes_racks_and_replicas_and_is_published_again_when_replicas_change() {
    let mut world = World::new();
    world.watch(names(["t"]));
    let described = |replicas: [&[i32]; 2], leader_epoch| {
        let mut view = view(&[(1, leader_epoch), (2, leader_epoch)]);
        view.racks = [(NodeId(1), "a".into())].into();
        for (partition, nodes) in view.topics[0].partitions.iter_mut().zip(replicas) {
            partition.replicas = nodes.iter().copied().map(NodeId).collect();
        }
        view
    };
    let again = |world: &mut World, view: MetadataView| {
        let effects = world.respond(view);
        world.stale();
        world.next_request(SOON);
        published(&effects).cloned()
    };
    let first = again(&mut world, described([&[1, 2], &[2]], 5)).unwrap();
    assert_eq!(&*first.racks[&NodeId(1)], "a");
    let replicas = &first.topics["t"].replicas;
    assert_eq!(replicas.of(0), [NodeId(1), NodeId(2)]);
    assert_eq!(replicas.of(1), [NodeId(2)]);
    assert_eq!((replicas.of(2), replicas.of(-1)), (&[][..], &[][..]));
    assert_eq!(again(&mut world, described([&[1, 2], &[2]], 5)), None);
    let moved = again(&mut world, described([&[1, 2], &[1, 2]], 6)).unwrap();
    assert_eq!(moved.topics["t"].replicas.of(1), [NodeId(1), NodeId(2)]);
    // Stale metadata from a lagging broker does not restore the old replicas.
    assert_eq!(again(&mut world, described([&[1, 2], &[2]], 5)), None);
}

#[test]
fn request_for_all_topics_is_repeated_after_a_transient_topic_error() {
    let mut world = World::new();
    world.watch(everything());
    world.respond(response([("t", Err(ErrorCode::LEADER_NOT_AVAILABLE))]));
    assert_eq!(world.next_request(SOON), RequestedTopics::All);
    assert_eq!(topics(&world.after(response([("t", Ok(7))]))), ["t"]);
    assert_eq!(world.machine.poll_timeout(), Some(world.now + MAX_AGE));
}
