//! Tests that a commit costs the same however many others wait.

use std::cell::Cell;

use super::*;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(in crate::machine) fn count_visit() {
    VISITS.set(VISITS.get() + 1);
}

/// The commits wait behind a request in flight, or for a coordinator. They then time out one by one.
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
