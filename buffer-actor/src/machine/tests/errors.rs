//! Tests of how a partition's error affects that partition and the others.

use super::*;

#[test]
fn unknown_partition_error_from_the_metadata_actor_ends_a_waiting_poll_at_once() {
    let mut world = World::new(config(), 2);
    let waits = Some(Duration::from_secs(60));
    assert_eq!(answer(world.request(Vec::new(), Vec::new(), waits)), None);
    let missing = PartitionError::UnknownPartition { partition: tp(1) };
    let reported = world.run(|machine, now, effects| {
        machine.report_error(now, &tp(1), missing.clone(), effects);
    });
    assert_eq!(answer(reported), Some(vec![Item::Error(missing)]));
}

/// The error code also decides whether metadata is refreshed, as for a leader error, and whether
/// `poll` returns the error, as for an authorization failure.
#[test]
fn partition_with_a_fetch_error_is_retried_after_a_backoff_while_others_continue() {
    // Columns: error code, whether metadata is refreshed, whether the application gets the error,
    // longest backoff in ms.
    let table = [
        (6, true, false, 120),
        (9, true, false, 120),
        (56, true, false, 120),
        (74, true, false, 120),
        (78, true, false, 120),
        (3, true, false, 1200),
        (100, true, false, 1200),
        (103, true, false, 1200),
        (75, true, false, 120),
        (-1, false, false, 120),
        (29, false, true, 1200),
        (2, false, true, 1200),
        (42, false, true, 1200),
        (4242, false, false, 120),
    ];
    for (code, refresh, reported, backoff_ms) in table {
        let (mut world, first) = World::fetching(2);
        let replies = vec![error(&first.asks[0], code), data(&first.asks[1], 3, 30)];
        let effects = world.done(&first, replies);
        let refreshed = effects
            .iter()
            .any(|effect| matches!(effect, Effect::RefreshMetadata(..)));
        assert_eq!(refreshed, refresh, "{code}");
        let items = world.take();
        assert_eq!(errors(&items).len(), usize::from(reported), "{code}");
        assert_eq!(
            items.len(),
            1 + usize::from(reported),
            "the other partition's records"
        );
        // During its backoff, the partition is left out of the node's long poll.
        let second = world.reserve(Lane::Session).unwrap();
        assert_eq!(second.asks.len(), 1, "{code}");
        world.reserve(Lane::Quick);
        // After the backoff, lane 2 retries the same offset, apart from the other partition.
        let retried = grant(world.wait_for_deadline(Duration::from_millis(backoff_ms))).unwrap();
        assert_eq!(
            (retried.lane, retried.max_wait),
            (Lane::Quick, MaxWait::Zero)
        );
        assert_eq!(offsets(&retried), [(0, false)]);
        // After a successful response on lane 2, lane 1 fetches the partition again.
        world.done(&retried, vec![data(&retried.asks[0], 0, 0)]);
        world.done(&second, Vec::new());
        assert_eq!(
            world.reserve(Lane::Session).unwrap().asks.len(),
            2,
            "{code}"
        );
    }
}

/// The position is reset, unless `auto.offset.reset` is `none`. In that case the error is reported
/// repeatedly.
#[test]
fn offset_out_of_range_is_handled_according_to_auto_offset_reset() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![error(&first.asks[0], 1)]);
    let lookup = world.lookups.pop().unwrap();
    assert_eq!(lookup.sought, Sought::End(ResetTo::Earliest));
    assert_eq!(world.take(), []);
    let found = [(lookup.partition, lookup.epoch, 40)];
    world.reserve(Lane::Session);
    let effects = world.run(|machine, _, effects| machine.position_found(found, effects));
    assert_eq!(offsets(&grant(effects).unwrap()), [(40, false)]);

    let none = BufferConfig {
        reset: ResetPolicy::None,
        ..config()
    };
    let mut world = World::new(none, 1);
    let mut asked = world.reserve(Lane::Session).unwrap();
    for _ in 0..3 {
        world.done(&asked, vec![error(&asked.asks[0], 1)]);
        let expected = PartitionError::OffsetOutOfRange {
            partition: tp(0),
            offset: 0,
        };
        assert_eq!(errors(&world.take()), [&expected]);
        assert_eq!(world.take(), []);
        world.reserve(Lane::Session);
        world.reserve(Lane::Quick);
        let begin = world.now;
        // A partition that is recovering from an error is retried on lane 2, even though lane 1 is
        // idle.
        let effects = world.wait_for_deadline(Duration::from_millis(1200));
        assert!(world.now - begin >= Duration::from_millis(800));
        asked = grant(effects).expect("a retry after the backoff");
    }
}

