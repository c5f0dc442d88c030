//! Tests of the application's `list_offsets` and `list_topics` calls.

use super::super::lookups::PartitionLookup;
use super::super::queries::{Listed, OffsetsUnknown, QueryId};
use super::super::unavailable::REPORT_AFTER;
use super::*;
use crate::model::OffsetSpec;

impl World {
    fn list(&mut self, partitions: &[i32]) -> Vec<Effect> {
        self.list_as(QueryId(1), partitions)
    }

    fn list_as(&mut self, query: QueryId, partitions: &[i32]) -> Vec<Effect> {
        let wanted = partitions.iter();
        let wanted = wanted.map(|partition| (tp(*partition), OffsetSpec::Latest));
        let wanted = wanted.collect();
        self.run(|machine, now, effects| machine.list_offsets(now, query, wanted, effects))
    }

    fn respond_with_offsets(
        &mut self,
        requested: &[PartitionLookup],
        results: Vec<Offset>,
    ) -> Vec<Effect> {
        self.run(|machine, now, effects| machine.offsets(now, requested, Ok(results), effects))
    }

    /// Passes each effect to `handle` and advances the clock until the `list_offsets` call ends.
    /// Returns the elapsed time and the result.
    fn until_listed(
        &mut self,
        mut effects: Vec<Effect>,
        mut handle: impl FnMut(&mut Self, &Effect) -> Vec<Effect>,
    ) -> (Duration, Result<Listed, OffsetsUnknown>) {
        let begin = self.now;
        loop {
            while let Some(effect) = effects.pop() {
                if let Effect::Listed(_, result) = effect {
                    return (self.now - begin, result);
                }
                effects.extend(handle(self, &effect));
            }
            effects = self.wait(Duration::from_secs(60));
        }
    }
}

fn requested_lookups(effects: Vec<Effect>) -> Vec<Vec<PartitionLookup>> {
    let requested = effects.into_iter().filter_map(|effect| match effect {
        Effect::RequestOffsets { requested, .. } => Some(requested),
        _ => None,
    });
    requested.collect()
}

fn listed(effects: Vec<Effect>) -> Option<Result<Listed, OffsetsUnknown>> {
    effects.into_iter().find_map(|effect| match effect {
        Effect::Listed(_, result) => Some(result),
        _ => None,
    })
}

fn offsets(listed: Listed) -> Vec<(i32, Option<i64>)> {
    let offsets = listed.into_iter();
    offsets
        .map(|(name, found)| (name.partition(), found.map(|found| found.offset)))
        .collect()
}

#[test]
fn list_offsets_for_partitions_on_two_leaders_queries_both_in_parallel_and_merges_the_results() {
    let mut world = World::new();
    // The topic is not assigned, so its metadata is requested first.
    assert_eq!(metadata_requests(&world.list(&[0, 1, 2])), [91]);
    let effects = world.respond(view(&[(1, 0), (2, 0), (1, 0)]));
    assert_eq!(offset_requests(&effects), [(1, vec![0, 2]), (2, vec![1])]);
    let requests = requested_lookups(effects);
    assert!(listed(world.respond_with_offsets(&requests[0], vec![at(5), Ok(None)])).is_none());
    let whole = listed(world.respond_with_offsets(&requests[1], vec![at(6)]));
    let whole = whole.unwrap().unwrap();
    assert_eq!(offsets(whole), [(0, Some(5)), (1, Some(6)), (2, None)]);
    // The `list_offsets` call has completed, so the machine has no deadline left to wait for.
    assert_eq!(world.machine.poll_timeout(), None);
}

#[test]
fn list_offsets_calls_and_an_offset_reset_for_one_partition_complete_independently() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 0)]));
    let first = requested_lookups(world.list_as(QueryId(1), &[0]));
    let second = requested_lookups(world.list_as(QueryId(2), &[0]));
    let position = requested_lookups(world.look_up(0, 1));
    assert!(matches!(
        &world.respond_with_offsets(&position[0], vec![at(4)])[..],
        [Effect::Found(found)] if *found == [(id(0), FetchEpoch(1), 4)]
    ));
    for (requested, query) in [(second, 2), (first, 1)] {
        let effects = world.respond_with_offsets(&requested[0], vec![at(9)]);
        assert!(matches!(&effects[..], [Effect::Listed(QueryId(id), Ok(_))] if *id == query));
    }
}

