//! Tests of the validation of positions against a new leader's log (KIP-320).

use super::*;
use crate::model::{EpochAnswer, EpochEnd};

const NEW_LEADER: NodeId = NodeId(2);

fn ends(leader_epoch: i32, offset: i64) -> EpochAnswer {
    EpochAnswer::Ends(EpochEnd {
        leader_epoch,
        offset,
    })
}

/// Delivers 10 records of leader epoch 5 from one partition, then moves it to a leader of epoch 6.
/// Returns the validation lookup.
fn moved(reset: ResetPolicy) -> (World, Lookup) {
    let mut world = read_to_ten(reset);
    world.take();
    // The second take ends the lease, from which the buffer learns that all records were delivered.
    world.take();
    let lookup = move_leader(&mut world);
    (world, lookup)
}

fn read_to_ten(reset: ResetPolicy) -> World {
    let mut world = World::new(BufferConfig { reset, ..config() }, 1);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, 100)]);
    world
}

fn move_leader(world: &mut World) -> Lookup {
    world.move_leaders();
    let effects = world.reserve_at(NEW_LEADER, 6);
    assert_eq!(grant(effects), None, "fetched before it is validated");
    world.lookups.pop().expect("a validation lookup")
}

fn answer_with(world: &mut World, lookup: &Lookup, answer: EpochAnswer) -> Effects<u32> {
    let answers = [(lookup.partition, lookup.epoch, answer)];
    world.run(|machine, now, effects| machine.validated(now, answers, effects))
}

fn truncated(offset: i64, end: Option<(i32, i64)>) -> PartitionError {
    PartitionError::LogTruncated {
        partition: tp(0),
        offset,
        leader_epoch: Some(5),
        end: end.map(|(leader_epoch, offset)| EpochEnd {
            leader_epoch,
            offset,
        }),
    }
}

#[test]
fn position_is_validated_at_a_new_leader_before_fetching_continues() {
    let (world, lookup) = moved(ResetPolicy::Earliest);
    assert_eq!(lookup.sought, Sought::EpochEnd(5));
    assert_eq!(lookup.name, tp(0));
    assert_eq!(
        world.machine.reason(lookup.partition),
        Some(Reason::Validation)
    );
}

/// The expected results follow the Java client's `SubscriptionState.maybeCompleteValidation`.
#[test]
fn leader_epoch_validation_handles_log_truncation_like_the_java_client() {
    use ResetPolicy::{Earliest, None as Nowhere};
    let lookup_at_the_beginning = Some(Sought::End(ResetTo::Earliest));
    // Columns: reset policy and leader's response; then the expected fetch offset, lookup and
    // error.
    let table = [
        (Earliest, ends(5, 10), Some(10), None, None),
        (Nowhere, ends(5, 11), Some(10), None, None),
        // The leader returns an older epoch than the requested one, but its end offset is not below
        // the position. As in the Java client, that does not count as a truncation.
        (Earliest, ends(4, 10), Some(10), None, None),
        (Earliest, EpochAnswer::Unsupported, Some(10), None, None),
        (Nowhere, EpochAnswer::Unsupported, Some(10), None, None),
        (Earliest, ends(4, 7), Some(7), None, None),
        (
            Nowhere,
            ends(4, 7),
            None,
            None,
            Some(truncated(10, Some((4, 7)))),
        ),
        (
            Earliest,
            EpochAnswer::Undefined,
            None,
            lookup_at_the_beginning,
            None,
        ),
        (
            Nowhere,
            EpochAnswer::Undefined,
            None,
            None,
            Some(truncated(10, None)),
        ),
    ];
    for (reset, answer, fetched_at, sought, error) in table {
        let (mut world, lookup) = moved(reset);
        let effects = answer_with(&mut world, &lookup, answer);
        let granted = grant(effects).map(|grant| offsets(&grant)[0].0);
        assert_eq!(granted, fetched_at, "{reset:?} {answer:?}");
        let asked = world.lookups.pop().map(|lookup| lookup.sought);
        assert_eq!(asked, sought, "{reset:?} {answer:?}");
        let items = world.take();
        assert_eq!(
            errors(&items).first().copied(),
            error.as_ref(),
            "{reset:?} {answer:?}"
        );
    }
}

