//! Tests of which lane fetches which partitions, and when.

use super::*;

/// Fills partition 0 to its prefetch limit (2 MiB) with two responses, while partition 1 has no
/// records. Lane 1 is then offered again, but gets no request because of that limit.
pub(super) fn hot_at_credit(world: &mut World) {
    let first = world.reserve(Lane::Session).unwrap();
    world.done(
        &first,
        vec![data(&first.asks[0], 10, MIB), data(&first.asks[1], 0, 0)],
    );
    let second = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&second), [(10, false), (0, false)]);
    world.done(&second, vec![data(&second.asks[0], 10, MIB)]);
    assert_eq!(world.reserve(Lane::Session), None);
}

#[test]
fn other_partitions_are_fetched_on_the_quick_lane_while_one_is_at_its_prefetch_limit() {
    let mut world = World::new(config(), 2);
    hot_at_credit(&mut world);
    let quiet = world.reserve(Lane::Quick).unwrap();
    assert_eq!(quiet.max_wait, MaxWait::Full);
    assert_eq!(offsets(&quiet), [(0, false)]);
    assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::Credit));
    assert_eq!(world.machine.reason(world.ids[1]), Some(Reason::InFlight));

    // A take frees the credit of partition 0, so lane 1 fetches it again. Lane 1 parks partition 1,
    // for which lane 2 is still polling.
    let effects = world.request(Vec::new(), Vec::new(), None);
    let resumed = grant(effects).unwrap();
    assert_eq!(resumed.lane, Lane::Session);
    assert_eq!(offsets(&resumed), [(20, false), (0, true)]);
    assert_eq!(resumed.asks[1].max_bytes, 0);

    // Records that a response contains for a parked partition are ignored.
    let stray = data(&resumed.asks[1], 5, 50);
    world.done(&resumed, vec![stray]);
    assert_eq!(world.machine.reason(world.ids[1]), Some(Reason::InFlight));
}

/// If the application never takes records, a partition stays at its prefetch limit. Lane 1 then
/// sends nothing, while lane 2 polls for the other partition indefinitely. The machine's memory use
/// must not grow meanwhile.
#[test]
fn buffers_bookkeeping_does_not_grow_while_a_partition_stays_at_its_prefetch_limit() {
    let mut world = World::new(config(), 2);
    let candidates = world.candidates();
    let offer = |world: &mut World, lane| {
        let candidates = crate::Candidates::clone(&candidates);
        grant(world.run(|machine, _, effects| {
            machine.reserve(NODE, lane, 1, candidates, false, effects);
        }))
    };
    for _ in 0..2 {
        let granted = offer(&mut world, Lane::Session).unwrap();
        let replies = granted.asks.iter().zip([MIB, 0]);
        let replies = replies.map(|(ask, bytes)| data(ask, 10, bytes));
        world.done(&granted, replies.collect());
    }
    assert_eq!(offer(&mut world, Lane::Session), None);
    let poll = |world: &mut World, times| {
        for _ in 0..times {
            let quiet = offer(world, Lane::Quick).unwrap();
            world.done(&quiet, vec![data(&quiet.asks[0], 0, 0)]);
        }
        format!("{:?}", world.machine).len()
    };
    let (first, last) = (poll(&mut world, 1000), poll(&mut world, 8000));
    // The state's size is measured as the length of its debug output. The margin of 100 characters
    // allows for counters that have gained digits.
    assert!(last < first + 100, "{first} {last}");
}

#[test]
fn session_lane_sends_no_fetch_while_one_of_its_partitions_is_at_its_prefetch_limit() {
    let mut world = World::new(config(), 2);
    hot_at_credit(&mut world);
    // Lane 2 is not offered, so partition 1 is not fetched either. Lane 1 cannot just omit
    // partition 0, which is at its prefetch limit, because the fetch session would fetch it again
    // from its previous offset (I5).
    assert_eq!(world.machine.reason(world.ids[1]), Some(Reason::Credit));
}

#[test]
fn pausing_a_partition_at_its_prefetch_limit_lets_the_session_lane_fetch_the_others_again() {
    let mut world = World::new(config(), 2);
    hot_at_credit(&mut world);
    let effects = world.run(|machine, _, effects| {
        machine.pause([&tp(0)], true, effects).unwrap();
    });
    let granted = grant(effects).unwrap();
    assert_eq!(granted.lane, Lane::Session);
    assert_eq!(offsets(&granted), [(0, false)]);
}

#[test]
fn paused_partition_is_not_fetched_until_it_is_resumed() {
    let mut world = World::new(config(), 1);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    assert_eq!(world.reserve(Lane::Session), None);
    let effects = world.run(|machine, _, effects| {
        machine.pause([&tp(0)], false, effects).unwrap();
    });
    assert_eq!(grants(effects).len(), 1);
}

