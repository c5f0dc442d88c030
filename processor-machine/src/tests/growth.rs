//! An event must cost the same however many partitions it does not concern.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;

use crate::{Arrival, Limits, Outcome, Oversized, RouteId, RouteLimits, Scheduler, Tracker};

/// Each partition's share of the budget.
const SHARE: u64 = 1000;
const TICK: Duration = Duration::from_millis(100);

/// A scheduler whose consumer has an endless backlog of `record_bytes` each, if that is set.
struct World {
    scheduler: Scheduler<()>,
    names: Vec<TopicPartition>,
    next: Vec<i64>,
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
        for index in 0..self.names.len() {
            let name = &self.names[index];
            let Some(quota) = self.scheduler.quota(name, 0) else {
                continue;
            };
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
