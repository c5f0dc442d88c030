//! A regression test for KAFKA-17182, in which the Java consumer kept removing partitions with
//! buffered records from its fetch session. The application takes few records per poll, so records
//! are often buffered when the next Fetch request is built. Over thousands of responses, no
//! partition may leave its fetch session and no session may end.

use std::rc::Rc;
use std::time::Duration;

use buffer_actor::{Lane, Policy};

use crate::events::{Allowances, Event};
use crate::lane::lane_index;
use crate::notes::{Notes, Seen};
use crate::scenario::{Scenario, named};
use crate::world::World;

const RESPONSES: u64 = 3_000;

/// Runs the model for `RESPONSES` Fetch responses, choosing each event pseudo-randomly, and returns
/// the final state. Batches are produced to one partition constantly, but never enough to reach its
/// prefetch limit, and to the other partition occasionally.
fn run(policy: Policy, leaders: [usize; 2]) -> World {
    let scenario = Scenario {
        policy,
        leaders,
        sizes: [[100_000; 2]; 2],
        allowances: Allowances::ALL,
        ..named("seek and pause")
    };
    let mut world = World::new(scenario, None, Rc::new(Notes::default()));
    let mut random = 1_u64;
    while world.responses() < RESPONSES {
        let mut events = Vec::new();
        world.steps(&mut events);
        world.timers(&mut events);
        if world.reader.poll.is_none() {
            events.push(Event::Poll);
        }
        let soon = world.now + Duration::from_millis(10);
        if world.next_deadline().is_some_and(|at| at < soon) {
            events.push(Event::Time);
        }
        for lane in [0, 2] {
            if world.pending(lane).is_some() {
                events.push(Event::Expire(lane));
            }
        }
        for (p, now_and_then) in [(0, true), (1, random >> 60 == 0)] {
            let next_offset = world.table.entries[p].and_then(|entry| entry.next_offset);
            if now_and_then
                && next_offset.is_some_and(|next_offset| world.logs.end(p) - next_offset < 12)
            {
                events.push(Event::Produce(p));
            }
        }
        random = random
            .wrapping_mul(0x5851_f42d_4c95_7f2d)
            .wrapping_add(0x1405_7b7e_f767_814f);
        let event = events[(random >> 33) as usize % events.len()];
        world.step(event);
        world.left = Allowances::ALL;
    }
    world
}

#[test]
fn no_partition_leaves_its_fetch_session_while_the_application_polls_slowly() {
    for leaders in [[0, 0], [0, 1]] {
        let world = run(Policy::ReadAhead, leaders);
        world.check().unwrap_or_else(|text| panic!("{text}"));
        assert_eq!(world.notes.times(Seen::Forgotten), 0);
        for node in leaders {
            assert_eq!(world.brokers[node].begun, 1, "one session for all of it");
            let quick = lane_index(node, Lane::Quick);
            assert!(world.lanes[quick].is_none(), "lane 2 was never needed");
        }
        let ahead = world.notes.times(Seen::Ahead);
        assert!(ahead > RESPONSES / 2, "only {ahead} requests ran ahead");
    }
}

#[test]
fn java_policy_of_not_fetching_buffered_partitions_often_removes_them_from_the_fetch_session() {
    let world = run(Policy::OmitBuffered, [0, 0]);
    let left = world.notes.times(Seen::Forgotten);
    assert!(left > RESPONSES / 4, "only {left} times");
}
