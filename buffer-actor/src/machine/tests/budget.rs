//! Tests of the memory budget: reservations, oversized responses and the eviction of paused
//! partitions' records.

use super::*;

fn small(memory: u64) -> BufferConfig {
    BufferConfig {
        buffer_memory: memory,
        ..config()
    }
}

#[test]
fn full_budget_delays_a_fetch_until_enough_memory_for_a_useful_request_is_free() {
    // A single node may reserve up to 4 MiB, half of the budget. Its two partitions have a limit of
    // 1 MiB each, so it would request 2 MiB if enough memory were free.
    let mut world = World::new(small(8 << 20), 2);
    let mut held = 0;
    let kept = u64::from(6 * MIB);
    world.machine.charge(kept);
    let first = world.reserve(Lane::Session).unwrap();
    assert!(first.max_bytes >= MIB && first.max_bytes < 2 * MIB);
    for ask in first.asks.iter() {
        held += u64::from(ask.max_bytes.unsigned_abs());
    }
    let received = u64::from(first.max_bytes);
    let half = first.max_bytes / 2;
    world.done(
        &first,
        vec![
            data(&first.asks[0], 10, half),
            data(&first.asks[1], 10, first.max_bytes - half),
        ],
    );
    assert_eq!(held, u64::from(2 * MIB));
    assert_eq!(world.reserve(Lane::Session), None);
    assert_eq!(world.machine.reason(world.ids[1]), Some(Reason::Budget));
    assert_eq!(
        grants(world.release(1000)),
        [],
        "too little memory is free for a request"
    );
    assert_eq!(grants(world.release(received)).len(), 1);
    assert!(world.machine.memory_used() <= 8 << 20);
}

#[test]
fn response_too_large_for_the_free_memory_is_read_only_after_buffered_records_are_delivered() {
    let mut world = World::new(small(8 << 20), 1);
    let first = world.reserve(Lane::Session).unwrap();
    let ticket = first.ticket;
    let effects = world.run(|machine, now, effects| {
        machine.need_more(now, ticket, 5 << 20, effects);
    });
    assert_eq!(effects, [Effect::ReadReply(ticket)], "there is room");

    let mut world = World::new(small(1 << 20), 1);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, 1000)]);
    let second = world.reserve(Lane::Session).unwrap();
    let ticket = second.ticket;
    let effects = world.run(|machine, now, effects| {
        machine.need_more(now, ticket, 8 << 20, effects);
    });
    assert_eq!(effects, [], "records are buffered");
    let effects = world.request(Vec::new(), Vec::new(), None);
    assert!(
        !effects.contains(&Effect::ReadReply(ticket)),
        "records are leased"
    );
    let effects = world.request(Vec::new(), Vec::new(), None);
    assert!(
        effects.contains(&Effect::ReadReply(ticket)),
        "the buffer is drained, so the first waiting response may overdraw"
    );
    assert_eq!(world.machine.counters().overdrawn_replies, 1);
}

#[test]
fn responses_of_two_nodes_that_each_exceed_the_budget_are_read_one_at_a_time() {
    let mut world = World::new(small(1 << 20), 2);
    let (a, b) = (world.ids[0], world.ids[1]);
    let mut tickets = Vec::new();
    for (node, partition) in [(NodeId(1), a), (NodeId(2), b)] {
        let candidates = [Candidate {
            partition,
            leader_epoch: 0,
        }]
        .into();
        let effects = world.run(|machine, _, effects| {
            machine.reserve(node, Lane::Session, 1, candidates, false, effects);
        });
        tickets.push(grant(effects).unwrap());
    }
    let (first, second) = (tickets[0].ticket, tickets[1].ticket);
    let effects = world.run(|machine, now, effects| {
        machine.need_more(now, first, 8 << 20, effects);
        machine.need_more(now, second, 8 << 20, effects);
    });
    assert_eq!(effects, [Effect::ReadReply(first)]);
    let effects = world.done(&tickets[0], vec![data(&tickets[0].asks[0], 1, 8 * MIB)]);
    assert!(!effects.contains(&Effect::ReadReply(second)));
    world.take();
    world.take();
    let effects = world.release(8 << 20);
    assert!(effects.is_empty() || effects.contains(&Effect::ReadReply(second)));
    assert_eq!(world.machine.counters().overdrawn_replies, 2);
}