#[test]
fn resuming_an_unpaused_partition_does_nothing() {
    let (mut world, first) = World::fetching(1);
    let effects = world.run(|machine, _, effects| {
        machine.pause([&tp(0)], false, effects).unwrap();
    });
    assert_eq!(effects, []);
    world.done(&first, vec![data(&first.asks[0], 3, 3)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 3)]);
}

#[test]
fn partition_resumed_during_a_long_poll_is_fetched_at_once_on_the_quick_lane() {
    let mut world = World::new(config(), 2);
    world.run(|machine, _, effects| machine.pause([&tp(1)], true, effects).unwrap());
    let first = world.reserve(Lane::Session).unwrap();
    assert_eq!(world.reserve(Lane::Quick), None);
    let effects = world.run(|machine, _, effects| {
        machine.pause([&tp(1)], false, effects).unwrap();
    });
    let quick = grant(effects).unwrap();
    assert_eq!((quick.lane, quick.max_wait), (Lane::Quick, MaxWait::Zero));
    // The response is empty. The partition is not in lane 1's long poll, so lane 2 sends a short
    // poll for it.
    world.done(&quick, vec![data(&quick.asks[0], 0, 0)]);
    let polls = world.reserve(Lane::Quick).unwrap();
    assert_eq!(polls.max_wait, MaxWait::Short);
    // Lane 1's long poll ends while lane 2 still polls for the resumed partition. Lane 1's next
    // request has a short wait, so that it can soon take that partition over.
    world.done(&first, Vec::new());
    let second = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&second), [(0, false), (0, true)]);
    assert_eq!(second.max_wait, MaxWait::Short);
    world.done(&polls, vec![data(&polls.asks[0], 0, 0)]);
    assert_eq!(world.reserve(Lane::Quick), None);
    assert_eq!(
        world.machine.reason(world.ids[1]),
        Some(Reason::NextRequest)
    );
    world.done(&second, Vec::new());
    let third = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&third), [(0, false), (0, false)]);
    assert_eq!(third.max_wait, MaxWait::Full);
    assert_eq!(world.machine.reason(world.ids[1]), Some(Reason::InFlight));
}

#[test]
fn partition_resumed_while_both_lanes_are_busy_is_fetched_as_soon_as_the_quick_lane_is_idle() {
    let mut world = World::new(config(), 3);
    world.run(|machine, _, effects| machine.pause([&tp(1), &tp(2)], true, effects).unwrap());
    world.reserve(Lane::Session).unwrap();
    world.reserve(Lane::Quick);
    let effects = world.run(|machine, _, effects| {
        machine.pause([&tp(1)], false, effects).unwrap();
    });
    let first = grant(effects).unwrap();
    world.done(&first, vec![data(&first.asks[0], 0, 0)]);
    let polls = world.reserve(Lane::Quick).unwrap();
    assert_eq!(polls.max_wait, MaxWait::Short);
    world.run(|machine, _, effects| machine.pause([&tp(2)], false, effects).unwrap());
    world.done(&polls, vec![data(&polls.asks[0], 0, 0)]);
    // The request contains a newly resumed partition, so its maximum wait is zero.
    let both = world.reserve(Lane::Quick).unwrap();
    assert_eq!((both.asks.len(), both.max_wait), (2, MaxWait::Zero));
}

#[test]
fn quick_lane_does_not_long_poll_a_partition_whose_high_watermark_is_unknown() {
    let mut world = World::new(config(), 3);
    world.run(|machine, _, effects| machine.pause([&tp(2)], true, effects).unwrap());
    hot_at_credit(&mut world);
    world.run(|machine, _, effects| machine.pause([&tp(2)], false, effects).unwrap());
    // To park the resumed partition while lane 2 fetches it, lane 1 needs its high watermark, which
    // is not known yet. So lane 2's first request has a maximum wait of zero, to learn that
    // watermark quickly.
    let first = world.reserve(Lane::Quick).unwrap();
    assert_eq!((first.asks.len(), first.max_wait), (2, MaxWait::Zero));
    let replies = first.asks.iter().map(|ask| data(ask, 0, 0)).collect();
    world.done(&first, replies);
    let second = world.reserve(Lane::Quick).unwrap();
    assert_eq!((second.asks.len(), second.max_wait), (2, MaxWait::Full));
}

/// Seeks partition 0 during a long poll of lane 1, and returns the resulting grant for lane 2.
fn sought(world: &mut World) -> Grant {
    world.reserve(Lane::Session).unwrap();
    assert_eq!(world.reserve(Lane::Quick), None);
    let effects = world.seek_to(0, 50);
    grant(effects).unwrap()
}

