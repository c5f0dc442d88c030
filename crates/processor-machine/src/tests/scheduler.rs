mod intake;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use actor_kit::{Sweep, sweep};
use fastrand::Rng;
use kafka_types::TopicPartition;

use self::intake::Feed;
use crate::queue::OrderKey;
use crate::scheduler::invariants::check_invariants;
use crate::scheduler::{Limits, Outcome, RouteId, RouteLimits, Scheduler, Withdrawal, Work};
use crate::tracker::{Checkpoint, Tracker};
use crate::{
    Fault, Finish, Progress, Rate, RecordResult, Selection, Source, TransactionPlanner, WallTime,
    WriteLimits,
};

const RECORDS: i64 = 60;
const LARGEST: u64 = 100;

/// What a packed record counts besides its size.
const PACKED: u64 = 352;

/// What staging adds to a record without outputs.
const STAGED: u64 = 98;

#[derive(Debug, Clone, Copy, Default)]
struct Item {
    partition: usize,
    offset: i64,
    assignment: u32,
}

#[derive(Default)]
struct Log {
    next: i64,
    assignment: u32,
    is_paused: bool,
    is_parked: bool,
    sizes: Vec<u64>,
    /// The records that need a call.
    unfinished: BTreeSet<i64>,
    staged: BTreeSet<i64>,
    skipped: BTreeSet<i64>,
    keys: BTreeMap<i64, OrderKey>,
}

/// What follows a record's last call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Completion {
    Settled,
    Written,
    Staged,
}

struct Model {
    seed: u64,
    feed: Feed,
    began: Instant,
    rng: Rng,
    limits: Limits,
    /// The partitions belong to them in turn.
    routes: Vec<RouteLimits>,
    scheduler: Scheduler<Item>,
    logs: Vec<Log>,
    running: Vec<Work<Item>>,
    now: Instant,
    /// Of 10 calls, how many fail.
    failures: u8,
    completion: Completion,
    /// Most records are packed, and calls are often short.
    is_packed: bool,
    /// The calls that have continued a turn.
    continued: usize,
    transaction: Vec<(usize, Selection<Item>)>,
    /// When each call started.
    starts: Vec<Instant>,
    /// Each partition's checkpoint when the scheduler last reported a change.
    checkpoints: [Option<Checkpoint>; 3],
}

fn name(partition: usize) -> TopicPartition {
    TopicPartition::new("t", partition as i32)
}

fn items(work: &Work<Item>) -> Vec<Item> {
    work.jobs().map(|job| job.record).collect()
}