/// The position that is published, and later committed, is the divergence offset with the epoch
/// from the leader's response.
#[test]
fn truncation_moves_the_position_to_the_divergence_offset_and_epoch() {
    let (mut world, lookup) = moved(ResetPolicy::Latest);
    let effects = answer_with(&mut world, &lookup, ends(3, 7));
    let is_published = effects.iter().any(|effect| {
        matches!(
            effect,
            Effect::Position {
                offset: Some(7),
                leader_epoch: Some(3),
                ..
            }
        )
    });
    assert!(is_published, "{effects:?}");
    let reported = effects.iter().any(|effect| {
        let end = EpochEnd {
            leader_epoch: 3,
            offset: 7,
        };
        matches!(effect, Effect::Truncated { offset: 10, end: Some(at), .. } if *at == end)
    });
    assert!(reported, "{effects:?}");
}

/// Records fetched before the leader change are delivered first. The reset or the error follows
/// them.
#[test]
fn buffered_records_are_delivered_before_a_log_truncation_rewinds_the_position_or_fails_the_poll() {
    let mut world = read_to_ten(ResetPolicy::Earliest);
    let lookup = move_leader(&mut world);
    let effects = answer_with(&mut world, &lookup, ends(4, 7));
    assert_eq!(grant(effects), None);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 10)]);
    // The position is not rewound while the reader still holds records that were fetched before the
    // truncation.
    let held = vec![world.ids[0]];
    let effects = world.request(held, Vec::new(), None);
    assert_eq!(grant(effects), None);
    let effects = world.request(Vec::new(), Vec::new(), None);
    assert_eq!(offsets(&grant(effects).unwrap()), [(7, false)]);

    let mut world = read_to_ten(ResetPolicy::None);
    let lookup = move_leader(&mut world);
    answer_with(&mut world, &lookup, ends(4, 7));
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 10)]);
    assert_eq!(errors(&world.take()), [&truncated(10, Some((4, 7)))]);
}

/// With `auto.offset.reset=none`, the buffer repeats the validation and reports the truncation each
/// time. Fetching continues after a seek, or if a later leader has the whole log.
#[test]
fn log_truncation_is_reported_repeatedly_and_stops_fetching_if_auto_offset_reset_is_none() {
    let (mut world, mut lookup) = moved(ResetPolicy::None);
    for _ in 0..3 {
        answer_with(&mut world, &lookup, ends(4, 7));
        assert_eq!(errors(&world.take()), [&truncated(10, Some((4, 7)))]);
        assert_eq!(
            grant(world.wait_for_deadline(Duration::from_millis(1200))),
            None
        );
        lookup = world.lookups.pop().expect("another validation lookup");
    }
    let mut better = world.clone();
    let effects = answer_with(&mut better, &lookup, ends(5, 12));
    assert_eq!(offsets(&grant(effects).unwrap()), [(10, false)]);

    let effects = world.seek_to(0, 7);
    assert_eq!(offsets(&grant(effects).unwrap()), [(7, false)]);
    // The response to the validation from before the seek is ignored.
    assert_eq!(answer_with(&mut world, &lookup, EpochAnswer::Undefined), []);
}

#[test]
fn seek_during_leader_epoch_validation_is_fetched_at_once_and_the_validation_result_is_ignored() {
    let (mut world, lookup) = moved(ResetPolicy::Earliest);
    let effects = world.seek_to(0, 3);
    // A seek to a plain offset supplies no leader epoch, so the partition is fetched without
    // validation.
    assert_eq!(offsets(&grant(effects).unwrap()), [(3, false)]);
    assert_eq!(answer_with(&mut world, &lookup, ends(4, 1)), []);
}

