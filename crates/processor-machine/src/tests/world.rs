//! A discrete-event simulation of members that call one dependency.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use fastrand::Rng;
use kafka_types::TopicPartition;

use crate::{
    Arrival, Contact, Control, Fault, Limits, Mark, OrderKey, Outcome, OverloadSignal, Rate,
    RecordResult, RouteId, RouteLimits, RouteReport, Scheduler, Tracker, WallTime, Work,
    WriteLimits,
};

pub(super) const MS: Duration = Duration::from_millis(1);
pub(super) const SECOND: Duration = Duration::from_secs(1);
/// The milliseconds of a call that hangs.
pub(super) const HANG: f64 = 3_600_000.0;

/// What happens to the calls above the capacity.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Excess {
    Queued,
    Rejected,
    /// All calls slow down together.
    Shared,
}

/// Grants `calls` at each `refill`, and saves at most `burst` of them.
#[derive(Clone, Copy)]
pub(super) struct Quota {
    pub(super) calls: usize,
    pub(super) refill: Duration,
    pub(super) burst: usize,
}

/// The dependency, which a test may change at any time, and the settings of the members that join.
#[derive(Clone, Copy)]
pub(super) struct Setup {
    pub(super) capacity: usize,
    pub(super) excess: Excess,
    pub(super) quota: Option<Quota>,
    /// The milliseconds of an unloaded call.
    pub(super) time: fn(&mut Rng, &Work<usize>) -> f64,
    pub(super) rejection_time: Duration,
    /// The response to a call that does not reach the dependency.
    pub(super) bypass: fn(&mut Rng, &Work<usize>) -> Option<Response>,
    /// The records whose calls end with `failure`.
    pub(super) fails: fn(usize) -> bool,
    pub(super) failure: Response,
    /// Zero for a fixed number of slots.
    pub(super) target: Duration,
    pub(super) max_attempts: u32,
    pub(super) rate: Option<Rate>,
    /// The number of keys, a multiple of the partitions. Without keys, the records have no order.
    pub(super) keys: Option<usize>,
    pub(super) is_sink: bool,
    /// The untried records that a member holds per partition, beside two batches.
    pub(super) read_ahead: usize,
    pub(super) maximum: usize,
    pub(super) timeout: Option<Duration>,
    pub(super) has_breaker: bool,
    pub(super) batch_size: usize,
    pub(super) partitions: usize,
    /// The records that wait for each member.
    pub(super) backlog: usize,
}

impl Setup {
    pub(super) fn new(
        excess: Excess,
        capacity: usize,
        time: fn(&mut Rng, &Work<usize>) -> f64,
        target_ms: u32,
    ) -> Self {
        Self {
            capacity,
            excess,
            quota: None,
            time,
            rejection_time: 5 * MS,
            bypass: |_, _| None,
            fails: |_| false,
            failure: Response::Outage,
            target: target_ms * MS,
            max_attempts: 5,
            rate: None,
            keys: None,
            is_sink: false,
            read_ahead: 64,
            maximum: 1000,
            timeout: None,
            has_breaker: false,
            batch_size: 1,
            partitions: 6,
            backlog: usize::MAX,
        }
    }

    /// A dependency whose call time does not depend on the load.
    pub(super) fn unlimited(time: fn(&mut Rng, &Work<usize>) -> f64, target_ms: u32) -> Self {
        Self::new(Excess::Queued, usize::MAX, time, target_ms)
    }
}

/// `TIME` milliseconds, plus or minus 10 %.
pub(super) fn about<const TIME: u32>(rng: &mut Rng, _: &Work<usize>) -> f64 {
    rng.u32(TIME - TIME / 10..=TIME + TIME / 10).into()
}