impl Model {
    fn new(seed: u64, feed: Feed) -> Self {
        let (is_shared, now) = (feed == Feed::ShareGroup, actor_kit::now());
        let mut rng = Rng::with_seed(seed);
        let write_limits = WriteLimits {
            wait: Duration::from_millis(rng.u64(..50)),
            bytes: rng.u64(1..1000),
            record_overhead: 0,
        };
        let writes = (seed % 2 == 1).then_some(write_limits);
        let completion = match seed % 6 {
            2 if !is_shared => Completion::Staged,
            4 => Completion::Written,
            _ => Completion::Settled,
        };
        let has_outputs = completion != Completion::Settled;
        let is_packed = writes.is_none() && !is_shared && seed % 24 < 12;
        let most = match writes {
            Some(_) => 40,
            None if has_outputs || is_packed => 2,
            None => 5,
        };
        let limits = Limits {
            batch_size: rng.usize(1..most),
            poll_records: rng.usize(1..if is_packed { 60 } else { 20 }),
            bytes: rng.u64(50..5000)
                * match completion {
                    _ if is_packed => 30,
                    Completion::Written => 10,
                    Completion::Settled | Completion::Staged => 1,
                },
            rate: (rng.u8(..4) == 0).then(|| Rate::new(rng.u32(1..4), Duration::from_millis(10))),
            writes: None,
            is_bounded: rng.bool() && !is_shared,
            source: if is_shared {
                Source::ShareGroup
            } else {
                Source::Log
            },
            binding_metadata: None,
            // One failed record crowds the shorter one.
            metadata: if seed % 5 > 2 { 40 } else { 4096 },
        };
        let route = RouteLimits {
            concurrency: rng.usize(1..8),
            target_call_time: (writes.is_none() && rng.u8(..4) == 0)
                .then_some(Duration::from_millis(10)),
            delay: (feed == Feed::Delayed).then(|| Duration::from_millis(rng.u64(1..400))),
            backoff: Backoff {
                base: Duration::from_millis(1),
                max: Duration::from_millis(50),
            },
            max_attempts: 3,
            retry_for: None,
            rate: None,
            has_breaker: rng.bool(),
            when_full: crate::WhenFull::Wait,
            batch_size: Some(limits.batch_size),
            writes,
        };
        let mut routes = vec![route];
        routes.extend(
            (rng.bool() && !is_shared).then(|| match has_outputs || is_packed {
                true => route,
                false => RouteLimits {
                    batch_size: Some(rng.usize(1..10)),
                    writes: rng.bool().then_some(write_limits),
                    target_call_time: None,
                    delay: None,
                    ..route
                },
            }),
        );
        let keys = [0, 1, 3, 7, 50][rng.usize(..5)];
        let logs = (0..3).map(|_| Log {
            unfinished: (0..RECORDS).collect(),
            keys: (0..RECORDS)
                .filter(|_| keys > 0 && !is_shared)
                .map(|offset| (offset, OrderKey::new(rng.u64(..keys))))
                .collect(),
            sizes: (0..RECORDS).map(|_| rng.u64(1..=LARGEST)).collect(),
            ..Log::default()
        });
        let logs = logs.collect();
        let mut scheduler = Scheduler::new(limits, routes.clone(), Jitter::new(seed));
        scheduler.probe.poses_as_large = seed % 5 >= 3;
        scheduler.assign((0..3).map(|partition| {
            (
                name(partition),
                RouteId(partition % routes.len()),
                if is_shared {
                    Tracker::unordered()
                } else {
                    Tracker::default()
                },
            )
        }));
        Self {
            seed,
            feed,
            began: now,
            rng,
            limits,
            routes,
            scheduler,
            logs,
            running: Vec::new(),
            now,
            failures: 2,
            completion,
            is_packed,
            continued: 0,
            transaction: Vec::new(),
            starts: Vec::new(),
            checkpoints: Default::default(),
        }
    }

    fn start(&mut self) {
        let is_startable = self.scheduler.startable().count() > 0;
        let waits = [0, 1, 2].map(|partition| self.scheduler.wait(&name(partition)));
        assert_eq!(
            waits.contains(&None),
            is_startable,
            "seed {}: {waits:?}",
            self.seed
        );
        let route = RouteId(self.rng.usize(..self.routes.len()));
        self.take(route);
    }

    /// Identifies a packed record by its bytes.
    fn load(&self, mut work: Work<Item>) -> Work<Item> {
        if let Some((name, record)) = self.scheduler.packed(&work) {
            let (partition, offset) = (name.partition() as usize, record.offset());
            let size = self.logs[partition].sizes[offset as usize] as usize;
            assert_eq!(record.value(), Some(&vec![offset as u8; size][..]));
            work.first.record = Item {
                partition,
                offset,
                assignment: record.timestamp() as u32,
            };
        }
        work
    }