#[test]
fn response_is_discarded_after_waiting_half_the_request_timeout_for_memory() {
    let mut world = World::new(small(1 << 20), 1);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, 1000)]);
    let second = world.reserve(Lane::Session).unwrap();
    let ticket = second.ticket;
    world.run(|machine, now, effects| machine.need_more(now, ticket, 8 << 20, effects));
    let effects = world.wait_for_deadline(Duration::from_secs(15));
    assert_eq!(effects, [Effect::DiscardReply(ticket)]);
    world.run(|machine, now, effects| {
        machine.done(now, ticket, Outcome::Discarded, 0, effects);
    });
    assert_eq!(world.machine.counters().discarded_replies, 1);
    assert_eq!(world.reserve(Lane::Session), None, "it would not fit yet");
    world.run(|machine, _, effects| machine.withdraw(second.node, Lane::Session, effects));
    world.take();
    world.take();
    let again = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&again), [(10, false)], "the position did not move");
    assert!(again.reserved >= second.reserved + (8 << 20));
    // The repeated request, which reserves extra memory for the oversized response, now fails
    // twice. After a failure with a response (as in throttling), the next attempt still reserves
    // the extra memory. After a lost connection (no bytes received), it does not.
    let mut retry = again;
    for (received, is_kept) in [(20, true), (0, false)] {
        world.run(|machine, now, effects| {
            machine.done(now, retry.ticket, Outcome::Failed, received, effects);
        });
        retry = world.reserve(Lane::Session).unwrap();
        assert_eq!(retry.reserved > 8 << 20, is_kept);
    }
}

#[test]
fn no_request_is_granted_while_a_response_waits_for_memory() {
    let mut world = World::new(small(4 << 20), 2);
    let (a, b) = (world.ids[0], world.ids[1]);
    let list = |partition| -> crate::Candidates {
        [Candidate {
            partition,
            leader_epoch: 0,
        }]
        .into()
    };
    let effects = world.run(|machine, _, effects| {
        machine.reserve(NodeId(1), Lane::Session, 1, list(a), false, effects);
    });
    let first = grant(effects).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, 1000)]);
    let effects = world.run(|machine, _, effects| {
        machine.reserve(NodeId(1), Lane::Session, 1, list(a), false, effects);
    });
    let waits = grant(effects).unwrap().ticket;
    world.run(|machine, now, effects| machine.need_more(now, waits, 8 << 20, effects));
    let effects = world.run(|machine, _, effects| {
        machine.reserve(NodeId(2), Lane::Session, 1, list(b), false, effects);
    });
    assert_eq!(
        grants(effects),
        [],
        "new requests could keep the buffer from draining for the waiting response"
    );
}

#[test]
fn small_fetch_does_not_overtake_a_larger_one_that_is_already_waiting_for_memory() {
    let config = BufferConfig {
        max_partition_fetch_bytes: MIB / 4,
        ..small(8 << 20)
    };
    let mut world = World::new(config, 9);
    let ids = world.ids.clone();
    let offer = |world: &mut World, node: i32, lane, partitions: &[PartitionId]| {
        let list = partitions.iter().map(|&partition| Candidate {
            partition,
            leader_epoch: 0,
        });
        let list = list.collect();
        grants(world.run(|machine, _, effects| {
            machine.reserve(NodeId(node), lane, 1, list, false, effects);
        }))
    };
    let first = offer(&mut world, 1, Lane::Session, &ids[..8]).remove(0);
    world.done(&first, vec![data(&first.asks[0], 10, 1000)]);
    offer(&mut world, 2, Lane::Session, &ids[8..]).remove(0);
    offer(&mut world, 2, Lane::Quick, &ids[8..]);
    world.machine.charge(7 << 20);
    // About half a mebibyte is free. That is too little for node 1's request for eight partitions,
    // but would be enough for node 2's request for one.
    assert_eq!(offer(&mut world, 1, Lane::Session, &ids[..8]), []);
    assert_eq!(world.machine.reason(ids[1]), Some(Reason::Budget));
    let effects = world.seek_to(8, 5);
    assert_eq!(
        grants(effects),
        [],
        "freed memory goes to the node that waited first"
    );
    let granted = grants(world.release(7 << 20));
    let nodes: Vec<_> = granted.iter().map(|grant| grant.node.0).collect();
    assert_eq!(nodes, [1, 2]);
}