#[test]
fn list_offsets_is_retried_at_the_new_leader_after_not_leader_or_follower() {
    let mut world = World::new();
    world.list(&[0]);
    let effects = world.respond(view(&[(1, 0)]));
    let mut requested = Vec::new();
    let (_, result) = world.until_listed(effects, |world, effect| match effect {
        Effect::RequestOffsets {
            peer,
            requested: of,
        } => {
            requested.push(peer.address.port());
            let is_moved = peer.address.port() == 2;
            world.respond_with_offsets(
                of,
                vec![if is_moved {
                    at(3)
                } else {
                    Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
                }],
            )
        }
        Effect::RequestMetadata { .. } => world.respond(view(&[(2, 1)])),
        _ => Vec::new(),
    });
    // The former leader may receive the ListOffsets request again before the metadata refresh
    // completes. The assertion therefore counts consecutive requests to the same broker as one.
    requested.dedup();
    assert_eq!(requested, [1, 2]);
    assert_eq!(offsets(result.unwrap()), [(0, Some(3))]);
}

/// A non-retriable error fails `list_offsets` at once. `UNKNOWN_TOPIC_OR_PARTITION` fails it after
/// four seconds, and any other retriable error after `default.api.timeout.ms`.
#[test]
fn list_offsets_retries_only_retriable_errors_and_fails_with_the_brokers_error_code() {
    let (at_once, soon, deadline) = (0, REPORT_AFTER.as_secs(), 60);
    for (error, seconds) in [
        (ErrorCode::TOPIC_AUTHORIZATION_FAILED, at_once),
        (ErrorCode::UNSUPPORTED_VERSION, at_once),
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, soon),
        (ErrorCode::OFFSET_NOT_AVAILABLE, deadline),
        (ErrorCode::NOT_LEADER_OR_FOLLOWER, deadline),
    ] {
        let mut world = World::new();
        world.list(&[0]);
        let effects = world.respond(view(&[(1, 0)]));
        let mut requests = 0;
        let (waited, result) = world.until_listed(effects, |world, effect| match effect {
            Effect::RequestOffsets { requested, .. } => {
                requests += 1;
                world.respond_with_offsets(requested, vec![Err(error)])
            }
            Effect::RequestMetadata { .. } => world.respond(view(&[(1, 0)])),
            _ => Vec::new(),
        });
        assert_eq!(waited, Duration::from_secs(seconds), "{error}");
        // The retry backoff keeps the ListOffsets requests to about two per second.
        assert!(requests <= 2 * seconds + 1, "{error}: {requests}");
        let Err(OffsetsUnknown::Refused(partitions, code)) = result else {
            panic!("{result:?}");
        };
        assert_eq!((partitions, code), (vec![tp(0)], error));
    }
}

