//! An event must cost the same however many partitions it does not concern.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;

use crate::{
    Arrival, Finish, Limits, Outcome, Oversized, RouteId, RouteLimits, Scheduler, Tracker,
    WriteLimits,
};

/// Each partition's share of the budget.
const SHARE: u64 = 1000;
const TICK: Duration = Duration::from_millis(100);

/// A scheduler whose consumer has an endless backlog of `record_bytes` each, if that is set.
struct World {
    scheduler: Scheduler<()>,
    names: Vec<TopicPartition>,
    next: Vec<i64>,
    /// The partitions whose leases are not deferred.
    offered: Vec<usize>,
    record_bytes: Option<u64>,
    now: Instant,
}

impl World {
    fn new(partitions: usize, record_bytes: Option<u64>, adjust: impl Fn(&mut Limits)) -> Self {
        let mut limits = Limits::new(2 * SHARE * partitions as u64, 500);
        adjust(&mut limits);
        let backoff = Backoff {
            base: TICK,
            max: TICK,
        };
        let mut scheduler = Scheduler::new(limits, [RouteLimits::new(4, backoff)], Jitter::new(1));
        let names = Vec::from_iter((0..partitions).map(|at| TopicPartition::new("t", at as i32)));
        let added = names.iter().cloned();
        scheduler.assign(added.map(|name| (name, RouteId::ONLY, Tracker::default())));
        let mut world = Self {
            scheduler,
            names,
            next: vec![0; partitions],
            offered: (0..partitions).collect(),
            record_bytes,
            now: actor_kit::now(),
        };
        for _ in 0..3 {
            world.round();
            world.review();
        }
        world
    }

    fn round(&mut self) {
        let Some(bytes) = self.record_bytes else {
            return;
        };
        let recalled = self.scheduler.begin_round().into_iter();
        let recalled = recalled.map(|name| name.partition() as usize);
        for index in recalled.chain(std::mem::take(&mut self.offered)) {
            let name = &self.names[index];
            let Some(quota) = self.scheduler.quota(name, 0, super::no_view) else {
                self.offered
                    .extend((!self.scheduler.park(name)).then_some(index));
                continue;
            };
            self.offered.push(index);
            let mut room = quota.bytes;
            loop {
                let (offset, now) = (self.next[index], self.now);
                let arrival = Arrival::new((), offset, None, None, bytes);
                let verdict = match room.checked_sub(bytes) {
                    Some(_) => Oversized::Deliver,
                    None => (self.scheduler).oversized(name, offset, None, None, bytes, now),
                };
                match verdict {
                    Oversized::Deliver => self.scheduler.admit(name, [arrival], now),
                    Oversized::Overdraw => {
                        self.scheduler.admit_overdraft(name, arrival, now);
                        break;
                    }
                    Oversized::Wait => break,
                }
                (self.next[index], room) = (offset + 1, room.saturating_sub(bytes));
            }
        }
        self.scheduler.end_round();
    }

    fn review(&mut self) {
        self.now += TICK;
        self.scheduler.end_backoffs(self.now);
        self.scheduler.review(self.now, None, |_| false);
    }

    fn call(&mut self, outcome: Outcome) {
        if let Some(work) = self.scheduler.start(RouteId::ONLY, self.now) {
            self.scheduler.settle(work, outcome, self.now);
        }
    }
}

#[test]
fn a_commit_examines_only_the_partitions_that_have_changed() {
    for partitions in [200, 2000] {
        let mut world = World::new(partitions, Some(300), |_| {});
        assert_eq!(world.scheduler.take_uncommitted().len(), partitions);
        world.call(Outcome::Succeeded);
        world.review();
        world.scheduler.end_transaction();
        let changed = world.scheduler.take_uncommitted();
        assert_eq!(changed.len(), 1);
        assert_eq!(world.scheduler.take_uncommitted(), []);
        world.scheduler.commit_again(&changed[0]);
        assert_eq!(world.scheduler.take_uncommitted(), changed);
    }
}

/// Fails if 40 steps visit twice as many partitions among 5,000 as among 500.
#[track_caller]
fn assert_flat(create: impl Fn(usize) -> World, step: impl Fn(&mut World)) {
    let [few, many] = [500, 5000].map(|partitions| {
        let mut world = create(partitions);
        world.scheduler.probe.visits = 0;
        (0..40).for_each(|_| step(&mut world));
        world.scheduler.probe.visits
    });
    assert!(many <= 2 * few, "{few} visits, then {many}");
}

/// Idle partitions, records that fit a share, records that need the pool, and records that need the
/// overdraft.
const LOADS: [Option<u64>; 4] = [None, Some(300), Some(3 * SHARE), Some(100_000 * SHARE)];

#[test]
fn a_round_visits_only_the_partitions_that_can_continue() {
    for load in LOADS {
        assert_flat(
            |partitions| World::new(partitions, load, |_| {}),
            |world| {
                world.call(Outcome::Succeeded);
                world.round();
            },
        );
    }
}

#[test]
fn reviews_and_the_ends_of_transactions_do_not_visit_all_partitions() {
    for load in LOADS {
        assert_flat(
            |partitions| World::new(partitions, load, |_| {}),
            |world| {
                world.call(Outcome::Succeeded);
                world.round();
                world.review();
                world.scheduler.end_transaction();
            },
        );
    }
}

#[test]
fn partitions_with_deferred_leases_take_turns_with_the_pool_and_the_overdraft() {
    for bytes in [3 * SHARE, 100_000 * SHARE] {
        let mut world = World::new(600, Some(bytes), |_| {});
        let mut served = BTreeSet::new();
        for _ in 0..2000 {
            world.call(Outcome::Succeeded);
            world.round();
            let oldest = world.scheduler.report(world.now).oldest.into_iter();
            served.extend(oldest.map(|record| record.partition.partition()));
        }
        assert_eq!(served.len(), 600, "records of {bytes} bytes");
    }
}

#[test]
fn a_sinks_write_does_not_visit_all_full_partitions() {
    let as_sink = |limits: &mut Limits| {
        limits.writes = Some(WriteLimits::new(TICK, u64::MAX, 0));
        limits.batch_size = 2;
    };
    assert_flat(
        |partitions| World::new(partitions, Some(300), as_sink),
        |world| {
            world.call(Outcome::Succeeded);
            world.round();
        },
    );
}

#[test]
fn partitions_that_stall_together_are_paused_in_one_command() {
    for partitions in [200, 2000] {
        let mut world = World::new(partitions, Some(100_000 * SHARE), |_| {});
        let _hanging = world.scheduler.start(RouteId::ONLY, world.now);
        (0..100).for_each(|_| world.review());
        let groups = world.scheduler.take_pauses();
        let sizes = Vec::from_iter(groups.iter().map(|(names, kind)| (names.len(), *kind)));
        assert_eq!(sizes, [(partitions, true)]);
    }
}

#[test]
fn a_backlog_on_many_partitions_leaves_room_for_outputs() {
    let mut world = World::new(2000, Some(300), |_| {});
    let mut staged = 0;
    while let Some(work) = world.scheduler.start(RouteId::ONLY, world.now) {
        (world.scheduler).stage(work, &[], Finish::Succeeded, world.now);
        staged += 1;
    }
    assert!(staged >= 2000, "a transaction of {staged} records");
}
