//! Turns that last for many short calls.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;

use crate::{
    Arrival, Control, Limits, OrderKey, Outcome, Rate, RouteId, RouteLimits, Scheduler, Tracker,
    Work,
};

const SHORT: Duration = Duration::from_nanos(500);
const ROUTE: RouteId = RouteId::ONLY;

/// One worker, and two partitions whose records are their indexes.
struct Worker {
    scheduler: Scheduler<i32>,
    work: Option<Work<i32>>,
    now: Instant,
}

impl Worker {
    /// Its calls have been short.
    fn new(keys: i64) -> Self {
        let (base, max, now) = (SHORT, SHORT, actor_kit::now());
        let routes = [RouteLimits::new(4, Backoff { base, max })];
        let mut scheduler = Scheduler::new(Limits::new(1 << 30, 500), routes, Jitter::new(1));
        for index in 0..2 {
            let name = TopicPartition::new("t", index);
            scheduler.assign([(name.clone(), ROUTE, Tracker::default())]);
            let key = |offset| Some(OrderKey::new((offset % keys) as u64));
            let arrivals =
                (0..5_000).map(|offset| Arrival::new(index, offset, None, key(offset), 1));
            scheduler.admit(&name, arrivals, now);
        }
        (0..1_000).for_each(|_| scheduler.returned_at_once(ROUTE, SHORT));
        let work = scheduler.start(ROUTE, now);
        Self {
            scheduler,
            work,
            now,
        }
    }

    /// Ends the running call after `time`. Returns the partition of the next one, and whether that
    /// has the route to itself.
    fn call(&mut self, time: Duration) -> Option<(i32, bool)> {
        let work = self.work.take()?;
        self.now += time;
        self.scheduler.returned_at_once(ROUTE, time);
        self.scheduler.keep_turn(&work);
        self.scheduler.settle(work, Outcome::Succeeded, self.now);
        self.work = self.scheduler.start(ROUTE, self.now);
        (self.work.as_ref()).map(|work| (work.first.record, work.is_solo()))
    }

    fn has_room_for_another(&mut self) -> bool {
        self.scheduler.start(ROUTE, self.now).is_some()
    }
}

#[test]
fn partitions_alternate_in_long_turns_whatever_their_keys() {
    for keys in [1, 8, 5_000] {
        let mut worker = Worker::new(keys);
        worker.scheduler.probe.visits = 0;
        let calls = Vec::from_iter((0..6_400).map(|_| worker.call(SHORT).unwrap()));
        assert!(calls.iter().all(|(_, is_alone)| *is_alone));
        assert!(calls.chunk_by(PartialEq::eq).all(|turn| turn.len() <= 128));
        check!(calls.chunk_by(PartialEq::eq).count(), <= 101);
        check!(worker.scheduler.probe.visits, <= 400);
        assert!(!worker.has_room_for_another());
    }
}

#[test]
fn turns_are_long_only_while_calls_are_short_on_average() {
    let alone = |time: fn(u32) -> Duration| {
        let mut worker = Worker::new(5_000);
        let calls = (0..5_000).map(|call| worker.call(time(call)).unwrap());
        calls.skip(1_000).filter(|(_, is_alone)| *is_alone).count()
    };
    assert_eq!(alone(|_| SHORT * 8), 0);
    assert_eq!(
        alone(|call| SHORT * if call % 100 == 0 { 3_000 } else { 1 }),
        0
    );
    // The operating system interrupts a thread now and then.
    assert_eq!(
        alone(|call| SHORT * if call % 2_000 == 0 { 3_000 } else { 1 }),
        4_000
    );
}

#[test]
fn a_call_that_waits_ends_the_turn_at_once_and_one_that_blocks_within_two_checks() {
    let mut worker = Worker::new(8);
    worker.scheduler.waited(ROUTE);
    assert!(worker.has_room_for_another());

    let (mut worker, mut checks) = (Worker::new(8), 0);
    worker.call(SHORT);
    while let Some(due) = worker.scheduler.next_retry() {
        assert!(!worker.has_room_for_another());
        worker.scheduler.end_backoffs(due);
        checks += 1;
    }
    assert!(checks == 2 && worker.has_room_for_another());
}

#[test]
fn a_turn_does_not_continue_into_the_next_assignment_of_its_partition() {
    let mut worker = Worker::new(8);
    let (index, _) = worker.call(SHORT).unwrap();
    let (name, now) = (TopicPartition::new("t", index), worker.now);
    worker.scheduler.revoke(std::slice::from_ref(&name));
    (worker.scheduler).assign([(name.clone(), ROUTE, Tracker::default())]);
    (worker.scheduler).admit(&name, [Arrival::new(index, 0, None, None, 1)], now);
    worker.call(SHORT);
    assert!(!worker.work.unwrap().continues_turn());
}

#[test]
fn every_reason_to_wait_applies_to_the_next_call_of_a_turn() {
    let reasons: [fn(&mut Scheduler<i32>); 4] = [
        |it| it.control(None, Control::Pause),
        |it| _ = it.set_suspended(true),
        |it| (0..2).for_each(|index| it.close(&TopicPartition::new("t", index))),
        |it| it.revoke(&[0, 1].map(|index| TopicPartition::new("t", index))),
    ];
    for reason in reasons {
        let mut worker = Worker::new(8);
        worker.call(SHORT);
        reason(&mut worker.scheduler);
        assert_eq!(worker.call(SHORT), None);
    }
    let (mut worker, rate) = (Worker::new(8), Rate::new(1, Duration::from_secs(1)));
    worker.scheduler.control(None, Control::Rate(Some(rate)));
    assert!(worker.call(SHORT).is_some() && worker.call(SHORT).is_none());
}

#[test]
fn backlogs_of_keys_leave_half_of_a_rate_limit_to_later_records() {
    for keys in 1..=3 {
        let mut limits = Limits::new(1 << 30, 500);
        limits.rate = Some(Rate::new(1_000, Duration::from_secs(1)));
        let (base, max, now) = (SHORT, SHORT, actor_kit::now());
        let routes = [RouteLimits::new(4, Backoff { base, max })];
        let mut scheduler = Scheduler::new(limits, routes, Jitter::new(1));
        let name = TopicPartition::new("t", 0);
        scheduler.assign([(name.clone(), ROUTE, Tracker::default())]);
        let key = |offset| OrderKey::new(if offset < 300 { offset % keys } else { offset } as u64);
        let arrivals =
            (0..310).map(|offset| Arrival::new(offset, offset, None, Some(key(offset)), 1));
        scheduler.admit(&name, arrivals, now);

        // The first calls overlap, so the other records of those keys wait for them.
        let first = Vec::from_iter((0..4).map(|_| scheduler.start(ROUTE, now).unwrap()));
        for work in first {
            scheduler.settle(work, Outcome::Succeeded, now);
        }
        let offsets = Vec::from_iter((0..12).map(|_| {
            let work = scheduler.start(ROUTE, now).unwrap();
            let offset = work.first.record;
            scheduler.settle(work, Outcome::Succeeded, now);
            offset
        }));
        let (backlog, later): (Vec<i64>, Vec<i64>) = offsets.iter().partition(|it| **it < 300);
        assert_eq!((backlog.len(), later.len()), (6, 6), "{offsets:?}");
        assert!(backlog.is_sorted() && later.is_sorted(), "{offsets:?}");
    }
}
