//! Tests that an event visits the partitions that it changes.

use std::cell::Cell;

use super::*;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(in crate::machine) fn count_visits(partitions: usize) {
    VISITS.set(VISITS.get() + partitions);
}

type Call = fn(&mut World, i32);

fn set_paused(world: &mut World, partition: i32, paused: bool) {
    world.run(|machine, _, out| machine.pause([&tp(partition)], paused, out).unwrap());
}

fn pause(world: &mut World, partition: i32) {
    set_paused(world, partition, true);
}

fn pause_and_resume(world: &mut World, partition: i32) {
    set_paused(world, partition, true);
    set_paused(world, partition, false);
}

fn rewind(world: &mut World, partition: i32) {
    let (name, to) = (tp(partition), ResetTo::Earliest);
    world.run(|machine, now, out| machine.seek_to(now, &name, to, out).unwrap());
}

fn assert_linear(start: fn(i32) -> World, call: Call) {
    for count in [50, 500] {
        let mut world = start(count);
        VISITS.set(0);
        (0..count).for_each(|partition| call(&mut world, partition));
        let visits = VISITS.get();
        assert!(visits <= 4 * count as usize, "{visits} visits of {count}");
    }
}

#[test]
fn single_calls_during_a_long_poll_visit_only_their_partitions() {
    let polling = |count| {
        let mut world = World::new(config(), count);
        let candidates = world.candidates();
        for lane in Lane::ALL {
            let candidates = Arc::clone(&candidates);
            world.run(|machine, _, out| machine.reserve(NODE, lane, 1, candidates, false, out));
        }
        world
    };
    for call in [pause, pause_and_resume, rewind] {
        assert_linear(polling, call);
    }
}

#[test]
fn single_calls_during_a_backlog_visit_only_their_partitions() {
    let at_credit = |count| {
        let mut config = config();
        config.max_partition_fetch_bytes = 100;
        let mut world = World::new(config, count);
        while let Some(grant) = world.reserve(Lane::Session) {
            let replies = grant.asks.iter().map(|ask| data(ask, 1, 100));
            world.done(&grant, replies.collect());
        }
        assert_eq!(world.reserve(Lane::Quick), None);
        world
    };
    for call in [pause, pause_and_resume, rewind] {
        assert_linear(at_credit, call);
    }
}