#[test]
fn list_offsets_fails_after_four_seconds_if_metadata_lacks_the_topic_or_partition() {
    for partition in [0, 3, -1] {
        let response = move || match partition {
            0 => failed_view(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            _ => view(&[(1, 0)]),
        };
        let mut world = World::new();
        let effects = world.list(&[partition]);
        let mut requests = 0;
        let (waited, result) = world.until_listed(effects, |world, effect| {
            if matches!(effect, Effect::RequestMetadata { .. }) {
                requests += 1;
                return world.respond(response());
            }
            Vec::new()
        });
        assert_eq!(waited, REPORT_AFTER);
        // The Metadata request is retried, but the backoff keeps the number of retries low although
        // the test responds instantly.
        assert!((2..20).contains(&requests), "{requests} requests");
        let Err(OffsetsUnknown::Refused(partitions, error)) = result else {
            panic!("{result:?}");
        };
        assert_eq!(partitions, [tp(partition)]);
        assert_eq!(error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
}

#[test]
fn list_offsets_fails_after_default_api_timeout_ms_when_all_brokers_are_down() {
    let mut world = World::new();
    let effects = world.list(&[0]);
    let (waited, result) = world.until_listed(effects, |world, effect| match effect {
        Effect::RequestMetadata { peer, .. } => world.fail(lost(peer.address.port())),
        _ => Vec::new(),
    });
    assert_eq!(waited, Duration::from_secs(60));
    assert!(
        matches!(result, Err(OffsetsUnknown::Unreachable(_))),
        "{result:?}"
    );
}

/// The response to a Metadata request that was sent before the `list_topics` call may be stale, so
/// it must not complete the call.
#[test]
fn list_topics_does_not_reuse_a_metadata_request_that_was_sent_before_the_call() {
    let mut world = World::new();
    let list = |world: &mut World, id| {
        world.run(|machine, now, effects| machine.list_topics(now, QueryId(id), effects))
    };
    let topics = |effects: &[Effect]| -> Vec<(Vec<u64>, usize)> {
        let listed = effects.iter().filter_map(|effect| match effect {
            Effect::Topics(calls, list) => {
                let calls = calls.iter().map(|call| call.0).collect();
                Some((calls, list.as_ref().unwrap().topics.len()))
            }
            _ => None,
        });
        listed.collect()
    };
    assert_eq!(metadata_requests(&list(&mut world, 1)), [91]);
    assert!(metadata_requests(&list(&mut world, 2)).is_empty());
    assert!(metadata_requests(&list(&mut world, 3)).is_empty());
    let effects = world.respond(view(&[(1, 0)]));
    assert_eq!(topics(&effects), [(vec![1], 1)]);
    // A topic that only `list_topics` returned is not kept in the snapshot, because it is neither
    // assigned nor subscribed.
    assert!(world.machine.snapshot().topics.is_empty());
    let effects = world.wait(Duration::from_secs(1));
    assert_eq!(metadata_requests(&effects).len(), 1);
    assert_eq!(topics(&world.respond(view(&[(1, 0)]))), [(vec![2, 3], 1)]);
}

#[test]
fn list_topics_fails_after_default_api_timeout_ms_when_all_brokers_are_down() {
    let mut world = World::new();
    let mut effects =
        world.run(|machine, now, effects| machine.list_topics(now, QueryId(1), effects));
    let begin = world.now;
    let ended = loop {
        let ended = effects.iter().find_map(|effect| match effect {
            Effect::Topics(_, list) => Some(list.clone()),
            _ => None,
        });
        if let Some(ended) = ended {
            break ended;
        }
        effects = match metadata_requests(&effects).first() {
            Some(port) => world.fail(lost(*port)),
            None => world.wait(Duration::from_secs(60)),
        };
    };
    assert_eq!(world.now - begin, Duration::from_secs(60));
    assert!(matches!(ended, Err(Some(_))), "{ended:?}");
}

/// Starts one call for each of `partitions`, responds to all requests, and returns their number.
fn requests_for_concurrent_calls(partitions: &[i32]) -> usize {
    let mut world = World::assigned(1);
    world.respond(view(&vec![(1, 0); partitions.len()]));
    let mut effects = Vec::new();
    for (query, partition) in (0..).zip(partitions) {
        effects.extend(world.list_as(QueryId(query), &[*partition]));
    }
    let (mut requests, mut results) = (0, 0);
    while let Some(effect) = effects.pop() {
        match effect {
            Effect::RequestOffsets { requested, .. } => {
                requests += 1;
                let found = requested
                    .iter()
                    .map(|each| at(each.name.partition().into()));
                effects.extend(world.respond_with_offsets(&requested, found.collect()));
            }
            Effect::Listed(QueryId(query), result) => {
                results += 1;
                let partition = partitions[query as usize];
                assert_eq!(
                    offsets(result.unwrap()),
                    [(partition, Some(partition.into()))]
                );
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(results, partitions.len());
    requests
}

#[test]
fn concurrent_list_offsets_calls_share_a_few_requests() {
    for count in [100, 1000] {
        assert_eq!(requests_for_concurrent_calls(&Vec::from_iter(0..count)), 5);
        assert_eq!(requests_for_concurrent_calls(&vec![0; count as usize]), 5);
    }
}

#[test]
fn a_lookup_behind_requests_without_a_response_is_sent_soon_or_follows_its_leader() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 0), (1, 0)]));
    for query in 0..4 {
        world.list_as(QueryId(query), &[0]);
    }
    assert_eq!(offset_requests(&world.list_as(QueryId(4), &[0, 1])), []);
    world.stale();
    world.wait(Duration::from_millis(120));
    let effects = world.respond(view(&[(1, 0), (2, 1)]));
    assert_eq!(offset_requests(&effects), [(2, vec![1])]);
    let effects = world.wait(Duration::from_millis(500));
    assert_eq!(offset_requests(&effects), [(1, vec![0])]);
}