#[test]
fn seek_with_a_leader_epoch_is_validated_against_the_leaders_log_before_any_fetch() {
    let mut world = World::new(config(), 1);
    assert_eq!(
        offsets(&world.reserve(Lane::Session).unwrap()),
        [(0, false)]
    );
    world.run(|machine, now, effects| {
        machine.seek_behind(now, &tp(0), 10, 3, effects).unwrap();
    });
    assert_eq!(world.reserve(Lane::Quick), None);
    let lookup = world.lookups.pop().unwrap();
    assert_eq!(lookup.sought, Sought::EpochEnd(3));
    let effects = answer_with(&mut world, &lookup, ends(4, 5));
    assert_eq!(offsets(&grant(effects).unwrap()), [(5, false)]);
}

/// A committed offset that carries a leader epoch is validated against the leader's log, whether
/// the leader or the offset becomes known first.
#[test]
fn a_committed_position_is_validated_before_its_first_fetch() {
    for leader_is_known_first in [false, true] {
        let mut world = World::empty(config());
        world.take();
        let effects = world.run(|machine, now, effects| {
            machine.assign(now, [(tp(0), Start::Committed)], effects);
        });
        let asked = effects.iter().find_map(|effect| match effect {
            Effect::LookupCommitted(lookup) => Some(lookup.clone()),
            _ => None,
        });
        let asked = asked.unwrap();
        if leader_is_known_first {
            assert_eq!(grant(world.reserve_at(NODE, 4)), None);
        }
        let committed = CommittedOffset {
            offset: 100,
            leader_epoch: Some(3),
        };
        world.run(|machine, now, effects| {
            let found = [(asked.partition, asked.epoch, Some(committed))];
            machine.committed_found(now, found, effects);
        });
        assert_eq!(grant(world.reserve_at(NODE, 4)), None);
        let lookup = world.lookups.pop().unwrap();
        assert_eq!(lookup.sought, Sought::EpochEnd(3));
        let effects = answer_with(&mut world, &lookup, ends(3, 90));
        assert_eq!(offsets(&grant(effects).unwrap()), [(90, false)]);
    }
}

#[test]
fn position_from_list_offsets_needs_no_leader_epoch_validation() {
    let mut world = World::empty(config());
    world.run(|machine, now, effects| machine.assign(now, [(tp(0), Start::Reset)], effects));
    let lookup = world.lookups.pop().unwrap();
    for leader_epoch in [3, 4] {
        world.reserve_at(NODE, leader_epoch);
        assert_eq!(world.lookups.pop(), None);
    }
    let found = [(lookup.partition, lookup.epoch, 40)];
    let effects = world.run(|machine, _, effects| machine.position_found(found, effects));
    assert_eq!(offsets(&grant(effects).unwrap()), [(40, false)]);
    assert_eq!(world.lookups.pop(), None);
}

/// The leader epoch can rise without a leader change. Requests in flight were then sent with the
/// old epoch.
#[test]
fn new_leader_epoch_invalidates_the_fetch_or_validation_in_flight() {
    let (mut world, first) = World::fetching(1);
    let second = grant(world.done(&first, vec![data(&first.asks[0], 10, 100)]));
    let second = second.or_else(|| world.reserve(Lane::Session)).unwrap();
    world.reserve_at(NODE, 6);
    let old = world.lookups.pop().unwrap();
    world.done(&second, vec![data(&second.asks[0], 10, 100)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 10)]);
    world.reserve_at(NODE, 7);
    let new = world.lookups.pop().unwrap();
    assert_eq!(answer_with(&mut world, &old, EpochAnswer::Undefined), []);
    let effects = answer_with(&mut world, &new, ends(5, 10));
    assert_eq!(offsets(&grant(effects).unwrap()), [(10, false)]);
}

/// A partition that backs off after FENCED_LEADER_EPOCH becomes fetchable as soon as the planner
/// reports the new leader epoch.
#[test]
fn backoff_after_fenced_leader_epoch_ends_as_soon_as_the_new_leader_epoch_is_known() {
    const FENCED_LEADER_EPOCH: i16 = 74;
    let (mut world, first) = World::fetching(1);
    let refused = vec![error(&first.asks[0], FENCED_LEADER_EPOCH)];
    world.done(&first, refused);
    assert_eq!(world.reserve(Lane::Quick), None);
    // No record was fetched, so there is no epoch to validate.
    world.reserve_at(NODE, 6);
    assert_eq!(world.lookups.pop(), None);
    assert!(world.machine.reason(world.ids[0]) != Some(Reason::Backoff));
}

