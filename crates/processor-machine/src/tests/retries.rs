//! The contract of `Retries`, against a model and without a scheduler.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Sweep, sweep};
use fastrand::Rng;
use kafka_types::TopicPartition;

use super::world::{MS, SECOND};
use crate::queue::{Batch, Dispatch, Queue};
use crate::retries::{
    Attempt, Circumstances, EndedCall, Judgement, Occupancy, PartitionRetries, Policy, Relieved,
    Retries, RetryBackoff, Slots, Space, Unfinished, Waiting,
};
use crate::{
    Contact, Fault, Mark, Next, OrderKey, Outcome, PendingRecord, Receipt, RouteId, WallTime,
    WhenFull,
};

const ROUTE: RouteId = RouteId::ONLY;
const PARTITIONS: usize = 2;
const SLOTS: Slots = Slots {
    count: 8,
    is_contended: false,
};
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The records that fill a partition.
const CAPACITY: usize = 20;

struct Partition {
    retries: PartitionRetries,
    queue: Queue<()>,
    records: usize,
    revocations: u64,
}

struct Call {
    partition: usize,
    revocations: u64,
    record: PendingRecord<()>,
    number: u64,
    started: Instant,
}

/// What the model knows about an unfinished record.
#[derive(Default)]
struct Known {
    used_attempts: u32,
    failing_since: Option<WallTime>,
    due: Option<Instant>,
    /// The handler has explained the latest failure, so its backoff is never cut short.
    is_explained: bool,
    is_in_outage: bool,
}

