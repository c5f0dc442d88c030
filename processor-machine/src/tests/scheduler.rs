use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use fastrand::Rng;
use kafka_types::TopicPartition;

use crate::queue::OrderKey;
use crate::scheduler::{
    Arrival, Limits, Outcome, Oversized, RecordResult, RouteId, RouteLimits, Scheduler, Withdrawal,
    Work, WriteLimits,
};
use crate::tracker::{Position, Tracker};

const RECORDS: i64 = 60;
const LARGEST: u64 = 100;

#[derive(Debug, Clone, Copy)]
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
    sizes: Vec<u64>,
    unfinished: BTreeSet<i64>,
    keys: BTreeMap<i64, OrderKey>,
}

struct Model {
    seed: u64,
    rng: Rng,
    limits: Limits,
    concurrency: usize,
    scheduler: Scheduler<Item>,
    logs: Vec<Log>,
    running: Vec<Work<Item>>,
    now: Instant,
    /// Of 10 calls, how many fail.
    failures: u8,
}

fn name(partition: usize) -> TopicPartition {
    TopicPartition::new("t", partition as i32)
}

fn items(work: &Work<Item>) -> Vec<Item> {
    work.jobs().map(|job| job.record).collect()
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let writes = WriteLimits {
            wait: Duration::from_millis(rng.u64(..50)),
            bytes: rng.u64(1..1000),
            record_overhead: 0,
        };
        let writes = (seed % 2 == 1).then_some(writes);
        let limits = Limits {
            batch_size: rng.usize(1..if writes.is_some() { 40 } else { 5 }),
            poll_records: rng.usize(1..20),
            bytes: rng.u64(50..5000),
            rate: None,
            writes,
            is_bounded: false,
            source: crate::Source::Log,
        };
        let route = RouteLimits {
            concurrency: rng.usize(1..8),
            backoff: Backoff {
                base: Duration::from_millis(1),
                max: Duration::from_millis(50),
            },
            max_attempts: 3,
            retry_for: None,
            rate: None,
            has_breaker: false,
        };
        let keys = [0, 1, 3, 7, 50][rng.usize(..5)];
        let logs = (0..3).map(|_| Log {
            unfinished: (0..RECORDS).collect(),
            keys: (0..RECORDS)
                .filter(|_| keys > 0)
                .map(|offset| (offset, OrderKey(rng.u64(..keys))))
                .collect(),
            sizes: (0..RECORDS).map(|_| rng.u64(1..=LARGEST)).collect(),
            ..Log::default()
        });
        let logs = logs.collect();
        let mut scheduler = Scheduler::new(limits, [route], Jitter::new(seed));
        scheduler
            .assign((0..3).map(|partition| (name(partition), RouteId::ONLY, Tracker::default())));
        Self {
            seed,
            rng,
            limits,
            concurrency: route.concurrency,
            scheduler,
            logs,
            running: Vec::new(),
            now: actor_kit::now(),
            failures: 2,
        }
    }

    /// One round of the intake, with at most one record per partition.
    fn admit(&mut self) {
        for (name, is_paused) in self.scheduler.take_pauses() {
            self.logs[name.partition() as usize].is_paused = is_paused;
        }
        let first = self.rng.usize(..3);
        for partition in (first..first + 3).map(|index| index % 3) {
            let (log, name) = (&mut self.logs[partition], name(partition));
            if log.next == RECORDS || log.is_paused {
                continue;
            }
            let Some(quota) = self.scheduler.quota(&name, 0) else {
                continue;
            };
            let (offset, bytes) = (log.next, log.sizes[log.next as usize]);
            let arrival = Arrival {
                record: Item {
                    partition,
                    offset,
                    assignment: log.assignment,
                },
                offset,
                leader_epoch: None,
                key: log.keys.get(&offset).copied(),
                bytes,
            };
            let verdict = if bytes <= quota.bytes {
                Oversized::Deliver
            } else {
                self.scheduler
                    .oversized(&name, offset, None, bytes, self.now)
            };
            match verdict {
                Oversized::Deliver => {
                    log.next += 1;
                    self.scheduler.admit(&name, [arrival], self.now);
                    let next = Position {
                        offset: log.next,
                        leader_epoch: None,
                    };
                    self.scheduler.advance(&name, next);
                }
                Oversized::Overdraw => self.scheduler.admit_overdraft(&name, arrival, self.now),
                Oversized::Wait => {}
            }
        }
        self.scheduler.end_round();
    }

    fn start(&mut self) {
        let Some(work) = self.scheduler.start(RouteId::ONLY, self.now) else {
            return;
        };
        let (seed, batch) = (self.seed, items(&work));
        let is_ordered =
            batch.is_sorted_by(|a, b| a.partition != b.partition || a.offset < b.offset);
        assert!(
            batch.len() <= self.limits.batch_size && is_ordered,
            "seed {seed}"
        );
        if let Some(writes) = self.limits.writes {
            let sizes = batch
                .iter()
                .map(|item| self.logs[item.partition].sizes[item.offset as usize]);
            assert!(
                batch.len() == 1 || sizes.sum::<u64>() <= writes.bytes,
                "seed {seed}"
            );
        }
        for item in &batch {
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
        assert!(self.running.len() <= self.concurrency, "seed {seed}");
    }

    fn settle(&mut self) {
        let work = self
            .running
            .swap_remove(self.rng.usize(..self.running.len()));
        if self.limits.writes.is_some() && self.failures == 2 && self.rng.u8(..5) == 0 {
            return self.settle_each(work);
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
        self.finish(work, Outcome::Succeeded);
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
            self.finish(single, Outcome::Succeeded);
        }
    }

    fn give_up(&mut self, partition: usize) {
        let offset = self.rng.i64(0..RECORDS);
        if let Withdrawal::Taken(work) = self.scheduler.withdraw(&name(partition), offset, self.now)
        {
            assert!(
                self.logs[partition].unfinished.contains(&offset),
                "seed {}",
                self.seed
            );
            assert_eq!((work.len(), work.first.record.offset), (1, offset));
            self.finish(*work, Outcome::GivenUp);
        }
    }

    fn finish(&mut self, work: Work<Item>, outcome: Outcome) {
        for item in items(&work) {
            let log = &mut self.logs[item.partition];
            if item.assignment == log.assignment {
                log.unfinished.remove(&item.offset);
            }
        }
        self.scheduler.settle(work, outcome, self.now);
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
        assert_eq!(
            log.next,
            *log.unfinished.first().unwrap_or(&RECORDS),
            "seed {}",
            self.seed
        );
        self.scheduler.revoke(&[name(partition)]);
        self.scheduler
            .assign([(name(partition), RouteId::ONLY, Tracker::restore(checkpoint))]);
    }
}

#[test]
fn p10_order_and_limits_hold_through_retries_and_reassignments() {
    for seed in 0..400 {
        let mut model = Model::new(seed);
        let mut steps = 0..50_000;
        while !model.running.is_empty() || model.logs.iter().any(|log| !log.unfinished.is_empty()) {
            assert!(steps.next().is_some(), "seed {seed}: no progress");
            let partition = model.rng.usize(..3);
            match model.rng.u8(..100) {
                0 => model.reassign(partition),
                1 => model.failures = [0, 2, 2, 10][model.rng.usize(..4)],
                2..6 => {
                    let shortage = model
                        .rng
                        .bool()
                        .then(|| Duration::from_secs(model.rng.u64(..100)));
                    model.scheduler.review(model.now, shortage, |_| false);
                }
                6..24 if !model.running.is_empty() => model.settle(),
                24..50 => model.start(),
                50..53 => model.give_up(partition),
                _ => model.admit(),
            }
            model.now += Duration::from_millis(1);
            model.scheduler.end_backoffs(model.now);
            let metrics = model.scheduler.report(model.now);
            assert!(
                metrics.held_bytes <= model.limits.bytes + LARGEST,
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
    }
}
