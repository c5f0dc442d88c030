//! What a failed call of `run_batches` costs, with several calls running at once.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;

use super::world::{self, SECOND, Setup, World, about};
use crate::scheduler::invariants::check_invariants;
use crate::{
    Arrival, Fault, Limits, OrderKey, Outcome, OverloadSignal, RecordResult, RouteId, RouteLimits,
    Scheduler, Tracker, WallTime, Work,
};

const BATCH: usize = 128;
const RECORDS: i64 = 512;
const CALL_TIME: Duration = Duration::from_millis(10);
const BACKOFF: Duration = Duration::from_millis(200);

/// One key, a few, and one for each record.
const KEYS: [u64; 3] = [1, 7, RECORDS as u64];

enum Response {
    Stored,
    Error,
    TimedOut,
    NothingWritten { named: Vec<i64> },
}

/// A route with four slots and a backlog in one partition.
struct Batches {
    scheduler: Scheduler<i64>,
    began: Instant,
    now: Instant,
    keys: u64,
    /// The offsets of every call, and of those that have succeeded.
    calls: Vec<Vec<i64>>,
    stored: Vec<Vec<i64>>,
    given_up: Vec<i64>,
}

impl Batches {
    fn new(keys: u64, max_attempts: u32) -> Self {
        let limits = Limits {
            batch_size: BATCH,
            ..Limits::new(1 << 30, 500)
        };
        let (base, max) = (BACKOFF, BACKOFF);
        let route = RouteLimits {
            max_attempts,
            ..RouteLimits::new(4, Backoff { base, max })
        };
        let mut scheduler = Scheduler::new(limits, [route], Jitter::new(1));
        let (name, now) = (TopicPartition::new("t", 0), actor_kit::now());
        scheduler.assign([(name.clone(), RouteId::ONLY, Tracker::default())]);
        let key = |offset| Some(OrderKey::new(offset as u64 % keys));
        let arrivals = (0..RECORDS).map(|at| Arrival::new(at, at, None, key(at), 100));
        scheduler.admit(&name, arrivals, now);
        Self {
            scheduler,
            began: now,
            now,
            keys,
            calls: Vec::new(),
            stored: Vec::new(),
            given_up: Vec::new(),
        }
    }

    /// Finishes all records, and checks their order. The handler gets a call's offsets and the time
    /// since the start.
    fn run(mut self, handler: impl Fn(&[i64], Duration) -> Response) -> Self {
        let mut running = VecDeque::new();
        while self.stored.iter().map(Vec::len).sum::<usize>() + self.given_up.len()
            < RECORDS as usize
        {
            assert!(self.now < self.began + 1000 * BACKOFF, "no progress");
            self.scheduler.end_backoffs(self.now);
            while let Some(work) = self.scheduler.start(RouteId::ONLY, self.now) {
                running.push_back((self.now + CALL_TIME, work));
            }
            match running.pop_front() {
                Some((end, work)) => {
                    self.now = end;
                    self.end_call(work, &handler);
                }
                None => self.now = self.scheduler.next_retry().unwrap().max(self.now),
            }
            check_invariants(&self.scheduler);
        }
        let mut latest = BTreeMap::new();
        for &offset in self.stored.iter().flatten() {
            check!(latest.insert(offset as u64 % self.keys, offset), < Some(offset));
        }
        self
    }

    fn end_call(&mut self, work: Work<i64>, handler: impl Fn(&[i64], Duration) -> Response) {
        let offsets = Vec::from_iter(work.jobs().map(|job| job.record));
        assert!(offsets.is_sorted());
        match handler(&offsets, self.now - self.began) {
            Response::Stored => {
                self.scheduler.settle(work, Outcome::Succeeded, self.now);
                self.stored.push(offsets.clone());
            }
            Response::NothingWritten { named } if offsets.len() > 1 => {
                let result = |offset| match named.contains(offset) {
                    true => RecordResult::Faulty(None),
                    false => RecordResult::Unwritten,
                };
                let results = offsets.iter().map(result).collect();
                self.scheduler.settle_each(work, results, self.now);
            }
            response => {
                let mut fault = Fault::new("failed", None, None, WallTime::from_nanos(0));
                if let Response::TimedOut = response {
                    fault.strain = Some(OverloadSignal::TimedOut);
                }
                if let Some(work) = self.scheduler.failed(work, fault, self.now).given_up {
                    self.given_up.push(work.first.record);
                    self.scheduler.settle(work, Outcome::GivenUp, self.now);
                }
            }
        }
        self.calls.push(offsets);
    }

    fn calls_alone(&self, offset: i64) -> usize {
        self.calls.iter().filter(|call| **call == [offset]).count()
    }
}

fn error_if(condition: bool) -> Response {
    match condition {
        true => Response::Error,
        false => Response::Stored,
    }
}

#[test]
fn a_bad_record_gets_its_attempts_and_costs_few_calls() {
    for keys in KEYS {
        for bad in [0, 77, 127] {
            let run = Batches::new(keys, 3).run(|offsets, _| error_if(offsets.contains(&bad)));
            assert_eq!((run.calls_alone(bad), &run.given_up[..]), (3, &[bad][..]));
            check!(run.calls.len(), <= 40);
        }
    }
}