struct Model {
    seed: u64,
    rng: Rng,
    began: Instant,
    now: Instant,
    policy: Policy,
    retries: Retries<()>,
    partitions: Vec<Partition>,
    running: Vec<Call>,
    /// The unfinished records, by their numbers.
    known: BTreeMap<u64, Known>,
    /// Since when each key of each partition has had only ordinary failures.
    errors_since: BTreeMap<(usize, Option<OrderKey>), Instant>,
    keys: u64,
    admitted: u64,
    calls: u64,
    successes: usize,
    given_up_early: usize,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let policy = Policy {
            backoff: RetryBackoff(Backoff {
                base: 200 * MS,
                max: MAX_BACKOFF,
            }),
            max_attempts: [3, u32::MAX, u32::MAX][rng.usize(..3)],
            retry_for: [None, Some(40 * SECOND)][rng.usize(..2)],
            has_breaker: rng.u8(..3) == 0,
            when_full: [WhenFull::Wait, WhenFull::GiveUp, WhenFull::GiveUp][rng.usize(..3)],
            batch_size: 1,
        };
        let space = Space {
            bytes: (PARTITIONS * CAPACITY * 2) as u64,
            metadata: 4096,
        };
        let partition = |id| Partition {
            retries: PartitionRetries::new(id, TopicPartition::new("t", id as i32), 0, ROUTE),
            queue: Queue::new(Dispatch::Single),
            records: 0,
            revocations: 0,
        };
        let now = actor_kit::now();
        Self {
            seed,
            keys: [3, 30, 1000][rng.usize(..3)],
            rng,
            began: now,
            now,
            policy,
            retries: Retries::new([policy], Some(space)),
            partitions: (0..PARTITIONS).map(partition).collect(),
            running: Vec::new(),
            known: BTreeMap::new(),
            errors_since: BTreeMap::new(),
            admitted: 0,
            calls: 0,
            successes: 0,
            given_up_early: 0,
        }
    }

    fn occupancy(&self, id: usize) -> Occupancy {
        let records = self.partitions[id].records;
        Occupancy {
            records,
            bytes: records as u64,
            staged: 0,
            span: 0,
            is_full: records >= CAPACITY,
            is_gated: false,
            needs_room: true,
            partitions: PARTITIONS,
        }
    }

    fn changed(&mut self, id: usize) {
        let occupancy = self.occupancy(id);
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        queue.examine(usize::MAX);
        let has_awaited = retries.stop_awaiting_success();
        self.retries
            .request_room(retries, queue, &occupancy, has_awaited);
        let waiting = Waiting {
            first_attempt: queue.fresh() > 0,
            retry: queue.has_retry(),
        };
        self.retries.request_permits(retries, queue, waiting);
    }

    fn report_time(&mut self) {
        let now = self.now;
        while let Some((id, batch, due)) = self.retries.pop_due(now) {
            let Partition { retries, queue, .. } = &mut self.partitions[id];
            retries.queue_retry(queue, batch, due);
            self.changed(id);
        }
        while let Some(id) = self.retries.next_crowded(ROUTE, now) {
            let occupancy = self.occupancy(id);
            let Partition { retries, queue, .. } = &mut self.partitions[id];
            retries.stop_awaiting_success();
            let relieved = self
                .retries
                .relieve(retries, queue, &occupancy, SLOTS.count, now);
            if relieved != Relieved::Unchanged {
                self.changed(id);
            }
            if relieved == Relieved::AwaitsSuccess {
                self.retries.await_success(&self.partitions[id].retries);
            }
        }
        while let Some(turn) = self.retries.next_turn(ROUTE, || SLOTS, now) {
            let id = turn.partition;
            let Partition { retries, queue, .. } = &mut self.partitions[id];
            let is_served = self.retries.grant(turn, retries, queue, SLOTS, now);
            if !is_served {
                break;
            }
            self.changed(id);
        }
    }

    fn admit(&mut self, id: usize) {
        if self.partitions[id].records >= CAPACITY {
            return;
        }
        self.admitted += 1;
        let receipt = Receipt {
            offset: self.admitted as i64,
            number: self.admitted,
        };
        let key = OrderKey::new(self.rng.u64(..self.keys));
        let partition = &mut self.partitions[id];
        partition.records += 1;
        let record = PendingRecord::new((), receipt, Some(key), 1);
        partition.queue.arrive(record);
        self.known.insert(receipt.number, Known::default());
        self.changed(id);
    }

    /// Starts a call if the partition may, and checks that its backoff has ended.
    fn start(&mut self, id: usize) {
        let seed = self.seed;
        let partition = &mut self.partitions[id];
        let Partition { retries, queue, .. } = partition;
        let is_hurried = queue.hurried_retry().is_some();
        let batch = if is_hurried {
            queue.pop_retry()
        } else if retries.allows_retry() {
            retries.spend(Attempt::Retry);
            queue.pop_retry()
        } else if retries.allows_first_attempt() {
            retries.spend(Attempt::First);
            queue.pop_single()
        } else {
            None
        };
        let Some(Batch { first: record, .. }) = batch else {
            return;
        };
        let known = &self.known[&record.receipt.number];
        assert_eq!(record.failures, known.used_attempts, "seed {seed}");
        assert_eq!(record.failed.is_some(), known.due.is_some(), "seed {seed}");
        if known.due > Some(self.now) {
            assert!(is_hurried && !known.is_explained, "seed {seed}");
            assert_eq!(self.policy.when_full, WhenFull::GiveUp, "seed {seed}");
        }
        self.calls += 1;
        self.running.push(Call {
            partition: id,
            revocations: partition.revocations,
            record,
            number: self.calls,
            started: self.now,
        });
        self.changed(id);
    }

    fn remove(&mut self, id: usize, mut record: PendingRecord<()>) {
        let partition = &mut self.partitions[id];
        self.retries
            .record_left(&mut partition.retries, &mut record);
        partition.queue.release(&record);
        partition.records -= 1;
        assert!(self.known.remove(&record.receipt.number).is_some());
        self.changed(id);
    }

    fn ended(&self, call: &Call) -> EndedCall {
        EndedCall {
            number: call.number,
            started: call.started,
            ended: self.now,
            size: 1,
            contact: Contact::Likely,
            needs_dependency: true,
        }
    }

    fn succeed(&mut self, call: Call) {
        let id = call.partition;
        let ended = self.ended(&call);
        self.retries.call_succeeded(ROUTE, &ended);
        let partition = &mut self.partitions[id];
        if partition.revocations == call.revocations {
            let Partition { retries, queue, .. } = partition;
            self.retries
                .record_succeeded(retries, queue, &call.record, &ended, 8);
            self.errors_since.remove(&(id, call.record.key));
            self.successes += 1;
        }
        self.remove(id, call.record);
    }

    fn fail(&mut self, mut call: Call, mark: Option<Mark>, delay: Option<Duration>) {
        let id = call.partition;
        let number = call.record.receipt.number;
        let at = WallTime::from_nanos((self.now - self.began).as_nanos().try_into().unwrap());
        let fault = Fault::new("failed", mark, delay, at);
        let circumstances = Circumstances {
            call: self.ended(&call),
            records: 1,
            latest_call: self.calls,
            is_revoked: self.partitions[id].revocations != call.revocations,
            is_relieved: false,
            has_first_attempts: false,
            received_at: None,
            failing_since: self.known[&number].failing_since,
        };
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        self.retries.call_failed(ROUTE, &circumstances.call, 8);
        let judgement = self
            .retries
            .judge(retries, queue, &mut call.record, fault, &circumstances);
        self.check(&call, fault, judgement);
        if circumstances.is_revoked {
            assert!(!judgement.is_early, "seed {}", self.seed);
        }
        if judgement.next == Next::GiveUp || circumstances.is_revoked {
            return self.remove(id, call.record);
        }

        let is_explained = mark.is_some() || delay.is_some();
        let key = (id, call.record.key);
        if is_explained {
            self.errors_since.remove(&key);
        } else {
            self.errors_since.entry(key).or_insert(self.now);
        }
        let end = Unfinished {
            call: circumstances.call,
            outcome: judgement.outcome,
            retry: judgement.retry,
            least_time: Duration::ZERO,
        };
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        let batch = Batch::single(call.record);
        let random = self.rng.u64(..);
        let due = self.retries.back_off(retries, queue, batch, &end, random);
        let backoff = due.unwrap() - self.now;
        match delay {
            Some(delay) => assert_eq!(backoff, delay, "seed {}", self.seed),
            None => assert!(backoff <= MAX_BACKOFF, "seed {}", self.seed),
        }

        let known = self.known.get_mut(&number).unwrap();
        known.due = due;
        known.is_explained = is_explained;
        known.is_in_outage = judgement.outcome == Outcome::Outage;
        if judgement.next == Next::Backoff {
            known.used_attempts += 1;
        }
        if judgement.counts_for_deadline {
            known.failing_since.get_or_insert(at);
        }
        self.changed(id);
    }

    /// Compares a judgement with the rules in the manual.
    fn check(&mut self, call: &Call, fault: Fault<'_>, judgement: Judgement) {
        let seed = self.seed;
        let known = &self.known[&call.record.receipt.number];
        let age = fault.at.since(known.failing_since.unwrap_or(fault.at));
        let next_age = age + fault.delay.unwrap_or_default();
        let is_late = |limit| age >= limit || next_age > limit;
        let is_last = known.used_attempts + 1 >= self.policy.max_attempts
            || self.policy.retry_for.is_some_and(is_late);
        let expected = match fault.mark {
            Some(Mark::Outage) => Next::Outage,
            Some(Mark::Permanent) => Next::GiveUp,
            None if is_last || judgement.is_early => Next::GiveUp,
            None => Next::Backoff,
        };
        let is_excused = self.policy.has_breaker
            && fault.mark.is_none()
            && matches!(judgement.next, Next::BreakerOpen | Next::AwaitEvidence);
        assert!(judgement.next == expected || is_excused, "seed {seed}");
        if judgement.is_early {
            self.given_up_early += 1;
            let since = self.errors_since[&(call.partition, call.record.key)];
            assert!(call.started >= since + 10 * SECOND, "seed {seed}");
            assert_eq!((fault.mark, fault.delay), (None, None), "seed {seed}");
            assert_eq!(self.policy.when_full, WhenFull::GiveUp, "seed {seed}");
            assert!(self.given_up_early <= self.successes, "seed {seed}");
        }
    }

    fn revoke(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        partition.revocations += 1;
        partition.retries.revoke();
        let mut discarded = Vec::from_iter(partition.queue.take_all());
        let in_backoff = self.retries.extract_backoffs(|other, _| other == id);
        discarded.extend(in_backoff.into_iter().map(|(_, batch)| batch.first));
        for record in discarded {
            self.remove(id, record);
        }
        self.errors_since.retain(|(other, _), _| *other != id);
        self.changed(id);
    }

    /// Ends a call. Of a hundred keys, this many are `bad`.
    fn end_call(&mut self, bad: u64) {
        if self.running.is_empty() {
            return;
        }
        let index = self.rng.usize(..self.running.len());
        let call = self.running.swap_remove(index);
        let is_bad = call.record.key < Some(OrderKey::new(self.keys * bad / 100));
        match self.rng.u8(..40) {
            _ if !is_bad => self.succeed(call),
            0 => self.fail(call, Some(Mark::Permanent), None),
            1..4 => self.fail(call, Some(Mark::Outage), None),
            4 => self.fail(call, None, Some(7 * SECOND)),
            _ => self.fail(call, None, None),
        }
    }

    fn step(&mut self, bad: u64) {
        let id = self.rng.usize(..PARTITIONS);
        match self.rng.u16(..1000) {
            0 => self.revoke(id),
            1..200 => self.admit(id),
            200..550 => self.start(id),
            550..900 => self.end_call(bad),
            _ => self.now += self.rng.u32(..1500) * MS,
        }
        self.report_time();
        let in_outage = self.known.values().filter(|known| known.is_in_outage);
        let counted = self.retries.failing_keys(ROUTE);
        assert_eq!(counted, in_outage.count(), "seed {}", self.seed);
    }

    /// Lets all calls succeed. The time moves only to where `Retries` asks for it.
    fn recover(&mut self) {
        while !self.known.is_empty() {
            (0..PARTITIONS).for_each(|id| self.start(id));
            if self.running.is_empty() {
                let check = self.retries.next_check(ROUTE, || SLOTS);
                let next = actor_kit::earlier(check, self.retries.next_backoff_end());
                let next = next.unwrap_or_else(|| panic!("seed {}: no timer", self.seed));
                self.now = self.now.max(next);
            }
            self.end_call(0);
            self.report_time();
        }
    }
}

sweep!(failed_records_get_their_attempts_and_backoffs_and_all_finish_after_a_recovery);
fn failed_records_get_their_attempts_and_backoffs_and_all_finish_after_a_recovery(sweep: &Sweep) {
    let mut given_up_early = 0;
    for seed in 0..super::seeds(sweep.size(20, 200)) {
        let mut model = Model::new(seed);
        for _ in 0..4 {
            let bad = [0, 40, 40, 100][model.rng.usize(..4)];
            (0..1000).for_each(|_| model.step(bad));
        }
        model.recover();
        assert!(!model.retries.has_backoffs(), "seed {seed}");
        assert_eq!(model.retries.failing_keys(ROUTE), 0, "seed {seed}");
        for partition in &model.partitions {
            assert!(!partition.retries.may_be_crowded(), "seed {seed}");
            assert!(!partition.retries.uses_permits(), "seed {seed}");
        }
        given_up_early += model.given_up_early;
    }
    check!(given_up_early, > 20);
}