#[test]
fn freed_memory_goes_to_the_node_that_waited_longest() {
    let mut world = World::new(small(6 << 20), 4);
    let ids = world.ids.clone();
    let offer = |world: &mut World, node: i32, partition| {
        let list = [Candidate {
            partition,
            leader_epoch: 0,
        }];
        grants(world.run(|machine, _, effects| {
            machine.reserve(NodeId(node), Lane::Session, 1, list.into(), false, effects);
        }))
    };
    // One fetch stays leased to the reader. With nothing buffered or leased, requests would be
    // granted despite the full budget, and no node would wait.
    let first = offer(&mut world, 9, ids[3]).remove(0);
    world.done(&first, vec![data(&first.asks[0], 1, 1000)]);
    world.take();
    world.machine.charge(6 << 20);
    for (node, id) in [(2, ids[0]), (3, ids[1]), (1, ids[2])] {
        assert_eq!(offer(&mut world, node, id), []);
    }
    // Each release frees enough memory for exactly one node's request: its share of the budget,
    // plus 2000 bytes for the response headers and the leased records.
    let share = (6 << 20) / 6 + 2000;
    let mut order = Vec::new();
    for _ in 0..3 {
        let granted = grants(world.release(share));
        order.extend(granted.iter().map(|grant| grant.node.0));
    }
    assert_eq!(order, [2, 3, 1]);
}

#[test]
fn request_is_granted_with_half_of_the_budget_in_use() {
    // With a single broker, a Fetch request normally reserves half of the budget, plus room for the
    // response headers. That does not fit while the other half is in use, so the buffer must grant
    // a slightly smaller request.
    let mut world = World::new(small(64 << 20), 64);
    let first = world.reserve(Lane::Session).unwrap();
    world.fail(&first);
    world.machine.charge(32 << 20);
    let offered = world.reserve(Lane::Session).unwrap();
    assert!(offered.max_bytes > 31 << 20);
    world.done(&offered, vec![data(&offered.asks[0], 1, 100)]);
    assert!(world.reserve(Lane::Session).is_some());
}

#[test]
fn empty_buffer_grants_a_fetch_even_if_records_kept_by_the_application_exceed_the_budget() {
    let mut world = World::new(small(1 << 20), 1);
    world.machine.charge(10 << 20);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, 1000)]);
    assert_eq!(
        world.reserve(Lane::Session),
        None,
        "buffered records make the request wait"
    );
    world.take();
    assert_eq!(grants(world.request(Vec::new(), Vec::new(), None)).len(), 1);
}

#[test]
fn request_shrinks_to_the_free_memory_if_the_application_keeps_over_half_of_the_budget() {
    let mut world = World::new(small(1 << 20), 1);
    let kept = u64::from(MIB / 2) + 1000;
    world.machine.charge(kept);
    let first = world.reserve(Lane::Session).unwrap();
    assert!(u64::from(first.max_bytes) > u64::from(MIB) - kept - 1000);
    assert!(world.machine.memory_used() <= 1 << 20);
}

#[test]
fn paused_partitions_records_are_evicted_when_another_partition_lacks_memory_to_fetch() {
    let mut world = World::new(small(8 << 20), 2);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, MIB)]);
    let second = world.reserve(Lane::Session).unwrap();
    world.done(&second, vec![data(&second.asks[0], 10, MIB)]);
    world.machine.charge(6 << 20);
    let effects = world.run(|machine, _, effects| {
        machine.pause([&tp(0)], true, effects).unwrap();
    });
    assert_eq!(grants(effects), []);
    // The evicted records were never leased, so their memory is available to this request at once.
    let granted = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&granted), [(0, false)]);
    assert_eq!(world.machine.counters().dropped_paused, 1);
    world.release(u64::from(MIB));
    world.fail(&granted);
    // After the resume, the partition is fetched again from the start of the evicted records.
    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 10)]);
    world.release(7 << 20);
    let again = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&again), [(10, false), (0, false)]);
}