    fn take(&mut self, route: RouteId) {
        let limits = self.routes[route.0];
        let Some(work) = self.scheduler.start(route, self.now) else {
            return;
        };
        let work = self.load(work);
        self.continued += usize::from(work.continues_turn());
        if let Some(rate) = self.limits.rate {
            self.scheduler.entered(route, self.now);
            self.starts.push(self.now);
            let recent = self
                .starts
                .iter()
                .rev()
                .take_while(|at| **at + rate.period >= self.now);
            assert!(
                recent.count() <= rate.calls as usize,
                "seed {}: too fast",
                self.seed
            );
        }
        let (seed, batch) = (self.seed, items(&work));
        let is_ordered =
            batch.is_sorted_by(|a, b| a.partition != b.partition || a.offset < b.offset);
        assert!(
            Some(batch.len()) <= limits.batch_size && is_ordered,
            "seed {seed}"
        );
        if let Some(writes) = limits.writes {
            let sizes = batch
                .iter()
                .map(|item| self.logs[item.partition].sizes[item.offset as usize]);
            assert!(
                batch.len() == 1 || sizes.sum::<u64>() <= writes.bytes,
                "seed {seed}"
            );
        }
        for item in &batch {
            assert!(
                self.produced_at(item.offset) + limits.delay.unwrap_or_default() <= self.now,
                "seed {seed}: started before its delay"
            );
            let log = &self.logs[item.partition];
            assert!(
                item.assignment == log.assignment && log.unfinished.contains(&item.offset),
                "seed {seed}: repeated"
            );
            let has_key =
                |offset: &i64| !log.keys.is_empty() && log.keys[offset] == log.keys[&item.offset];
            let mut earlier = log.unfinished.range(..item.offset).copied().filter(has_key);
            assert!(
                earlier.all(|offset| batch
                    .iter()
                    .any(|other| (other.partition, other.offset) == (item.partition, offset))),
                "seed {seed}: out of order"
            );
            let mut others = self.running.iter().flat_map(items);
            assert!(
                !others.any(|other| other.partition == item.partition && has_key(&other.offset)),
                "seed {seed}: overlap"
            );
        }
        self.running.push(work);
        assert!(
            self.running
                .iter()
                .filter(|work| work.route() == route)
                .count()
                <= limits.concurrency,
            "seed {seed}"
        );
    }

    fn settle(&mut self) {
        let work = self
            .running
            .swap_remove(self.rng.usize(..self.running.len()));
        if (self.routes[work.route().0].writes.is_some() || work.len() > 1)
            && self.failures == 2
            && self.rng.u8(..5) == 0
        {
            return self.settle_each(work);
        }
        if self.failures == 2 && self.rng.u8(..5) == 0 {
            let delay = (self.rng.u8(..4) == 0).then(|| Duration::from_millis(self.rng.u64(1..80)));
            let mut fault = Fault::new("failed", None, delay, WallTime::from_nanos(0));
            // Half of the failed batches have timed out.
            if work.len() > 1 && work.first.record.offset % 2 == 0 {
                fault.strain = Some(crate::OverloadSignal::TimedOut);
            }
            if let Some(work) = self.scheduler.failed(work, fault, self.now).given_up {
                assert_eq!(
                    (work.len(), work.first.failures),
                    (1, 2),
                    "seed {}",
                    self.seed
                );
                self.finish(work, Finish::Skipped);
            }
            return;
        }
        if self.rng.u8(..10) < self.failures {
            let outcomes = [
                Outcome::Failed,
                Outcome::Abandoned,
                Outcome::Outage,
                Outcome::Outage,
            ];
            let outcome = outcomes[self.rng.usize(..4)];
            let outcome = if self.failures == 10 {
                Outcome::Outage
            } else {
                outcome
            };
            return self.scheduler.settle(work, outcome, self.now);
        }
        let (route, continues) = (work.route(), self.is_packed && self.rng.u8(..8) > 0);
        if continues {
            // Every step takes a millisecond, so the calls have to be reported as short.
            (0..400).for_each(|_| self.scheduler.returned_at_once(route, Duration::ZERO));
            self.scheduler.keep_turn(&work);
        }
        self.finish(work, Finish::Succeeded);
        if continues {
            self.take(route);
        }
    }

    fn settle_each(&mut self, work: Work<Item>) {
        use RecordResult::{Faulty, Hopeless, Unavailable, Unwritten, Written};
        let delay = self
            .rng
            .bool()
            .then(|| Duration::from_millis(self.rng.u64(..80)));
        let choices = [
            Written,
            Written,
            Written,
            Unwritten,
            Faulty(delay),
            Hopeless,
            Unavailable(delay),
        ];
        let first = if self.rng.u8(..4) == 0 { 6 } else { 0 };
        let verdicts = Vec::from_iter((0..work.len()).map(|_| choices[self.rng.usize(first..7)]));
        let remains = (self.scheduler).settle_each(work, verdicts, self.now);
        let chained = remains
            .chains
            .into_iter()
            .flatten()
            .map(|(_, single)| single);
        for single in remains.finished.into_iter().chain(chained) {
            let (item, key) = (single.first.record, single.first.key);
            let log = &self.logs[item.partition];
            let mut earlier = log.unfinished.range(..item.offset);
            assert!(
                item.assignment != log.assignment
                    || !earlier.any(|offset| key.is_some_and(|key| log.keys[offset] == key)),
                "seed {}: finished before an earlier record of its key",
                self.seed
            );
            self.finish(single, Finish::Succeeded);
        }
    }