/// The quick lane does repeat a request that was never sent, or whose response the consumer
/// discarded unread.
#[test]
fn quick_lane_does_not_repeat_a_failed_fetch_request() {
    for (outcome, asked_again) in [
        (Outcome::Abandoned, true),
        (Outcome::Discarded, true),
        // After a failure, lane 2 does not try again and leaves the partition to lane 1. A broken
        // second connection would otherwise be retried endlessly.
        (Outcome::Failed, false),
    ] {
        let mut world = World::new(config(), 1);
        let quick = sought(&mut world);
        world.run(|machine, now, effects| {
            machine.done(now, quick.ticket, outcome.clone(), 0, effects);
        });
        assert_eq!(
            world.reserve(Lane::Quick).is_some(),
            asked_again,
            "{outcome:?}"
        );
    }
}

/// After a Fetch error, the quick lane retries the partition. The partition stays on that lane if
/// the retry was never sent, or if the consumer discarded its response unread.
#[test]
fn i8_session_lane_takes_over_a_partition_whose_retry_on_the_quick_lane_fails() {
    for (outcome, lane) in [
        (Outcome::Abandoned, Lane::Quick),
        (Outcome::Discarded, Lane::Quick),
        (Outcome::Failed, Lane::Session),
    ] {
        let (mut world, first) = World::fetching(1);
        world.done(&first, vec![error(&first.asks[0], 6)]);
        world.wait_for_deadline(Duration::from_secs(1));
        assert_eq!(world.reserve(Lane::Session), None);
        let trial = world.reserve(Lane::Quick).unwrap();
        let effects = world.run(|machine, now, effects| {
            machine.done(now, trial.ticket, outcome.clone(), 0, effects);
        });
        let again = grant(effects).or(world.reserve(Lane::Quick));
        assert_eq!(again.map(|grant| grant.lane), Some(lane), "{outcome:?}");
    }
}

#[test]
fn memory_shortage_is_reported_as_the_reason_for_not_fetching_only_if_a_lane_is_available() {
    // Partition 0 is resumed while lane 1 is busy. Lane 2 would fetch it if there were memory.
    let mut world = World::new(
        BufferConfig {
            buffer_memory: 3 << 20,
            ..config()
        },
        2,
    );
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    let first = world.reserve(Lane::Session).unwrap();
    world.reserve(Lane::Quick);
    world.machine.charge(3 << 20);
    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::Budget));
    world.run(|machine, _, effects| machine.withdraw(NODE, Lane::Quick, effects));
    assert_eq!(
        world.machine.reason(world.ids[0]),
        Some(Reason::NextRequest)
    );

    // Partition 0 now gets a Fetch error. Only lane 2 retries it, so the reported reason must
    // describe lane 2.
    world.release(3 << 20);
    world.done(&first, Vec::new());
    let second = world.reserve(Lane::Session).unwrap();
    let replies = vec![error(&second.asks[0], 6), data(&second.asks[1], 1, 100)];
    world.done(&second, replies);
    world.wait_for_deadline(Duration::from_secs(1));
    assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::NoNode));
    world.machine.charge(3 << 20);
    assert_eq!(world.reserve(Lane::Quick), None);
    assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::Budget));
}

#[test]
fn quick_lane_keeps_fetching_a_partition_that_returns_records_while_the_session_lane_is_busy() {
    let mut world = World::new(config(), 1);
    world.reserve(Lane::Session).unwrap();
    world.reserve(Lane::Quick);
    let sought = world.seek_to(0, 50);
    let quick = grant(sought).unwrap();
    world.done(&quick, vec![data(&quick.asks[0], 10, 100)]);
    let again = world.reserve(Lane::Quick).unwrap();
    assert_eq!(offsets(&again), [(60, false)]);
}

#[test]
fn session_lane_waits_for_the_quick_lanes_first_fetch_after_a_seek() {
    let (mut world, first) = World::fetching(2);
    world.reserve(Lane::Quick);
    let sought = world.seek_to(0, 50);
    let quick = grant(sought).unwrap();
    world.done(&first, Vec::new());
    assert_eq!(world.reserve(Lane::Session), None);
    let granted = grant(world.done(&quick, vec![data(&quick.asks[0], 0, 0)])).unwrap();
    assert_eq!(granted.lane, Lane::Session);
    assert_eq!(offsets(&granted), [(50, false), (0, false)]);
}

#[test]
fn quick_lane_is_not_used_while_the_session_lane_can_fetch_all_partitions() {
    let mut world = World::new(config(), 1);
    assert_eq!(world.reserve(Lane::Quick), None);
    assert!(world.reserve(Lane::Session).is_some());
}

#[test]
fn i2_lane_gets_no_second_request_while_one_is_in_flight() {
    let (mut world, first) = World::fetching(1);
    assert_eq!(world.reserve(Lane::Session), None);
    assert!(grant(world.done(&first, Vec::new())).is_some());
}