/// The position is out of range now, but the records fetched earlier are still delivered in order.
#[test]
fn after_offset_out_of_range_buffered_records_are_delivered_before_the_position_is_reset() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 3, 30)]);
    let second = world.reserve(Lane::Session).unwrap();
    world.done(&second, vec![error(&second.asks[0], 1)]);
    world.reserve(Lane::Session);
    world.reserve(Lane::Quick);
    assert_eq!(world.lookups, []);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 3)]);
    // This second take ends the reader's lease, from which the buffer learns that the records were
    // delivered.
    assert_eq!(world.take(), []);
    let again = grant(world.wait_for_deadline(Duration::from_millis(1200))).unwrap();
    assert_eq!(offsets(&again), [(3, false)]);
    world.done(&again, vec![error(&again.asks[0], 1)]);
    assert_eq!(world.lookups.len(), 1);
}

#[test]
fn repeated_offset_resets_after_out_of_range_errors_use_exponential_backoff() {
    let mut world = World::new(config(), 1);
    let mut asked = world.reserve(Lane::Session).unwrap();
    for attempt in 0..5_u32 {
        world.done(&asked, vec![error(&asked.asks[0], 1)]);
        let lookup = world.lookups.pop().unwrap();
        let found = [(lookup.partition, lookup.epoch, 40)];
        world.reserve(Lane::Session);
        world.reserve(Lane::Quick);
        let mut effects = world.run(|machine, _, effects| machine.position_found(found, effects));
        let begin = world.now;
        asked = loop {
            if let Some(grant) = grant(effects) {
                break grant;
            }
            effects = world.wait_for_deadline(Duration::from_millis(1200));
        };
        // The fetch after the first reset has no backoff. Those after the next resets wait 0.2,
        // 0.4, 0.8 and 1 s, with 20 % jitter.
        let least = [0, 160, 320, 640, 800][attempt as usize];
        assert!(
            world.now - begin >= Duration::from_millis(least),
            "{attempt}"
        );
        assert_eq!(offsets(&asked), [(40, false)]);
    }
    // A successful response resets the backoff.
    let asked = grant(world.done(&asked, vec![data(&asked.asks[0], 50, 100)])).unwrap();
    world.take();
    // The second take ends the lease, because an offset reset would otherwise be postponed until
    // those records are delivered.
    world.take();
    world.done(&asked, vec![error(&asked.asks[0], 1)]);
    assert_eq!(world.machine.poll_timeout(), None);
}

#[test]
fn seek_during_an_offset_reset_lookup_wins_over_the_lookup_result() {
    let mut world = World::empty(config());
    world.run(|machine, now, effects| machine.assign(now, [(tp(0), Start::Reset)], effects));
    let lookup = world.lookups.pop().unwrap();
    world.seek_to(0, 237);
    let found = [(lookup.partition, lookup.epoch, 5)];
    world.run(|machine, _, effects| machine.position_found(found, effects));
    assert_eq!(
        offsets(&world.reserve(Lane::Session).unwrap()),
        [(237, false)]
    );
}

#[test]
fn partition_without_a_position_fails_polls_until_a_seek_if_auto_offset_reset_is_none() {
    let mut world = World::empty(BufferConfig {
        reset: ResetPolicy::None,
        ..config()
    });
    world.run(|machine, now, effects| machine.assign(now, [(tp(0), Start::Reset)], effects));
    let expected = PartitionError::NoOffsetForPartition { partition: tp(0) };
    assert_eq!(errors(&world.take()), [&expected]);
    assert_eq!(world.take(), []);
    world.wait_for_deadline(Duration::from_millis(1200));
    assert_eq!(errors(&world.take()), [&expected]);
    // After a seek, the partition has a position, so it is fetched and the missing-position error
    // is not repeated.
    world.seek_to(0, 1);
    assert_eq!(
        offsets(&world.reserve(Lane::Session).unwrap()),
        [(1, false)]
    );
    assert_eq!(world.machine.poll_timeout(), None);
}

#[test]
fn no_offset_for_partition_error_keeps_repeating_after_a_leader_change() {
    let mut world = World::empty(BufferConfig {
        reset: ResetPolicy::None,
        ..config()
    });
    world.run(|machine, now, effects| machine.assign(now, [(tp(0), Start::Reset)], effects));
    assert_eq!(errors(&world.take()).len(), 1);
    world.move_leaders();
    world.reserve_at(NodeId(2), 6);
    for _ in 0..2 {
        world.wait_for_deadline(Duration::from_millis(1200));
        assert_eq!(errors(&world.take()).len(), 1);
    }
}

#[test]
fn records_and_errors_are_delivered_in_arrival_order() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 3, 30)]);
    let second = world.reserve(Lane::Session).unwrap();
    world.done(&second, vec![error(&second.asks[0], 29)]);
    world.reserve(Lane::Session);
    world.reserve(Lane::Quick);
    let third = grant(world.wait_for_deadline(Duration::from_millis(1200))).unwrap();
    world.done(&third, vec![data(&third.asks[0], 5, 50)]);
    let first = world.take();
    assert_eq!(spans(&world, &first), [(0, 0, 3)]);
    assert_eq!(errors(&world.take()).len(), 1);
    let last = world.take();
    assert_eq!(spans(&world, &last), [(0, 3, 8)]);
}

