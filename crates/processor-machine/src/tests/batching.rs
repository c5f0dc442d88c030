//! `Batching` against a caller that has only queues, and a store that fails in every way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::{Sweep, sweep};
use fastrand::Rng;

use crate::batching::{
    AfterWrite, Batching, CallKind, Cause, Delay, Ended, Offer, Part, Repeat, sort_results,
};
use crate::queue::{Batch, Dispatch, PendingRecord, Queue};
use crate::{OrderKey, Outcome, Receipt, RecordResult, Source, WriteLimits};

const RECORDS: u64 = 300;
const STEP: Duration = Duration::from_millis(1);

/// A record is its own number.
type Record = PendingRecord<u64>;

struct Row {
    partition: usize,
    key: Option<OrderKey>,
    bytes: u64,
    received: Instant,
    /// Every call with this record fails, by this cause.
    fault: Option<Cause>,
}

struct Call {
    kind: CallKind,
    repeats_timeout: bool,
    parts: Vec<(usize, Batch<u64>)>,
}

impl Call {
    fn records(&self) -> impl Iterator<Item = &Record> {
        self.parts.iter().flat_map(|(_, batch)| batch.records())
    }
}

struct Model {
    seed: u64,
    rng: Rng,
    now: Instant,
    batching: Batching,
    limits: Option<WriteLimits>,
    batch_size: usize,
    slots: usize,
    keys: u64,
    queues: Vec<Queue<u64>>,
    rows: Vec<Row>,
    unfinished: BTreeSet<u64>,
    running: Vec<Call>,
    /// The records that return to their queues after a delay.
    delayed: Vec<(usize, Record)>,
    calls: u64,
    /// The store rejects calls with more records.
    largest: usize,
    /// Every call fails, by this cause.
    outage: Option<Cause>,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let wait = STEP * rng.u32(..50);
        let (limits, dispatch) = match seed % 2 {
            0 => (None, Dispatch::Batch),
            _ => {
                let limits = WriteLimits::new(wait, rng.u64(50..5_000), 0);
                (Some(limits), Dispatch::Sink)
            }
        };
        let batch_size = rng.usize(2..64);
        Self {
            seed,
            now: actor_kit::now(),
            batching: Batching::new(limits, batch_size, Source::Log),
            limits,
            batch_size,
            slots: rng.usize(1..6),
            keys: [0, 1, 5, 1_000][rng.usize(..4)],
            queues: Vec::from_iter((0..rng.usize(1..8)).map(|_| Queue::new(dispatch))),
            rows: Vec::new(),
            unfinished: BTreeSet::new(),
            running: Vec::new(),
            delayed: Vec::new(),
            calls: 0,
            largest: rng.usize(1..128),
            outage: None,
            rng,
        }
    }

    fn changed(&mut self, id: usize) {
        let queue = &mut self.queues[id];
        if self.limits.is_none() {
            return self.batching.hold_parts(id, queue);
        }
        let offer = Offer {
            has_fresh: queue.fresh() > 0,
            has_retry: queue.has_retry(),
            is_full: queue.len() > 40,
            is_draining: false,
            is_down: false,
        };
        let received_at = |receipt: Receipt| Some(self.rows[receipt.number as usize].received);
        self.batching.offer(id, queue, offer, received_at);
    }

    fn all_changed(&mut self, ids: Vec<usize>) {
        ids.into_iter().for_each(|id| self.changed(id));
    }

    fn arrive(&mut self) {
        let number = self.rows.len() as u64;
        let faults = [Cause::Unknown, Cause::Timeout, Cause::Permanent];
        let row = Row {
            partition: self.rng.usize(..self.queues.len()),
            key: (self.keys > 0).then(|| OrderKey::new(self.rng.u64(..self.keys))),
            bytes: self.rng.u64(1..100),
            received: self.now,
            fault: faults.get(self.rng.usize(..60)).copied(),
        };
        let offset = number as i64;
        let record = Record::new(number, Receipt { offset, number }, row.key, row.bytes);
        let id = row.partition;
        self.rows.push(row);
        self.unfinished.insert(number);
        self.queues[id].arrive(record);
        self.changed(id);
    }

    fn next_write(&mut self) -> Option<Call> {
        let is_urgent = self.rng.u8(..10) == 0;
        let is_due = self.batching.has_write(is_urgent);
        let mut draft = self.batching.draft(self.calls + 1, is_urgent, self.now);
        let mut parts = Vec::new();
        while let Some(part) = self.batching.next_part(&mut draft) {
            assert!(is_due, "seed {}: a write is early", self.seed);
            let (id, batch) = match part {
                Part::Retry(id) => (id, self.queues[id].pop_retry()),
                Part::Records(id) => {
                    let queue = &mut self.queues[id];
                    (id, self.batching.take(&mut draft, id, queue, 0))
                }
            };
            parts.extend(batch.map(|batch| (id, batch)));
            self.changed(id);
        }
        (!parts.is_empty()).then(|| Call {
            kind: self.batching.write_started(&draft),
            repeats_timeout: false,
            parts,
        })
    }

    fn next_batch(&mut self) -> Option<Call> {
        let id = self.rng.usize(..self.queues.len());
        let queue = &mut self.queues[id];
        let (kind, batch) = match queue.pop_retry() {
            Some(batch) => (CallKind::Retry, batch),
            None => (CallKind::Batch, queue.pop_fresh(self.batch_size)?),
        };
        let repeats_timeout = kind == CallKind::Batch && batch.first.is_timed_out_suspect();
        if repeats_timeout {
            let changed = self.batching.part_started(self.slots);
            self.all_changed(changed);
        }
        self.changed(id);
        let parts = vec![(id, batch)];
        Some(Call {
            kind,
            repeats_timeout,
            parts,
        })
    }

    fn start(&mut self) {
        let call = match self.limits {
            Some(_) => self.next_write(),
            None => self.next_batch(),
        };
        let Some(call) = call else { return };
        self.calls += 1;
        let seed = self.seed;
        let numbers = Vec::from_iter(call.records().map(|record| record.record));
        let bytes: u64 = call.records().map(|record| record.bytes).sum();
        let most_bytes = self.limits.map_or(u64::MAX, |limits| limits.bytes);
        assert!(numbers.len() <= self.batch_size, "seed {seed}");
        assert!(numbers.len() == 1 || bytes <= most_bytes, "seed {seed}");
        for (index, record) in call.records().enumerate() {
            assert!(numbers.len() <= record.batch_limit as usize, "seed {seed}");
            assert!(self.unfinished.contains(&record.record), "seed {seed}");
            let mut earlier = self.earlier_of_key(record.record);
            let is_ordered = earlier.all(|number| numbers[..index].contains(&number));
            assert!(is_ordered, "seed {seed}: out of order");
        }
        self.running.push(call);
        let parts = self.running.iter().filter(|call| call.repeats_timeout);
        assert!(parts.count() <= self.slots.div_ceil(2), "seed {seed}");
    }

    /// The unfinished records that must finish before this one.
    fn earlier_of_key(&self, number: u64) -> impl Iterator<Item = u64> {
        let own = &self.rows[number as usize];
        let has_key = move |other: &u64| {
            let other = &self.rows[*other as usize];
            own.key.is_some() && (other.partition, other.key) == (own.partition, own.key)
        };
        self.unfinished.range(..number).copied().filter(has_key)
    }

    fn fault(&self, record: &Record) -> Option<Cause> {
        self.rows[record.record as usize].fault
    }

    fn end(&mut self) {
        let index = self.rng.usize(..self.running.len());
        let call = self.running.swap_remove(index);
        let records = call.records().count();
        let fault = call.records().find_map(|record| self.fault(record));
        let too_large = (records > self.largest).then_some(Cause::Unknown);
        let cause = self.outage.or(too_large).or(fault);
        let is_divided = records > 1 && fault.is_some() && self.rng.u8(..4) == 0;
        let outcome = match cause {
            _ if is_divided => Outcome::Named,
            None => Outcome::Succeeded,
            Some(Cause::Outage) => Outcome::Outage,
            // A bad record has its last attempt at some time.
            Some(_) if records == 1 && fault.is_some() && self.rng.bool() => Outcome::GivenUp,
            Some(_) => Outcome::Failed,
        };
        let ended = Ended {
            kind: call.kind,
            outcome,
            cause,
            records,
            partitions: call.parts.len() as u32,
            is_divided: false,
        };
        if let Some(cause) = cause {
            let retry_at = self.now + 100 * STEP;
            self.batching.call_failed(records, cause, retry_at);
        }
        if call.repeats_timeout {
            let changed = self.batching.part_ended(self.slots);
            self.all_changed(changed);
        }
        if self.limits.is_some() {
            self.end_write(ended);
        }
        if is_divided {
            return self.end_each(call, ended);
        }
        for (id, batch) in call.parts {
            match outcome {
                Outcome::Succeeded | Outcome::GivenUp => self.finish(id, batch, ended),
                _ => self.repeat(id, batch, ended),
            }
        }
    }

    fn end_write(&mut self, write: Ended) {
        let seed = self.seed;
        let is_outage = write.outcome == Outcome::Outage;
        match self.batching.write_ended(write, self.now) {
            AfterWrite::Continue(changed) => {
                assert!(!is_outage, "seed {seed}: no backoff in an outage");
                self.all_changed(changed);
            }
            AfterWrite::BackOff(step) => {
                let is_ordinary = write.outcome == Outcome::Failed
                    && write.cause != Some(Cause::Permanent)
                    && step == 0;
                assert!(is_outage || is_ordinary, "seed {seed}: a needless backoff");
            }
        }
    }

    /// Ends a call in which the store has named the bad records.
    fn end_each(&mut self, call: Call, ended: Ended) {
        let mut results = Vec::new();
        for (id, batch) in call.parts {
            for record in batch.into_records() {
                let result = match (self.fault(&record), self.rng.u8(..8)) {
                    (Some(Cause::Permanent), _) => RecordResult::Hopeless,
                    (Some(_), _) => RecordResult::Faulty(None),
                    (None, 0) => RecordResult::Unavailable(None),
                    (None, 1) => RecordResult::Unwritten,
                    (None, _) => RecordResult::Written,
                };
                results.push(((id, record), result));
            }
        }
        let is_sink = self.limits.is_some();
        let sorted = sort_results(results.into_iter(), is_sink, |(id, record)| (*id, record));
        let single = |outcome| Ended {
            outcome,
            cause: None,
            records: 1,
            is_divided: true,
            ..ended
        };
        for ((id, record), outcome, _) in sorted.retries {
            self.repeat(id, Batch::single(record), single(outcome));
        }
        let chained = sorted.chains.into_iter().flatten();
        let chained = chained.map(|(_, record)| record);
        for (id, record) in sorted.finished.into_iter().chain(chained) {
            let outcome = match self.fault(&record) {
                Some(_) => Outcome::GivenUp,
                None => Outcome::Succeeded,
            };
            self.finish(id, Batch::single(record), single(outcome));
        }
    }

    fn finish(&mut self, id: usize, batch: Batch<u64>, call: Ended) {
        for record in batch.records() {
            let earlier = self.earlier_of_key(record.record).next();
            assert_eq!(earlier, None, "seed {}: finished early", self.seed);
            assert!(self.unfinished.remove(&record.record), "seed {}", self.seed);
            self.queues[id].release(record);
        }
        let queue = &mut self.queues[id];
        if call.outcome == Outcome::Succeeded && batch.first.is_suspect() {
            self.batching.suspects_succeeded(id, queue, call);
        }
        if self.batching.finished(id, queue, call) {
            for id in 0..self.queues.len() {
                self.batching.end_search(id, &mut self.queues[id]);
                self.changed(id);
            }
        }
        self.changed(id);
    }

    fn repeat(&mut self, id: usize, mut batch: Batch<u64>, call: Ended) {
        let batching = &mut self.batching;
        let repeat = batching.unfinished(id, &mut batch, call, self.calls, false);
        if call.outcome == Outcome::Failed && call.partitions == 1 && call.records > 1 {
            let half = call.records.div_ceil(2) as u32;
            let is_halved = batch.records().all(|record| record.batch_limit <= half);
            assert!(is_halved, "seed {}", self.seed);
        }
        let queue = &mut self.queues[id];
        match repeat {
            Repeat::Whole if batch.first.holds_key => queue.push_retry(batch),
            Repeat::Whole => batch.into_records().for_each(|record| queue.push(record)),
            Repeat::Singly { half, delays } => {
                let records = BTreeMap::from_iter(batch.into_records().enumerate());
                for (index, record) in records.into_iter().rev() {
                    if delays[usize::from(index >= half)] == Delay::None {
                        queue.put_back(record);
                    } else if let Some(delayed) = queue.delay(record) {
                        self.delayed.push((id, delayed.first));
                    }
                }
            }
        }
        self.changed(id);
    }

    fn end_delays(&mut self) {
        for (id, record) in std::mem::take(&mut self.delayed) {
            self.queues[id].put_back(record);
            self.changed(id);
        }
    }

    /// A sink's waiting record must be written without a further event.
    fn check_due(&self) {
        let Some(limits) = self.limits else { return };
        let can_start = |queue: &Queue<u64>| queue.fresh() > 0 || queue.has_retry();
        if self.queues.iter().any(can_start) && !self.batching.has_write(false) {
            let due = self.batching.next_due();
            let is_timely = due.is_some_and(|due| due <= self.now + limits.wait);
            assert!(is_timely, "seed {}: no write is due", self.seed);
        }
    }
}

sweep!(calls_keep_their_limits_and_the_key_order_until_every_record_has_finished);
fn calls_keep_their_limits_and_the_key_order_until_every_record_has_finished(sweep: &Sweep) {
    for seed in 0..super::seeds(sweep.size(30, 500)) {
        let mut model = Model::new(seed);
        let mut steps = 0..200_000;
        while (model.rows.len() as u64) < RECORDS || !model.unfinished.is_empty() {
            assert!(steps.next().is_some(), "seed {seed}: no progress");
            match model.rng.u8(..100) {
                0 => {
                    let causes = [Cause::Unknown, Cause::Timeout, Cause::Outage];
                    model.outage = causes.get(model.rng.usize(..12)).copied();
                }
                1..5 => model.end_delays(),
                5..50 if (model.rows.len() as u64) < RECORDS => model.arrive(),
                50..75 if model.running.len() < model.slots => model.start(),
                75..85 if !model.running.is_empty() => model.end(),
                _ => {}
            }
            model.now += STEP;
            model.batching.advance_to(model.now);
            model.check_due();
        }
    }
}
