//! The circuit breaker beside a handler whose successes return at once, and whose failures have
//! waited.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;

use crate::{
    Arrival, Contact, Fault, Limits, Outcome, RouteId, RouteLimits, Scheduler, Tracker, WallTime,
    Withdrawal,
};

const BACKOFF: Duration = Duration::from_secs(1);

struct Handler {
    /// A record says whether its calls fail.
    scheduler: Scheduler<bool>,
    partition: TopicPartition,
    next: i64,
    now: Instant,
    given_up: usize,
}

impl Handler {
    fn new() -> Self {
        let (base, max) = (BACKOFF, BACKOFF);
        let route = RouteLimits {
            has_breaker: true,
            max_attempts: 3,
            ..RouteLimits::new(1, Backoff { base, max })
        };
        let mut handler = Self {
            scheduler: Scheduler::new(Limits::new(1 << 30, 500), [route], Jitter::new(1)),
            partition: TopicPartition::new("t", 0),
            next: 0,
            now: actor_kit::now(),
            given_up: 0,
        };
        handler.reassign();
        handler
    }

    fn reassign(&mut self) {
        self.scheduler.revoke(std::slice::from_ref(&self.partition));
        let added = (self.partition.clone(), RouteId::ONLY, Tracker::default());
        self.scheduler.assign([added]);
    }

    /// Admits these records, and runs all calls that can start.
    fn receive(&mut self, records: usize, fails: bool) {
        let offsets = self.next..self.next + records as i64;
        self.next = offsets.end;
        let arrivals = offsets.map(|at| Arrival::new(fails, at, None, None, 100));
        self.scheduler.admit(&self.partition, arrivals, self.now);
        while let Some(mut work) = self.scheduler.start(RouteId::ONLY, self.now) {
            if !work.first.record {
                work.set_contact(Contact::Unlikely);
                self.scheduler.settle(work, Outcome::Succeeded, self.now);
                continue;
            }
            let fault = Fault::new("failed", None, None, WallTime::from_nanos(0));
            if let Some(work) = self.scheduler.failed(work, fault, self.now).given_up {
                self.scheduler.settle(work, Outcome::GivenUp, self.now);
                self.given_up += 1;
            }
        }
    }

    /// Each failing record is followed by many successes. Returns the offset of the first.
    fn fail(&mut self, records: usize) -> i64 {
        let first = self.next;
        for _ in 0..records {
            self.receive(1, true);
            self.receive(20, false);
        }
        first
    }

    /// Lets the failing records use up their attempts, if the breaker allows that.
    fn retry(&mut self) {
        for _ in 0..10 {
            self.now += 2 * BACKOFF;
            self.scheduler.end_backoffs(self.now);
            self.receive(20, false);
        }
    }

    fn is_open(&self) -> bool {
        self.scheduler.report(self.now).routes[0].is_breaker_open
    }
}

#[test]
fn failing_records_that_are_a_minute_apart_are_no_outage() {
    let mut handler = Handler::new();
    for _ in 0..5 {
        handler.fail(1);
        (0..4).for_each(|_| handler.retry());
    }
    assert_eq!((handler.is_open(), handler.given_up), (false, 5));
}

#[test]
fn revoked_records_do_not_keep_the_breaker_open() {
    let mut handler = Handler::new();
    handler.fail(3);
    handler.reassign();
    handler.retry();
    assert!(!handler.is_open());
}

#[test]
fn three_failing_records_count_as_an_outage_until_an_operator_gives_them_up() {
    let mut handler = Handler::new();
    for offset in [(); 3].map(|()| handler.fail(1)) {
        handler.retry();
        assert_eq!((handler.is_open(), handler.given_up), (true, 0));
        let (scheduler, now) = (&mut handler.scheduler, handler.now);
        let Withdrawal::Taken(work) = scheduler.withdraw(&handler.partition, offset, now) else {
            panic!("the record is in backoff");
        };
        scheduler.settle(*work, Outcome::GivenUp, now);
    }
    handler.retry();
    assert!(!handler.is_open());
}