#[test]
fn paused_partitions_records_are_evicted_for_a_large_response_only_if_nothing_else_can_be_delivered()
 {
    let mut world = World::new(small(3 << 20), 2);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, MIB)]);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    let second = world.reserve(Lane::Session).unwrap();
    let ticket = second.ticket;
    let effects = world.run(|machine, now, effects| {
        machine.need_more(now, ticket, 2_000_000, effects);
    });
    assert_eq!(effects, [Effect::ReadReply(ticket)]);
    assert_eq!(world.machine.counters().dropped_paused, 1);
    assert_eq!(world.machine.counters().overdrawn_replies, 0);

    // Nothing is evicted if the unpaused partition has buffered records. The response waits for
    // their delivery instead.
    let mut world = World::new(small(3 << 20), 2);
    let first = world.reserve(Lane::Session).unwrap();
    let replies = vec![data(&first.asks[0], 10, MIB), data(&first.asks[1], 1, 100)];
    world.done(&first, replies);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    let ticket = world.reserve(Lane::Session).unwrap().ticket;
    let effects = world.run(|machine, now, effects| {
        machine.need_more(now, ticket, 2 << 20, effects);
    });
    assert_eq!(effects, []);
    assert_eq!(world.machine.counters().dropped_paused, 0);
}

/// The oversized response belongs to a partition that is paused by now. Paused records must still
/// be evicted for it, because no request is granted while it waits for memory, and unpaused
/// partition 2 has nothing buffered.
#[test]
fn paused_partitions_records_are_evicted_if_a_response_waiting_for_memory_stalls_other_partitions()
{
    let mut world = World::new(small(3 << 20), 3);
    let first = world.reserve(Lane::Session).unwrap();
    let replies = vec![data(&first.asks[0], 10, MIB), error(&first.asks[2], 6)];
    world.done(&first, replies);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    // Partition 2 is backing off after its error, so the next request contains only partition 1.
    let second = world.reserve(Lane::Session).unwrap();
    assert_eq!(second.asks.len(), 1);
    world.run(|machine, _, effects| machine.pause([&tp(1)], true, effects).unwrap());
    let ticket = second.ticket;
    let effects = world.run(|machine, now, effects| {
        machine.need_more(now, ticket, 2_000_000, effects);
    });
    assert_eq!(effects, [Effect::ReadReply(ticket)]);
}

#[test]
fn eviction_frees_no_memory_while_the_application_keeps_a_record_of_the_same_response() {
    let mut world = World::new(small(8 << 20), 3);
    let alone = world.reserve(Lane::Session).unwrap();
    world.done(&alone, vec![data(&alone.asks[0], 10, 1000)]);
    let shared = world.reserve(Lane::Session).unwrap();
    let replies = shared.asks.iter().map(|ask| data(ask, 10, MIB)).collect();
    world.done(&shared, replies);
    let paused = [tp(0), tp(1)];
    world.run(|machine, _, effects| machine.pause(&paused, true, effects).unwrap());
    // All three partitions share one response buffer. Partition 2's records from it are delivered,
    // but the application keeps them, so evicting the two paused partitions frees no memory.
    let items = world.take();
    assert_eq!(spans(&world, &items), [(2, 0, 10)]);
    world.take();
    world.machine.charge(5 << 20);
    assert_eq!(world.reserve(Lane::Session), None);
    assert_eq!(world.machine.counters().dropped_paused, 2);
    assert_eq!(world.machine.reason(world.ids[2]), Some(Reason::Budget));
    // The application drops its records, which frees the whole 3 MiB response.
    let granted = grants(world.release(u64::from(3 * MIB)));
    assert_eq!(offsets(&granted[0]), [(10, false)]);
    assert!(world.machine.memory_used() <= 8 << 20);
    assert_eq!(world.machine.counters().dropped_paused, 2);
}

#[test]
fn memory_shortage_evicts_the_records_of_all_paused_partitions_that_share_one_response() {
    let mut world = World::new(small(8 << 20), 3);
    world.run(|machine, _, effects| machine.pause([&tp(2)], true, effects).unwrap());
    let first = world.reserve(Lane::Session).unwrap();
    let replies = first.asks.iter().map(|ask| data(ask, 10, MIB)).collect();
    world.done(&first, replies);
    let others = [tp(0), tp(1)];
    world.run(|machine, _, effects| machine.pause(&others, true, effects).unwrap());
    world.machine.charge(6 << 20);
    world.run(|machine, _, effects| machine.pause([&tp(2)], false, effects).unwrap());
    let granted = world.reserve(Lane::Session).unwrap();
    assert_eq!(offsets(&granted), [(0, false)]);
    assert_eq!(world.machine.counters().dropped_paused, 2);
}