pub(super) fn log_normal(rng: &mut Rng, median: f64, sigma: f64) -> f64 {
    let normal = (-2.0 * (1.0 - rng.f64()).ln()).sqrt() * (std::f64::consts::TAU * rng.f64()).cos();
    median * (sigma * normal).exp()
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Response {
    Served,
    Cached(Contact),
    Rejected,
    TimedOut,
    /// An ordinary error, at once.
    Error,
    /// The same after the time of a rejection.
    Refused,
    Outage,
    /// A sink writes the other records, and names the failing ones with an outage.
    Named,
}

/// What has happened during one [`World::run`].
#[derive(Default)]
pub(super) struct Measured {
    /// Successful records per second, in all and for each member.
    pub(super) rate: f64,
    pub(super) rates: Vec<f64>,
    /// The calls that the dependency has served, and their median time.
    pub(super) served: usize,
    pub(super) median: Duration,
    pub(super) rejections: usize,
    /// All calls that have started.
    pub(super) calls: usize,
    /// The most calls that were in the dependency at once.
    pub(super) peak: usize,
    /// The longest time from a record's admission to its first call, if that has succeeded.
    pub(super) longest_wait: Duration,
    times: Vec<Duration>,
}

impl Measured {
    pub(super) fn rejected(&self) -> f64 {
        self.rejections as f64 / (self.rejections + self.served) as f64
    }
}

struct Member {
    scheduler: Scheduler<usize>,
    backlog: usize,
    admitted: Vec<Instant>,
    untried: usize,
}

struct Call {
    member: usize,
    work: Work<usize>,
    started: Instant,
    has_worker: bool,
}

pub(super) struct World {
    pub(super) setup: Setup,
    pub(super) succeeded: usize,
    pub(super) given_up: usize,
    rng: Rng,
    now: Instant,
    names: Vec<TopicPartition>,
    members: Vec<Member>,
    calls: BTreeMap<u64, Box<Call>>,
    latest: u64,
    events: BTreeMap<(Instant, u64), Response>,
    queue: VecDeque<u64>,
    busy: usize,
    tokens: usize,
    refill_at: Instant,
    frozen_until: Instant,
    measured: Measured,
}

impl World {
    /// A world without members.
    pub(super) fn new(setup: Setup, seed: u64) -> Self {
        let now = actor_kit::now();
        let names = (0..setup.partitions as i32)
            .map(|index| TopicPartition::new("t", index))
            .collect();
        Self {
            setup,
            succeeded: 0,
            given_up: 0,
            rng: Rng::with_seed(seed),
            now,
            names,
            members: Vec::new(),
            calls: BTreeMap::new(),
            latest: 0,
            events: BTreeMap::new(),
            queue: VecDeque::new(),
            busy: 0,
            tokens: 0,
            refill_at: now,
            frozen_until: now,
            measured: Measured::default(),
        }
    }

    /// Adds a member with the processor's default retries.
    pub(super) fn join(&mut self) {
        let mut route = RouteLimits::new(
            self.setup.maximum,
            Backoff {
                base: 200 * MS,
                max: 30 * SECOND,
            },
        );
        (route.max_attempts, route.has_breaker) = (self.setup.max_attempts, self.setup.has_breaker);
        route.rate = self.setup.rate;
        route.writes = (self.setup.is_sink).then_some(WriteLimits::new(100 * MS, u64::MAX, 0));
        route.target_call_time = Some(self.setup.target).filter(|time| !time.is_zero());
        let limits = Limits {
            batch_size: self.setup.batch_size,
            ..Limits::new(1 << 40, 500)
        };
        let mut scheduler = Scheduler::new(limits, [route], Jitter::new(self.rng.u64(..)));
        scheduler.assign(
            self.names
                .iter()
                .map(|name| (name.clone(), RouteId::ONLY, Tracker::default())),
        );
        self.members.push(Member {
            scheduler,
            backlog: self.setup.backlog,
            admitted: Vec::new(),
            untried: 0,
        });
    }

    /// Writes records for the first member, which the next three methods also concern.
    pub(super) fn write(&mut self, records: usize) {
        self.members[0].backlog += records;
    }

    pub(super) fn control(&mut self, control: Control) {
        self.members[0].scheduler.control(None, control);
    }

    pub(super) fn route(&self) -> RouteReport {
        self.members[0].scheduler.report(self.now).routes.remove(0)
    }

    pub(super) fn failing_keys(&self) -> usize {
        self.members[0].scheduler.failing_keys()
    }

    /// The strain that the health would report.
    pub(super) fn problem(&self) -> Option<OverloadSignal> {
        let floor = self.route().floor?;
        (self.now >= floor.since + 5 * SECOND).then_some(floor.cause)
    }

    /// Keeps the dependency from responding during the next seconds.
    pub(super) fn freeze(&mut self, seconds: f64) {
        self.frozen_until = self.now + SECOND.mul_f64(seconds);
    }

    /// Writes `records` after each interval of `seconds`, and returns the longest wait.
    pub(super) fn traffic(&mut self, intervals: usize, records: usize, seconds: f64) -> Duration {
        let waits = (0..intervals).map(|_| {
            self.write(records);
            self.run(seconds).longest_wait
        });
        waits.max().unwrap()
    }

    pub(super) fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        let deadline = self.now + 120 * SECOND;
        while !is_reached(self) {
            assert!(self.now < deadline, "{:?}", self.route());
            self.run(0.01);
        }
    }

    pub(super) fn run(&mut self, seconds: impl Into<f64>) -> Measured {
        let seconds = seconds.into();
        let end = self.now + SECOND.mul_f64(seconds);
        self.measured.rates = vec![0.0; self.members.len()];
        (0..self.members.len()).for_each(|member| self.start_calls(member));
        loop {
            let timers = self.members.iter().enumerate();
            let timer = timers
                .filter_map(|(index, member)| Some((member.scheduler.next_retry()?, index)))
                .min();
            let timer = timer.filter(|(due, _)| *due <= end);
            let until = timer.map_or(end, |(due, _)| due);
            if let Some(event) = self
                .events
                .first_entry()
                .filter(|event| event.key().0 <= until)
            {
                let ((at, id), response) = event.remove_entry();
                self.now = at;
                self.respond(id, response);
            } else if let Some((due, member)) = timer {
                self.now = self.now.max(due);
                self.members[member].scheduler.end_backoffs(self.now);
                self.start_calls(member);
            } else {
                break;
            }
        }
        self.now = end;
        let mut measured = std::mem::take(&mut self.measured);
        measured.rates.iter_mut().for_each(|rate| *rate /= seconds);
        (measured.rate, measured.served) = (measured.rates.iter().sum(), measured.times.len());
        if measured.served > 0 {
            measured.median = *measured.times.select_nth_unstable(measured.served / 2).1;
        }
        measured
    }

    fn start_calls(&mut self, index: usize) {
        loop {
            let (member, partitions) = (&mut self.members[index], self.names.len());
            while member.backlog > 0
                && member.untried < partitions * (self.setup.read_ahead + 2 * self.setup.batch_size)
            {
                let record = member.admitted.len();
                let key = (self.setup.keys)
                    .map(|keys| OrderKey::new(Rng::with_seed((record % keys) as u64).u64(..)));
                let arrival = Arrival::new(record, (record / partitions) as i64, None, key, 1);
                member
                    .scheduler
                    .admit(&self.names[record % partitions], [arrival], self.now);
                member.admitted.push(self.now);
                (member.backlog, member.untried) = (member.backlog - 1, member.untried + 1);
            }
            let Some(work) = member.scheduler.start(RouteId::ONLY, self.now) else {
                return;
            };
            if work.is_metered() {
                member.scheduler.entered(RouteId::ONLY, self.now);
            }
            member.untried -= work.jobs().filter(|job| job.retries() == 0).count();
            self.measured.calls += 1;
            self.call(index, work);
        }
    }

    fn call(&mut self, member: usize, work: Work<usize>) {
        self.latest += 1;
        let (id, setup) = (self.latest, self.setup);
        let failure = (work.jobs().any(|job| (setup.fails)(job.record))).then_some(setup.failure);
        let bypass = failure.or_else(|| (setup.bypass)(&mut self.rng, &work));
        self.calls.insert(
            id,
            Box::new(Call {
                member,
                work,
                started: self.now,
                has_worker: false,
            }),
        );
        if let Some(response) = bypass.or_else(|| self.rejects().then_some(Response::Rejected)) {
            let time = match response {
                Response::Rejected | Response::Refused | Response::Outage | Response::Named => {
                    setup.rejection_time
                }
                Response::TimedOut => setup.timeout.unwrap(),
                Response::Cached(Contact::Unlikely) | Response::Error => Duration::ZERO,
                _ => MS,
            };
            self.events.insert((self.now + time, id), response);
            return;
        }
        if let Some(timeout) = setup.timeout {
            self.events
                .insert((self.now + timeout, id), Response::TimedOut);
        }
        self.queue.push_back(id);
        self.measured.peak = self.measured.peak.max(self.busy + self.queue.len());
        self.serve();
    }

    fn rejects(&mut self) -> bool {
        let Some(quota) = self.setup.quota else {
            return self.setup.excess == Excess::Rejected && self.busy >= self.setup.capacity;
        };
        while self.refill_at <= self.now {
            self.tokens = quota.burst.min(self.tokens + quota.calls);
            self.refill_at += quota.refill;
        }
        let is_spent = self.tokens == 0;
        self.tokens = self.tokens.saturating_sub(1);
        is_spent
    }

    fn serve(&mut self) {
        while (self.busy < self.setup.capacity || self.setup.excess == Excess::Shared)
            && let Some(id) = self.queue.pop_front()
        {
            let Some(call) = self.calls.get_mut(&id) else {
                continue;
            };
            (call.has_worker, self.busy) = (true, self.busy + 1);
            let load = (self.busy as f64 / self.setup.capacity as f64).max(1.0);
            // Tokio's timers round up to milliseconds too.
            let time = ((self.setup.time)(&mut self.rng, &call.work) * load).ceil() as u32 * MS;
            self.events.insert((self.now + time, id), Response::Served);
        }
    }

    fn respond(&mut self, id: u64, response: Response) {
        let now = self.now;
        if response == Response::Served && now < self.frozen_until {
            self.events.insert((self.frozen_until, id), response);
            return;
        }
        let Some(mut call) = self.calls.remove(&id) else {
            return;
        };
        self.busy -= usize::from(call.has_worker);
        self.serve();
        let (member, measured) = (&mut self.members[call.member], &mut self.measured);
        let mut fault = Fault::new("failed", None, None, WallTime::from_nanos(0));
        match response {
            Response::Served => measured.times.push(now - call.started),
            Response::Cached(contact) => call.work.set_contact(contact),
            Response::Rejected => {
                measured.rejections += 1;
                (fault.mark, fault.strain) = (Some(Mark::Outage), Some(OverloadSignal::Overloaded));
            }
            Response::TimedOut => fault.strain = Some(OverloadSignal::TimedOut),
            Response::Outage => fault.mark = Some(Mark::Outage),
            Response::Error | Response::Refused | Response::Named => {}
        }
        if matches!(response, Response::Served | Response::Cached(_)) {
            self.succeeded += call.work.len();
            measured.rates[call.member] += call.work.len() as f64;
            if call.work.first.retries() == 0 {
                let wait = call.started - member.admitted[call.work.first.record];
                measured.longest_wait = measured.longest_wait.max(wait);
            }
            member.scheduler.settle(call.work, Outcome::Succeeded, now);
        } else if response == Response::Named {
            let results = call
                .work
                .jobs()
                .map(|job| match (self.setup.fails)(job.record) {
                    true if self.setup.max_attempts == 1 => RecordResult::Hopeless,
                    true => RecordResult::Unavailable(None),
                    false => RecordResult::Written,
                });
            let results = results.collect();
            let remains = member.scheduler.settle_each(call.work, results, now);
            self.succeeded += remains.finished.len();
            measured.rates[call.member] += remains.finished.len() as f64;
            for work in remains.finished {
                member.scheduler.settle(work, Outcome::Succeeded, now);
            }
            for (_, work) in remains.chains.into_iter().flatten() {
                member.scheduler.settle(work, Outcome::GivenUp, now);
            }
        } else if let Some(work) = member.scheduler.failed(call.work, fault, now).given_up {
            self.given_up += 1;
            member.scheduler.settle(work, Outcome::GivenUp, now);
        }
        self.start_calls(call.member);
    }
}