    fn give_up(&mut self, partition: usize) {
        let offset = self.rng.i64(0..RECORDS);
        if let Withdrawal::Taken(work) = self.scheduler.withdraw(&name(partition), offset, self.now)
        {
            let work = self.load(*work);
            let log = &mut self.logs[partition];
            assert!(
                log.staged.remove(&offset) || log.unfinished.contains(&offset),
                "seed {}",
                self.seed
            );
            assert_eq!((work.len(), work.first.record.offset), (1, offset));
            self.finish(work, Finish::Skipped);
            let is_written = self.completion == Completion::Written;
            let waits = self.logs[partition].staged.contains(&offset);
            assert!(!(is_written && waits), "seed {}: the skip waits", self.seed);
        }
    }

    fn finish(&mut self, work: Work<Item>, how: Finish) {
        for item in items(&work) {
            let log = &mut self.logs[item.partition];
            if item.assignment == log.assignment {
                log.unfinished.remove(&item.offset);
                log.skipped
                    .extend((how == Finish::Skipped).then_some(item.offset));
                log.staged
                    .extend((self.completion != Completion::Settled).then_some(item.offset));
            }
        }
        match self.completion {
            Completion::Settled => self.scheduler.settle(work, how.outcome(), self.now),
            Completion::Written => self.write(work, how),
            Completion::Staged => self.scheduler.stage(work, &[], how, self.now),
        }
    }

    /// Begins a transaction, or ends the open one.
    fn transact(&mut self) {
        if self.transaction.is_empty() {
            let mut planner = TransactionPlanner::new(self.now, Jitter::new(self.seed));
            planner.begin(&mut self.scheduler, (0..3).map(name).collect(), self.now);
            for partition in 0..3 {
                let is_in_order = self.rng.bool();
                let selected =
                    self.scheduler
                        .select(&name(partition), is_in_order, &mut planner, Some);
                self.transaction
                    .extend(selected.map(|(selection, _)| (partition, selection)));
            }
            return;
        }
        let commits = self.rng.u8(..4) > 0;
        for (partition, selection) in std::mem::take(&mut self.transaction) {
            if commits && self.scheduler.is_owned(&selection) {
                for record in self.scheduler.committed(selection) {
                    let offset = record.offset();
                    assert!(
                        self.logs[partition].staged.remove(&offset),
                        "seed {}: committed twice",
                        self.seed
                    );
                }
            } else {
                self.scheduler.aborted(selection);
            }
        }
        self.scheduler.end_transaction();
    }

    /// No commit may miss a partition whose checkpoint has changed, or that has staged records.
    fn check_uncommitted(&mut self) {
        let listed = self.scheduler.take_uncommitted();
        for (partition, known) in self.checkpoints.iter_mut().enumerate() {
            let tracker = self.scheduler.tracker(&name(partition)).unwrap();
            let is_same = std::mem::replace(known, tracker.checkpoint()) == *known;
            assert!(
                listed.contains(&name(partition))
                    || (is_same
                        && (self.logs[partition].staged.is_empty()
                            || self.completion == Completion::Written)),
                "seed {}",
                self.seed
            );
        }
    }

    fn is_done(&self) -> bool {
        let is_finished = |log: &Log| log.unfinished.is_empty() && log.staged.is_empty();
        for (partition, log) in self.logs.iter().enumerate() {
            let has_ended = self.scheduler.progress(&name(partition)) == Progress::Finished;
            assert!(
                !has_ended || is_finished(log),
                "seed {}: ended early",
                self.seed
            );
        }
        self.running.is_empty() && self.transaction.is_empty() && self.logs.iter().all(is_finished)
    }