/// A broker can report a divergence in a Fetch response, without a validation request.
#[test]
fn diverging_epoch_in_a_fetch_response_rewinds_the_position_to_the_divergence_offset() {
    let mut world = read_to_ten(ResetPolicy::Earliest);
    world.take();
    world.take();
    let second = world.reserve(Lane::Session).unwrap();
    let mut reply = data(&second.asks[0], 0, 0);
    reply.diverging = Some(EpochEnd {
        leader_epoch: 4,
        offset: 8,
    });
    world.done(&second, vec![reply]);
    let third = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&third), [(8, false)]);
    // A divergence offset equal to the fetch position means that no fetched record was lost, so the
    // response's records are accepted.
    let mut reply = data(&third.asks[0], 5, 50);
    reply.diverging = Some(EpochEnd {
        leader_epoch: 4,
        offset: 8,
    });
    world.done(&third, vec![reply]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 8, 13)]);
}

/// After a log truncation, the position is rewound only when the leased records have been
/// delivered, which the buffer learns from the next take. So the reader must send that take as a
/// message, instead of storing it in shared memory without waking the actor.
#[test]
fn reader_must_wake_the_buffer_on_its_next_take_while_a_log_truncation_is_pending() {
    let mut world = read_to_ten(ResetPolicy::Earliest);
    world.take();
    let second = world.reserve(Lane::Session).unwrap();
    assert!(world.machine.take_would_wait());
    let mut reply = data(&second.asks[0], 0, 0);
    reply.diverging = Some(EpochEnd {
        leader_epoch: 4,
        offset: 8,
    });
    world.done(&second, vec![reply]);
    assert!(!world.machine.take_would_wait());
    world.take();
    assert!(world.machine.take_would_wait());
}

/// Evicting a paused partition's records rewinds both its position and that position's leader
/// epoch.
#[test]
fn evicting_buffered_records_rewinds_the_fetch_position_and_its_leader_epoch() {
    let (mut world, first) = World::fetching(2);
    world.done(&first, vec![data(&first.asks[0], 10, 100)]);
    world.take();
    let second = world.reserve(Lane::Session).unwrap();
    let mut reply = data(&second.asks[0], 10, 100);
    if let Some(fetched) = &mut reply.fetched {
        fetched.leader_epoch = Some(6);
    }
    world.done(&second, vec![reply]);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    let starving = vec![world.ids[1]];
    assert!(world.machine.should_evict_for(starving.into_iter()));
    assert_eq!(world.machine.make_room(1), 100);
    world.move_leaders();
    world.reserve_at(NEW_LEADER, 7);
    assert_eq!(world.lookups.pop().unwrap().sought, Sought::EpochEnd(5));
}

/// The log is truncated at offset 7, within the buffered offsets 0 to 9 of a paused partition.
/// Evicting those records rewinds the position to 0, so fetching resumes at 0 and not at 7.
#[test]
fn evicted_records_are_refetched_from_their_first_offset_even_after_a_log_truncation() {
    let (mut world, first) = World::fetching(2);
    world.done(&first, vec![data(&first.asks[0], 10, 100)]);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    world.move_leaders();
    world.reserve_at(NEW_LEADER, 6);
    let lookup = world.lookups.pop().unwrap();
    answer_with(&mut world, &lookup, ends(5, 7));
    let starving = vec![world.ids[1]];
    assert!(world.machine.should_evict_for(starving.into_iter()));
    assert_eq!(world.machine.make_room(1), 100);
    assert_eq!(world.take(), []);
    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    let candidates = world.ids.iter().map(|&partition| Candidate {
        partition,
        leader_epoch: 6,
    });
    let candidates = candidates.collect();
    let effects = world.run(|machine, _, effects| {
        machine.reserve(NEW_LEADER, Lane::Quick, 2, candidates, false, effects);
    });
    assert_eq!(offsets(&grant(effects).unwrap()), [(0, false)]);
}