/// Returns the error that follows three consecutive responses with a truncated batch. The batch's
/// length field claims `needed` bytes; 0 means unknown.
fn error_after_three_truncated_responses(needed: u64) -> PartitionError {
    let mut world = World::new(config(), 2);
    let cut = |ask: &Ask| {
        let mut reply = data(ask, 0, 100);
        if let Some(fetched) = &mut reply.fetched {
            fetched.flaw = Flaw::NoWholeBatch { needed };
        }
        reply
    };
    let first = world.reserve(Lane::Session).unwrap();
    let mut effects = world.done(&first, vec![cut(&first.asks[0])]);
    world.reserve(Lane::Session).unwrap();
    for _ in 0..2 {
        assert_eq!(world.take(), []);
        world.reserve(Lane::Quick);
        let retried = grant(world.wait_for_deadline(Duration::from_millis(500))).unwrap();
        // The partition is requested alone, so that the broker can return its first batch whole
        // (KIP-74).
        assert_eq!(retried.asks.len(), 1);
        effects = world.done(&retried, vec![cut(&retried.asks[0])]);
    }
    assert!(effects.contains(&Effect::Changed));
    errors(&world.take())[0].clone()
}

#[test]
fn three_responses_with_only_a_truncated_batch_cause_a_record_too_large_error() {
    let expected = PartitionError::RecordTooLarge {
        partition: tp(0),
        offset: 0,
        needed: 5_000_000,
        allowed: 1 << 20,
    };
    assert_eq!(error_after_three_truncated_responses(5_000_000), expected);
}

#[test]
fn three_responses_with_a_truncated_batch_of_unknown_size_cause_a_no_progress_error() {
    let expected = PartitionError::NoProgress {
        partition: tp(0),
        offset: 0,
    };
    assert_eq!(error_after_three_truncated_responses(0), expected);
}

#[test]
fn nothing_is_fetched_after_a_corrupt_batch_until_the_application_seeks() {
    let (mut world, first) = World::fetching(1);
    let mut reply = data(&first.asks[0], 3, 300);
    if let Some(fetched) = &mut reply.fetched {
        fetched.flaw = Flaw::Corrupt;
    }
    world.done(&first, vec![reply]);
    assert_eq!(world.reserve(Lane::Session), None);
    assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::Blocked));
    // The valid records before the corrupt batch are delivered.
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 3)]);
    let effects = world.seek_to(0, 4);
    assert_eq!(offsets(&grant(effects).unwrap()), [(4, false)]);
}

#[test]
fn partition_is_not_fetched_after_the_reader_reports_an_undecodable_batch() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 3, 300)]);
    world.take();
    let second = world.reserve(Lane::Session).unwrap();
    world.done(&second, vec![data(&second.asks[0], 3, 300)]);
    let id = world.ids[0];
    let epoch = first.asks[0].epoch;
    world.run(|machine, _, effects| machine.block(id, epoch, effects));
    assert_eq!(
        world.take(),
        [],
        "records after the unreadable batch are dropped"
    );
    assert_eq!(world.reserve(Lane::Session), None);
    // The reader's report of an undecodable batch is ignored if that batch was fetched before the
    // latest seek.
    world.seek_to(0, 9);
    world.run(|machine, _, effects| machine.block(id, epoch, effects));
    assert_ne!(world.machine.reason(id), Some(Reason::Blocked));
}

#[test]
fn response_in_flight_is_ignored_after_the_reader_reports_an_undecodable_batch() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 3, 30)]);
    let Item::Data(bad) = world.take().remove(0) else {
        panic!("records")
    };
    let behind = world.reserve(Lane::Session).unwrap();
    world.run(|machine, _, effects| machine.block(bad.partition, bad.epoch, effects));
    world.done(&behind, vec![data(&behind.asks[0], 3, 30)]);
    assert_eq!(world.machine.reason(bad.partition), Some(Reason::Blocked));
    assert_eq!(world.take(), []);
    assert_eq!(world.machine.counters().stale_replies, 1);
    assert_eq!(world.reserve(Lane::Session), None);
    let effects = world.seek_to(0, 3);
    assert_eq!(offsets(&grant(effects).unwrap()), [(3, false)]);
}

/// `retry.backoff.ms` and `retry.backoff.max.ms` may both be 0, but time must still pass between
/// repeats of the missing-position error.
#[test]
fn no_offset_for_partition_error_is_repeated_after_a_delay_even_if_retry_backoff_is_zero() {
    for max in [Duration::ZERO, Duration::from_secs(1)] {
        let mut world = World::empty(BufferConfig {
            reset: ResetPolicy::None,
            retry: Backoff {
                base: Duration::ZERO,
                max,
            },
            ..config()
        });
        world.run(|machine, now, effects| machine.assign(now, [(tp(0), Start::Reset)], effects));
        assert_eq!(errors(&world.take()).len(), 1);
        let begin = world.now;
        world.wait_for_deadline(Duration::from_millis(1200));
        assert_eq!(errors(&world.take()).len(), 1);
        assert!(world.now > begin && world.now - begin >= max * 4 / 5);
    }
}
