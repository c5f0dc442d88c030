//! Tests that a commit costs the same however many others wait.

use std::cell::Cell;

use super::*;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(in crate::machine) fn count_visit() {
    VISITS.set(VISITS.get() + 1);
}

/// The commits wait behind a request in flight, or for a coordinator. They then time out one by
/// one.
#[test]
fn a_commit_costs_the_same_however_many_wait() {
    for has_coordinator in [true, false] {
        for (count, partitions) in [(50, 1), (3_000, 1), (3_000, 500)] {
            let mut world = World::new(eager());
            world.commit(&[("t-0", 0)]);
            if has_coordinator {
                world.find();
            }
            VISITS.set(0);
            for index in 1..count {
                world.commit(&[(&format!("t-{}", index % partitions), index as i64)]);
                world.pass(Duration::from_millis(1));
            }
            assert!(world.committed.is_empty());
            world.pass(Duration::from_secs(60));
            assert_eq!(world.committed.len(), count);
            assert!(VISITS.get() <= 4 * count, "{} for {count}", VISITS.get());
        }
    }
}

#[test]
fn abandoned_commits_do_not_accumulate_and_their_last_offsets_are_committed() {
    const COUNT: usize = 3_000;
    for awaited_one_in in [1, 100, u64::MAX] {
        let mut world = World::new(eager());
        let is_abandoned = |call: CallId| !call.0.is_multiple_of(awaited_one_in);
        let mut calls = vec![world.commit(&[("u-0", 7)])];
        VISITS.set(0);
        for index in 0..COUNT {
            world.machine.prune_commits(is_abandoned);
            calls.push(world.commit(&[(&format!("t-{}", index % 2), index as i64)]));
        }
        assert!(VISITS.get() <= 5 * COUNT, "{}", VISITS.get());
        world.find();
        assert_eq!(
            world.commit_ok(),
            offsets(&[("t-0", 2_998), ("t-1", 2_999), ("u-0", 7)])
        );
        calls.retain(|call| !is_abandoned(*call));
        assert!(calls.iter().all(|call| world.committed[call].is_ok()));
        assert!(world.committed.len() <= 2 * calls.len() + 64);
    }
}