#[test]
fn withdrawn_lane_offer_is_not_granted() {
    let mut world = World::empty(config());
    assert_eq!(world.reserve(Lane::Session), None);
    world.assign(1);
    world.run(|machine, _, effects| machine.withdraw(NODE, Lane::Session, effects));
    let effects = world.seek_to(0, 1);
    assert_eq!(grants(effects), []);
}

#[test]
fn fetch_policy_decides_whether_a_partition_with_buffered_records_is_fetched_again() {
    // Columns: policy, and the (offset, max bytes) entries of lane 1's request while partition 0 is
    // buffered.
    let table: [(Policy, &[(i64, i32)]); 5] = [
        (Policy::ReadAhead, &[(10, 1 << 20), (0, 1 << 20)]),
        (Policy::OmitBuffered, &[(0, 1 << 20)]),
        (Policy::StopWhileBuffered, &[]),
        (Policy::MaxBytesOne, &[(10, 1), (0, 1 << 20)]),
        (Policy::SkipNode, &[]),
    ];
    for (policy, expected) in table {
        let mut world = World::new(BufferConfig { policy, ..config() }, 2);
        let first = world.reserve(Lane::Session).unwrap();
        world.done(
            &first,
            vec![data(&first.asks[0], 10, 100), data(&first.asks[1], 0, 0)],
        );
        let granted = world.reserve(Lane::Session);
        let asked: Vec<_> = granted
            .iter()
            .flat_map(|grant| grant.asks.iter())
            .map(|ask| (ask.offset, ask.max_bytes))
            .collect();
        assert_eq!(asked, expected, "{policy:?}");
        if granted.is_none() {
            // Leased records still count as buffered until the reader has finished them.
            let holding = vec![world.ids[0]];
            assert_eq!(grants(world.request(Vec::new(), Vec::new(), None)), []);
            assert_eq!(grants(world.request(holding, Vec::new(), None)), []);
            assert_eq!(grants(world.request(Vec::new(), Vec::new(), None)).len(), 1);
        }
    }
}

/// Checks the maximum wait of lane 1's request when the node has rejected a fetch session. The wait
/// is extended only if `fetch.min.bytes` is 1 and the quick lane is enabled, because it could
/// otherwise delay records.
#[test]
fn long_poll_may_exceed_fetch_max_wait_if_the_broker_declines_to_create_a_fetch_session() {
    // Columns: `fetch.min.bytes`, policy, whether the session was rejected, expected maximum wait.
    let table = [
        (1, Policy::ReadAhead, true, MaxWait::Patient),
        (1, Policy::ReadAhead, false, MaxWait::Full),
        // A longer wait would delay records smaller than `fetch.min.bytes`.
        (2, Policy::ReadAhead, true, MaxWait::Full),
        // The `SkipNode` policy never uses lane 2. A partition that is resumed or repositioned
        // would have to wait for lane 1's long poll to end, so that poll is not extended.
        (1, Policy::SkipNode, true, MaxWait::Full),
    ];
    for (fetch_min_bytes, policy, refused, wait) in table {
        let mut world = World::new(
            BufferConfig {
                fetch_min_bytes,
                policy,
                ..config()
            },
            2,
        );
        let granted = world.reserve_of(Lane::Session, refused).unwrap();
        assert_eq!(
            granted.max_wait, wait,
            "{fetch_min_bytes} {policy:?} {refused}"
        );
    }
}

#[test]
fn i8_fetch_after_a_seek_does_not_wait_for_the_session_lanes_long_poll_to_end() {
    let mut world = World::new(config(), 2);
    let first = world.reserve_of(Lane::Session, true).unwrap();
    world.reserve(Lane::Quick);
    let sought = world.seek_to(0, 50);
    let mut quick = grant(sought).unwrap();
    for wait in [MaxWait::Zero, MaxWait::Full, MaxWait::Full] {
        assert_eq!(
            (quick.lane, quick.max_wait, offsets(&quick)),
            (Lane::Quick, wait, vec![(50, false)])
        );
        world.done(&quick, vec![data(&quick.asks[0], 0, 0)]);
        quick = world.reserve(Lane::Quick).unwrap();
    }
    // Lane 1's request ends while lane 2 still polls for partition 0. Lane 1's next request has a
    // short wait, so that it can soon take partition 0 back.
    world.done(&first, Vec::new());
    let second = world.reserve_of(Lane::Session, true).unwrap();
    assert_eq!(second.max_wait, MaxWait::Short);
    world.done(&quick, vec![data(&quick.asks[0], 0, 0)]);
    assert_eq!(world.reserve(Lane::Quick), None);
    world.done(&second, Vec::new());
    let whole = world.reserve_of(Lane::Session, true).unwrap();
    assert_eq!(
        (whole.max_wait, offsets(&whole)),
        (MaxWait::Patient, vec![(50, false), (0, false)])
    );
}
