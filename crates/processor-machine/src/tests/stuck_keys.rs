//! The tracker's commits behind stuck keys, against a model of the log. `docs/commit-metadata.md`
//! defines K1 to K4.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use actor_kit::{Sweep, sweep};
use buffer_actor::JumpCause;
use fastrand::Rng;
use kafka_types::TopicPartition;

use crate::commit_metadata::{Finished, MAX_METADATA_LENGTH};
use crate::fingerprint::{Fingerprint, Keyed};
use crate::segments::Receipt;
use crate::tracker::{Checkpoint, Commit, Position, Tracker};

const END: i64 = 500;

/// Key 0 is null, and key 1 is empty.
#[derive(Debug)]
struct Record {
    key: u32,
    bytes: Vec<u8>,
    fingerprint: Fingerprint,
    epoch: i32,
}

impl Record {
    fn new(key: u32, epoch: i32) -> Arc<Self> {
        let bytes = if key > 1 {
            key.to_be_bytes().into()
        } else {
            Vec::new()
        };
        let fingerprint = Fingerprint::of((key > 0).then_some(&bytes));
        Arc::new(Self {
            key,
            bytes,
            fingerprint,
            epoch,
        })
    }
}

impl Keyed for Record {
    fn key(&self) -> Option<&[u8]> {
        (self.key > 0).then_some(&self.bytes)
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

fn receive(tracker: &mut Tracker, offset: i64, record: &Arc<Record>) -> Option<Receipt> {
    let keyed = Arc::clone(record);
    tracker.receive(offset, Some(record.epoch), Some(keyed), actor_kit::now())
}

fn decode(commit: &Commit) -> Finished {
    Finished::decode(&commit.metadata, &partition(), commit.position.offset).unwrap()
}

fn restore(commit: &Commit) -> Tracker {
    Tracker::restore(Checkpoint::new(commit.position, decode(commit)))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Key,
    Partition,
    Unordered,
}

struct Model {
    seed: u64,
    rng: Rng,
    keys: u32,
    log: BTreeMap<i64, Arc<Record>>,
    /// The first offset of each leader epoch.
    epochs: BTreeMap<i64, i32>,
    tracker: Tracker,
    /// The consumer's position.
    next: i64,
    order: Order,
    /// The keys below this one are stuck.
    stuck: u32,
    limit: usize,
    is_transactional: bool,
    waiting: BTreeMap<i64, Receipt>,
    staged: BTreeMap<i64, Receipt>,
    /// The receipts from before a rewind.
    stale: Vec<Receipt>,
    finished: BTreeSet<i64>,
    /// The finished offsets that a seek has passed. A transaction need not list the highest of
    /// them.
    passed: BTreeSet<i64>,
    /// The restarts from version 3, and those of them whose predecessor had not read to the end of
    /// its own restored entries.
    restarts: (usize, usize),
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let mut model = Self {
            seed,
            keys: rng.u32(2..9),
            is_transactional: rng.bool(),
            rng,
            log: BTreeMap::new(),
            epochs: BTreeMap::new(),
            tracker: Tracker::default(),
            next: 0,
            order: Order::Key,
            stuck: 1,
            limit: 70,
            waiting: BTreeMap::new(),
            staged: BTreeMap::new(),
            stale: Vec::new(),
            finished: BTreeSet::new(),
            passed: BTreeSet::new(),
            restarts: (0, 0),
        };
        model.rewrite(0);
        model.tracker.follow(model.at(0), JumpCause::Lookup);
        model
    }

    fn at(&self, offset: i64) -> Position {
        let epoch = self.epochs.range(..offset.max(1)).next_back();
        Position::new(offset, epoch.map(|(_, epoch)| *epoch))
    }

    /// A new leader replaces the records from `start` on.
    fn rewrite(&mut self, start: i64) {
        let epoch = self.epochs.values().max().map_or(0, |epoch| epoch + 1);
        self.epochs.split_off(&start);
        self.epochs.insert(start, epoch);
        self.log.split_off(&start);
        self.finished.split_off(&start);
        for offset in start..END {
            let key = match self.rng.u8(..20) {
                0 => continue,
                1 => self.rng.u32(100..),
                _ => self.rng.u32(..self.keys),
            };
            self.log.insert(offset, Record::new(key, epoch));
        }
    }

    fn jump(&mut self, to: i64, cause: JumpCause) {
        self.stale.extend(self.waiting.split_off(&to).into_values());
        self.staged.split_off(&to);
        self.finished.extend(self.next..to);
        self.passed.extend(self.next..to);
        // K4: every record from there on is delivered.
        self.finished.split_off(&to);
        self.passed.split_off(&to);
        self.next = to;
        self.tracker.follow(self.at(to), cause);
    }

    fn read(&mut self) {
        let Some((&offset, record)) = self.log.range(self.next..).next() else {
            self.next = END;
            return self.tracker.advance(self.at(END));
        };
        let is_finished = self.finished.contains(&offset);
        let is_known = (self.tracker).is_known(offset, Some(record.epoch), record.key());
        let receipt = receive(&mut self.tracker, offset, record);
        assert_eq!(
            (is_known, receipt.is_none()),
            (is_finished, is_finished),
            "seed {}: {offset}",
            self.seed
        );
        self.waiting
            .extend(receipt.map(|receipt| (offset, receipt)));
        self.next = offset + 1;
    }

    fn finish(&mut self, offset: i64) {
        let receipt = self.waiting.remove(&offset).unwrap();
        if self.is_transactional {
            self.staged.insert(offset, receipt);
        } else {
            self.tracker.finish(receipt);
            self.finished.insert(offset);
        }
    }

    /// Finishes a record that the order allows to run.
    fn handle(&mut self) {
        let mut held = BTreeSet::new();
        let ready = self.waiting.keys().copied().filter(|offset| {
            let key = self.log.get(offset).map_or(u32::MAX, |record| record.key);
            let is_first = match self.order {
                Order::Key => held.insert(key),
                Order::Partition => held.insert(0),
                Order::Unordered => true,
            };
            is_first && key >= self.stuck
        });
        let ready = Vec::from_iter(ready);
        if let Some(offset) = self.rng.choice(ready) {
            self.finish(offset);
        }
    }

    /// Returns `None` if no transaction fits.
    fn commit(&mut self) -> Option<Commit> {
        if !self.is_transactional {
            return self.tracker.commit(&partition(), self.limit);
        }
        let count = self.rng.usize(..=2 * self.staged.len());
        let encode = |Checkpoint { position, finished }| {
            let (metadata, count) = finished.encode(&partition(), position.offset, self.limit);
            (count == finished.ranges.len()).then_some(Commit {
                position,
                metadata,
                is_complete: true,
                omitted: 0,
            })
        };
        let commit =
            (self.tracker).commit_after(self.staged.keys().copied().take(count), encode)?;
        for (offset, receipt) in std::iter::from_fn(|| self.staged.pop_first()).take(count) {
            self.tracker.finish_for_good(receipt);
            self.finished.insert(offset);
        }
        Some(commit)
    }

    /// Where a consumer resumes: the committed offset, or where the log has diverged before it.
    fn resumption(&self, commit: &Commit) -> i64 {
        let mut epochs = self.epochs.iter();
        let diverged = epochs.find(|(_, epoch)| Some(**epoch) > commit.position.leader_epoch);
        diverged
            .map_or(END, |(start, _)| *start)
            .min(commit.position.offset)
    }

    /// Reads the commit as the specification says, compares it with the truth, and returns the
    /// offsets that it declares finished.
    fn check(&self, commit: &Commit) -> BTreeSet<i64> {
        let (seed, listed, start) = (self.seed, decode(commit), self.resumption(commit));
        assert!(commit.metadata.len() <= self.limit, "seed {seed}");
        let is_before = |from| commit.position.offset <= from;
        assert!(
            listed.entries.iter().all(|entry| is_before(entry.from)),
            "K1, seed {seed}"
        );
        let mut declared = BTreeSet::new();
        for (offset, record) in &self.log {
            let mut entries = listed.entries.iter();
            let is_listed = start == commit.position.offset
                && Some(record.epoch) <= listed.leader_epoch
                && listed.ranges.iter().any(|range| range.contains(offset))
                && !entries.any(|entry| entry.key == record.fingerprint && entry.from <= *offset);
            let is_finished = self.finished.contains(offset);
            if *offset < start || is_listed {
                assert!(is_finished, "K1 or K2, seed {seed}: {offset} is lost");
                declared.insert(*offset);
            } else {
                let must_be_listed = Some(*offset) < listed.end()
                    || (commit.is_complete && !self.passed.contains(offset));
                assert!(
                    !(is_finished && must_be_listed),
                    "K3, seed {seed}: {offset} is repeated"
                );
            }
        }
        declared
    }

    fn restart(&mut self, commit: &Commit) {
        self.finished = self.check(commit);
        let is_v3 = commit.metadata.starts_with("done.v3:");
        let is_carried = !self
            .tracker
            .checkpoint()
            .unwrap()
            .finished
            .entries
            .is_empty();
        self.restarts.0 += usize::from(is_v3);
        self.restarts.1 += usize::from(is_v3 && is_carried);
        (self.tracker, self.next) = (restore(commit), commit.position.offset);
        self.waiting.clear();
        self.staged.clear();
        self.stale.clear();
        if self.resumption(commit) < self.next {
            self.jump(self.resumption(commit), JumpCause::Lookup);
        }
        self.order =
            [Order::Key, Order::Key, Order::Partition, Order::Unordered][self.rng.usize(..4)];
    }

    fn disturb(&mut self) {
        let anywhere = self.rng.i64(0..END);
        match self.rng.u8(..16) {
            0 => self.jump(anywhere, JumpCause::Seek),
            1 => self.jump(END.min(self.next + anywhere % 20), JumpCause::Seek),
            2 => {
                self.rewrite(anywhere);
                if anywhere < self.next {
                    self.jump(anywhere, JumpCause::Lookup);
                }
            }
            3 if anywhere < END / 4 => {
                self.rewrite(0);
                self.jump(0, JumpCause::NewTopic);
            }
            // Retention has passed the position. The restored ranges and entries stay.
            4 => {
                self.next = END.min(self.next + anywhere % 20);
                self.log = self.log.split_off(&self.next);
                self.tracker.follow(self.at(self.next), JumpCause::Lookup);
            }
            5 => self.log.retain(|_, _| self.rng.u8(..20) > 0),
            6..9 => self.stuck = self.rng.u32(..=3),
            9..11 => self.limit = [0, 20, 50, 70, 70, 100, 100, 150][self.rng.usize(..8)],
            11 => self
                .stale
                .drain(..)
                .for_each(|receipt| self.tracker.finish(receipt)),
            // An operator skips any record.
            _ => {
                if let Some(&offset) = self.rng.choice(self.waiting.keys()) {
                    self.finish(offset);
                }
            }
        }
    }

    fn step(&mut self) {
        match self.rng.u16(..1000) {
            0..8 => self.disturb(),
            roll @ 8..70 => match self.commit() {
                Some(commit) if roll < 12 => self.restart(&commit),
                Some(commit) => drop(self.check(&commit)),
                None => {}
            },
            70..500 => self.read(),
            _ => self.handle(),
        }
    }
}

sweep!(k1_k2_k3_k5_a_commit_declares_exactly_the_finished_records_through_restarts);
fn k1_k2_k3_k5_a_commit_declares_exactly_the_finished_records_through_restarts(sweep: &Sweep) {
    let seeds = super::seeds(sweep.size(8, 80));
    let (mut restarts, mut carried) = (0, 0);
    for seed in 0..seeds {
        let mut model = Model::new(seed);
        (0..3000).for_each(|_| model.step());
        (model.stuck, model.limit) = (0, MAX_METADATA_LENGTH);
        while model.next < END || !model.waiting.is_empty() {
            model.read();
            model.handle();
        }
        while !model.staged.is_empty() {
            model.commit();
        }
        let last = model.commit().unwrap();
        assert_eq!(
            (last.position.offset, &*last.metadata),
            (END, ""),
            "seed {seed}"
        );
        (restarts, carried) = (restarts + model.restarts.0, carried + model.restarts.1);
    }
    assert!(
        restarts as u64 > seeds * 3 / 4 && carried as u64 > seeds / 4,
        "{restarts}, {carried}"
    );
}

/// Reads `offsets`, and finishes each record at once unless its key is below `stuck`. Returns the
/// delivered offsets.
fn run(
    tracker: &mut Tracker,
    offsets: std::ops::Range<i64>,
    stuck: u32,
    key: impl Fn(u32) -> u32,
) -> Vec<i64> {
    let delivered = offsets.filter(|offset| {
        let record = Record::new(key(*offset as u32), 0);
        let receipt = receive(tracker, *offset, &record);
        if let Some(receipt) = receipt.filter(|_| record.key >= stuck) {
            tracker.finish(receipt);
        }
        receipt.is_some()
    });
    delivered.collect()
}

fn commit(tracker: &Tracker) -> Commit {
    tracker.commit(&partition(), MAX_METADATA_LENGTH).unwrap()
}

#[test]
fn version_3_is_written_only_when_the_holes_do_not_fit() {
    let mut tracker = Tracker::default();
    run(&mut tracker, 0..3060, 1, |offset| offset % 2);
    assert!(commit(&tracker).metadata.starts_with("done.v1:"));
    assert!(commit(&tracker).is_complete);
    run(&mut tracker, 3060..3062, 1, |offset| offset % 2);
    assert!(commit(&tracker).metadata.starts_with("done.v3:"));
    assert!(commit(&tracker).is_complete);
}

#[test]
fn many_stuck_keys_fit_and_every_successor_carries_them_on() {
    // The stuck keys alternate with the others, or come in runs.
    let layouts: [fn(u32) -> u32; 2] = [
        |offset| {
            if offset % 2 == 0 {
                offset / 2 % 170
            } else {
                1000 + offset
            }
        },
        |offset| {
            if offset % 10 < 9 {
                (offset - offset / 10) % 170
            } else {
                1000
            }
        },
    ];
    for key in layouts {
        let mut tracker = Tracker::default();
        run(&mut tracker, 0..40_000, 170, key);
        for end in [0, 1, 100, 20_000, 40_000] {
            let last = commit(&tracker);
            assert!(last.is_complete, "before {end}");
            tracker = restore(&last);
            let stuck = (0..end).filter(|offset| key(*offset as u32) < 170);
            assert_eq!(run(&mut tracker, 0..end, 170, key), Vec::from_iter(stuck));
        }
    }
}

#[test]
fn too_many_stuck_keys_leave_the_holes_of_version_1() {
    let mut tracker = Tracker::default();
    let key = |offset| {
        if offset % 2 == 0 {
            offset / 2 % 400
        } else {
            1000
        }
    };
    run(&mut tracker, 0..40_000, 400, key);
    assert!(!commit(&tracker).is_complete);
    assert_eq!(decode(&commit(&tracker)).ranges.len(), 1530);
}

#[test]
fn the_memory_for_finished_keys_is_bounded_by_the_unfinished_records() {
    let mut tracker = Tracker::default();
    let first = receive(&mut tracker, 0, &Record::new(0, 0)).unwrap();
    run(&mut tracker, 1..20_000, 0, |offset| offset % 5000);
    assert!(
        tracker.overtakers.records.len() < 100,
        "{}",
        tracker.overtakers.records.len()
    );
    tracker.finish(first);
    assert_eq!(tracker.overtakers.records.len(), 0);
}

#[test]
fn a_commit_reads_no_key_that_an_earlier_one_has_folded() {
    #[derive(Debug)]
    struct Stuck(AtomicUsize);

    impl Keyed for Stuck {
        fn key(&self) -> Option<&[u8]> {
            self.0.fetch_add(1, Relaxed);
            Some(b"stuck")
        }
    }

    let (mut tracker, stuck) = (Tracker::default(), Arc::new(Stuck(AtomicUsize::new(0))));
    let mut reads = Vec::new();
    for offset in (0..4_020).step_by(2) {
        tracker.receive(
            offset,
            Some(0),
            Some(Arc::<Stuck>::clone(&stuck)),
            actor_kit::now(),
        );
        let receipt = receive(&mut tracker, offset + 1, &Record::new(1, 0)).unwrap();
        if offset >= 4_000 {
            stuck.0.store(0, Relaxed);
            let is_short = |found: Checkpoint| (found.finished.ranges.len() < 100).then_some(());
            assert!(
                tracker
                    .commit_after([offset + 1].into_iter(), is_short)
                    .is_some()
            );
            assert!(commit(&tracker).is_complete);
            reads.push(stuck.0.load(Relaxed));
        }
        tracker.finish_for_good(receipt);
    }
    assert!(reads[0] >= 2_000 && reads[1..] == [0; 9], "{reads:?}");
}