#[test]
fn undeliverable_corrupt_batch_does_not_keep_a_large_response_waiting_for_memory() {
    let mut world = World::new(small(1 << 20), 2);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, 1000)]);
    assert_eq!(world.take().len(), 1);
    let (bad, epoch) = (world.ids[0], first.asks[0].epoch);
    world.run(|machine, _, effects| machine.block(bad, epoch, effects));
    let second = world.reserve(Lane::Session).unwrap();
    let ticket = second.ticket;
    let effects = world.run(|machine, now, effects| {
        machine.need_more(now, ticket, 8 << 20, effects);
    });
    assert_eq!(effects, [Effect::ReadReply(ticket)]);
    // The reader still lists the partition with the undecodable batch as held, because it keeps the
    // decoding error. This take must not break the machine's invariants, which debug builds check.
    world.request(vec![bad], Vec::new(), None);
}

#[test]
fn evicting_a_paused_partitions_records_does_not_end_its_error_backoff() {
    let mut world = World::new(small(8 << 20), 2);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, MIB)]);
    let second = world.reserve(Lane::Session).unwrap();
    world.done(&second, vec![error(&second.asks[0], 75)]);
    let backoff_ends = world.machine.poll_timeout().unwrap();
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    world.machine.charge(7 << 20);
    assert!(world.reserve(Lane::Session).is_some());
    assert_eq!(world.machine.counters().dropped_paused, 1);
    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::Backoff));
    assert_eq!(world.machine.poll_timeout(), Some(backoff_ends));
}

#[test]
fn budget_usage_returns_to_zero_after_a_request_fails_or_its_records_are_delivered_and_freed() {
    let (mut world, first) = World::fetching(2);
    assert_eq!(world.machine.memory_used(), first.reserved);
    world.fail(&first);
    assert_eq!(world.machine.memory_used(), 0);
    let second = world.reserve(Lane::Session).unwrap();
    world.done(&second, vec![data(&second.asks[0], 3, 300)]);
    assert_eq!(world.machine.memory_used(), 300);
    world.take();
    world.release(300);
    assert_eq!(world.machine.memory_used(), 0);
}

#[test]
fn evicted_records_are_not_counted_as_free_memory_if_the_application_may_still_hold_some() {
    for by_seek in [true, false] {
        let mut world = World::new(small(8 << 20), 2);
        let first = world.reserve(Lane::Session).unwrap();
        world.done(&first, vec![data(&first.asks[0], 10, 2 * MIB)]);
        let Some(Item::Data(leased)) = world.take().pop() else {
            panic!("no records were leased");
        };
        world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
        if by_seek {
            world.run(|machine, _, out| assert!(machine.skip_to(&tp(0), 5, Some(leased), out)));
        } else {
            world.request(Vec::new(), vec![leased], None);
        }
        let ticket = world.reserve(Lane::Session).unwrap().ticket;
        world.run(|machine, now, effects| machine.need_more(now, ticket, 5 << 20, effects));
        let counters = world.machine.counters();
        assert_eq!(counters.dropped_paused, 1);
        assert_eq!(counters.overdrawn_replies, 1, "by seek: {by_seek}");
    }
}

#[test]
fn partitions_fetch_size_shrinks_after_an_eviction_and_grows_again_to_fit_a_larger_batch() {
    let mut world = World::new(small(4 << 20), 2);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 10, 1024)]);
    world.machine.charge(4 << 20);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    let second = world.reserve(Lane::Session);
    let second = second.or(grant(world.release(4 << 20))).unwrap();
    world.fail(&second);
    assert_eq!(world.machine.fetch_bytes(world.ids[0]), Some(512 << 10));

    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    let third = world.reserve(Lane::Session).unwrap();
    let ask = third.asks.iter().find(|ask| ask.partition == world.ids[0]);
    world.done(&third, vec![data(ask.unwrap(), 1, 900_000)]);
    assert_eq!(world.machine.fetch_bytes(world.ids[0]), Some(900_000));
}