    fn reassign(&mut self, partition: usize) {
        let Some(checkpoint) = self
            .scheduler
            .tracker(&name(partition))
            .unwrap()
            .checkpoint()
        else {
            return;
        };
        let log = &mut self.logs[partition];
        log.next = checkpoint.position.offset;
        log.assignment += 1;
        log.is_paused = false;
        log.unfinished.append(&mut log.staged);
        assert_eq!(
            log.next,
            *log.unfinished.first().unwrap_or(&RECORDS),
            "seed {}",
            self.seed
        );
        self.scheduler.cancel_writes(&name(partition), self.now);
        self.scheduler.revoke(&[name(partition)]);
        self.scheduler.assign([(
            name(partition),
            RouteId(partition % self.routes.len()),
            Tracker::restore(checkpoint),
        )]);
    }
}

sweep!(p10_order_and_limits_hold_through_retries_and_reassignments);
fn p10_order_and_limits_hold_through_retries_and_reassignments(sweep: &Sweep) {
    explore(sweep, Feed::Backlog);
}

sweep!(delayed_records_start_no_earlier_than_due_and_all_finish);
fn delayed_records_start_no_earlier_than_due_and_all_finish(sweep: &Sweep) {
    explore(sweep, Feed::Delayed);
}

sweep!(a_share_group_keeps_its_limits_and_acquires_every_record);
fn a_share_group_keeps_its_limits_and_acquires_every_record(sweep: &Sweep) {
    explore(sweep, Feed::ShareGroup);
}

fn explore(sweep: &Sweep, feed: Feed) {
    let mut continued = 0;
    for seed in 0..super::seeds(sweep.size(9, 150)) {
        let mut model = Model::new(seed, feed);
        let mut steps = 0..50_000;
        while !model.is_done() {
            assert!(steps.next().is_some(), "seed {seed}: no progress");
            let partition = model.rng.usize(..3);
            match model.rng.u8(..100) {
                0 if feed != Feed::ShareGroup => model.reassign(partition),
                1 => model.failures = [0, 2, 2, 10][model.rng.usize(..4)],
                2..6 => {
                    let shortage = model
                        .rng
                        .bool()
                        .then(|| Duration::from_secs(model.rng.u64(..100)));
                    let shortage = shortage.map(|lasted| crate::Shortage::new(lasted, false));
                    model.scheduler.review(model.now, shortage, |_| false);
                }
                6..24 if !model.running.is_empty() => model.settle(),
                24..50 => model.start(),
                50..53 => model.give_up(partition),
                53..60 if model.completion == Completion::Staged => model.transact(),
                53..65 if model.completion == Completion::Written => model.respond(),
                _ if feed == Feed::ShareGroup => model.acquire(partition),
                _ if model.is_packed => (0..model.rng.u8(1..20)).for_each(|_| model.admit()),
                _ => model.admit(),
            }
            model.now += Duration::from_millis(1);
            model.scheduler.end_backoffs(model.now);
            match feed {
                Feed::ShareGroup => model.check_acquisition(),
                Feed::Backlog | Feed::Delayed => model.check_uncommitted(),
            }
            check_invariants(&model.scheduler);
            let metrics = model.scheduler.report(model.now);
            // Each call may stage more than was reserved for it, and so may each partition's oldest
            // record.
            let slots: u64 = model
                .routes
                .iter()
                .map(|route| route.concurrency as u64)
                .sum();
            let largest = LARGEST + if model.is_packed { PACKED } else { 0 };
            let overdrawn = (2 * slots + 3)
                * match model.completion {
                    Completion::Settled => 0,
                    Completion::Written => largest + writes::WRITTEN,
                    Completion::Staged => largest + STAGED,
                };
            assert!(
                metrics.held_bytes <= model.limits.bytes + largest + overdrawn,
                "seed {seed}"
            );
        }
        let metrics = model.scheduler.report(model.now);
        assert_eq!(
            (
                metrics.held_bytes,
                metrics.running + metrics.waiting + metrics.retrying
            ),
            (0, 0),
            "seed {seed}"
        );
        continued += model.continued;
    }
    assert!(continued > 0 || feed != Feed::Backlog, "no turn was long");
}