#[test]
fn a_timeout_halves_a_batch() {
    for keys in KEYS {
        let run = Batches::new(keys, 3).run(|offsets, _| match offsets.contains(&77) {
            true => Response::TimedOut,
            false => Response::Stored,
        });
        let timeouts = run.calls.iter().filter(|call| call.contains(&77));
        let sizes = Vec::from_iter(timeouts.map(Vec::len));
        assert_eq!(sizes[..4], [128, 64, 32, 16]);
        // The record is alone after seven halvings, and then has three attempts.
        assert_eq!((sizes.len(), &run.given_up[..]), (7 + 3, &[77][..]));
    }
}

#[test]
fn the_parts_of_batches_that_timed_out_leave_half_of_the_slots_to_other_records() {
    let Batches {
        mut scheduler, now, ..
    } = Batches::new(RECORDS as u64, 3);
    let start_all = |scheduler: &mut Scheduler<i64>, now| {
        scheduler.end_backoffs(now);
        Vec::from_iter(std::iter::from_fn(|| scheduler.start(RouteId::ONLY, now)))
    };
    let mut timeout = Fault::new("timed out", None, None, WallTime::from_nanos(0));
    timeout.strain = Some(OverloadSignal::TimedOut);
    for work in start_all(&mut scheduler, now) {
        scheduler.failed(work, timeout, now);
    }
    let now = now + 2 * BACKOFF;
    let mut parts = start_all(&mut scheduler, now);
    assert_eq!(Vec::from_iter(parts.iter().map(Work::len)), [64, 64]);

    let arrival = Arrival::new(RECORDS, RECORDS, None, None, 100);
    scheduler.admit(&TopicPartition::new("t", 0), [arrival], now);
    let others = start_all(&mut scheduler, now);
    assert_eq!((others.len(), others[0].first.record), (1, RECORDS));

    scheduler.settle(parts.remove(0), Outcome::Succeeded, now);
    assert_eq!(start_all(&mut scheduler, now).len(), 1);
    check_invariants(&scheduler);
}

#[test]
fn many_bad_records_each_get_their_attempts() {
    let bad = Vec::from_iter((3..RECORDS).step_by(10));
    for keys in KEYS {
        let has_bad = |offsets: &[i64]| offsets.iter().any(|offset| bad.contains(offset));
        let mut run = Batches::new(keys, 3).run(|offsets, _| error_if(has_bad(offsets)));
        run.given_up.sort_unstable();
        assert_eq!(run.given_up, bad);
        assert!(bad.iter().all(|offset| run.calls_alone(*offset) == 3));
        check!(run.calls.len(), <= 3 * bad.len() + RECORDS as usize);
    }
}

#[test]
fn batches_are_large_again_after_an_outage() {
    let named = |offsets: &[i64]| Response::NothingWritten {
        named: offsets.to_vec(),
    };
    let failures: [fn(&[i64]) -> Response; 2] = [|_| Response::Error, named];
    for keys in KEYS {
        for failure in failures {
            for length in [1, 3, 6].map(|backoffs| backoffs * BACKOFF) {
                let run = Batches::new(keys, u32::MAX).run(|offsets, time| match time < length {
                    true => failure(offsets),
                    false => Response::Stored,
                });
                // One call for each record of a batch would take longer.
                check!(run.now - run.began, <= length + 3 * BACKOFF);
            }
        }
    }
}

#[test]
fn a_failure_shorter_than_a_backoff_uses_no_attempt() {
    const FAILURE: Range<Duration> = Duration::ZERO..Duration::from_millis(150);
    for keys in KEYS {
        let run = Batches::new(keys, 1).run(|_, time| error_if(FAILURE.contains(&time)));
        assert_eq!(run.given_up, [0; 0]);
    }
}

#[test]
fn only_a_named_record_is_retried_alone() {
    for keys in KEYS {
        let run = Batches::new(keys, 3).run(|offsets, _| match offsets.contains(&77) {
            true => Response::NothingWritten { named: vec![77] },
            false => Response::Stored,
        });
        assert_eq!((run.calls_alone(77), &run.given_up[..]), (3, &[77][..]));
        check!(run.calls.len(), <= 16);
    }
}

#[test]
fn batches_return_to_their_rate_after_a_hang() {
    let setup = Setup {
        batch_size: 100,
        maximum: 16,
        partitions: 12,
        max_attempts: u32::MAX,
        timeout: Some(10 * SECOND),
        failure: world::Response::TimedOut,
        ..Setup::unlimited(about::<200>, 0)
    };
    let mut world = World::new(setup, 1);
    world.join();
    // The first batches are fuller than the later ones.
    world.run(3);
    let before = world.run(1).rate;
    world.setup.fails = |_| true;
    world.run(60);
    world.setup.fails = |_| false;
    // The calls that are running take one more timeout.
    world.run(10 + 3);
    check!(world.run(1).rate, >= 0.9 * before);
}
