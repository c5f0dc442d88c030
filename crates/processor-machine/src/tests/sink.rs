//! What a sink's trouble in one partition costs that partition and the others.

use std::ops::Range;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;

use crate::{
    Arrival, Fault, Limits, Mark, Outcome, OverloadSignal, RecordResult, RouteId, RouteLimits,
    Scheduler, Source, Tracker, WallTime, Work, WriteLimits,
};

/// A partition and an offset.
type Row = (i32, i64);

const BACKOFF: Duration = Duration::from_millis(10);
const LONGEST_BACKOFF: Duration = Duration::from_secs(30);

struct Sink {
    scheduler: Scheduler<Row>,
    now: Instant,
}

impl Sink {
    fn new(source: Source, batch_size: usize) -> Self {
        let limits = Limits {
            batch_size,
            source,
            writes: Some(WriteLimits::new(Duration::ZERO, u64::MAX, 0)),
            ..Limits::new(1 << 30, 500)
        };
        let (base, max) = (BACKOFF, LONGEST_BACKOFF);
        let route = RouteLimits::new(1, Backoff { base, max });
        let mut scheduler = Scheduler::new(limits, [route], Jitter::new(1));
        scheduler.assign((0..16).map(|index| (name(index), RouteId::ONLY, Tracker::default())));
        let now = actor_kit::now();
        Self { scheduler, now }
    }

    fn admit(&mut self, partition: i32, offsets: Range<i64>) {
        let arrivals = offsets.map(|at| Arrival::new((partition, at), at, None, None, 100));
        self.scheduler.admit(&name(partition), arrivals, self.now);
    }

    fn start(&mut self) -> Option<Work<Row>> {
        self.now += 2 * BACKOFF;
        self.scheduler.end_backoffs(self.now);
        self.scheduler.start(RouteId::ONLY, self.now)
    }

    /// Runs the next write, which fails as a whole if it has a bad row. Returns its rows.
    fn write(&mut self, is_bad: impl Fn(Row) -> bool) -> Option<Vec<Row>> {
        let work = self.start()?;
        let rows = Vec::from_iter(work.jobs().map(|job| job.record));
        if rows.iter().copied().any(is_bad) {
            let fault = Fault::new("bad", Some(Mark::Permanent), None, WallTime::from_nanos(0));
            if let Some(work) = self.scheduler.failed(work, fault, self.now).given_up {
                self.scheduler.settle(work, Outcome::GivenUp, self.now);
            }
        } else {
            self.scheduler.settle(work, Outcome::Succeeded, self.now);
        }
        Some(rows)
    }
}

fn name(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

#[test]
fn records_behind_due_retries_leave_a_share_group_room_for_other_partitions() {
    let mut sink = Sink::new(Source::ShareGroup, 10);
    sink.admit(0, 0..100);
    while let Some(work) = sink.scheduler.start(RouteId::ONLY, sink.now) {
        let mut results = vec![RecordResult::Unavailable(None); work.len()];
        results[0] = RecordResult::Written;
        for work in sink.scheduler.settle_each(work, results, sink.now).finished {
            sink.scheduler.settle(work, Outcome::Succeeded, sink.now);
        }
    }
    sink.write(|_| false).unwrap();
    sink.admit(0, 100..110);
    assert_eq!(Vec::from_iter(sink.scheduler.held_back()), [&name(0)]);
    assert_eq!(sink.scheduler.vacancies(), 5);
}

#[test]
fn three_successes_in_a_row_acquit_the_other_suspects() {
    let mut sink = Sink::new(Source::Log, 64);
    sink.admit(0, 0..64);
    let writes = std::iter::from_fn(|| sink.write(|row| row == (0, 0)));
    let sizes = Vec::from_iter(writes.map(|rows| rows.len()));
    assert_eq!(sizes, [64, 32, 16, 8, 4, 2, 1, 1, 2, 4, 56]);
}

#[test]
fn dense_bad_records_do_not_restart_the_search() {
    let mut sink = Sink::new(Source::Log, 256);
    sink.admit(0, 0..256);
    let writes = std::iter::from_fn(|| sink.write(|(_, offset)| offset % 4 == 0));
    let rows: usize = writes.map(|rows| rows.len()).sum();
    // A search writes each record at most once at each of its nine sizes.
    assert!(rows <= 9 * 256, "{rows}");
}

#[test]
fn a_partition_without_a_bad_record_ends_its_search_in_one_turn() {
    let mut sink = Sink::new(Source::Log, 64);
    for partition in 0..2 {
        sink.admit(partition, 0..64);
        while sink.write(|_| true).unwrap()[0].0 != partition {}
    }
    let writes = std::iter::from_fn(|| sink.write(|row| row == (1, 0)));
    let mut turns = Vec::from_iter(writes.map(|rows| rows[0].0));
    turns.dedup();
    assert_eq!(turns, [0, 1]);
}

#[test]
fn one_bad_partition_acquits_the_others_of_its_write() {
    let mut sink = Sink::new(Source::Log, 64);
    (0..16).for_each(|partition| sink.admit(partition, 0..2));
    let writes = std::iter::from_fn(|| sink.write(|row| row == (0, 0)));
    let sizes = Vec::from_iter(writes.map(|rows| rows.len()));
    assert_eq!(sizes, [32, 16, 8, 4, 2, 2, 28, 1, 1]);
}

/// Writes everything to a store that rejects the writes that `fails` selects by their number and
/// their size. Returns their sizes.
fn sizes(sink: &mut Sink, fails: impl Fn(usize, usize) -> bool) -> Vec<usize> {
    let mut sizes = Vec::new();
    while let Some(work) = sink.start() {
        let is_failure = fails(sizes.len(), work.len());
        sizes.push(work.len());
        if is_failure {
            let fault = Fault::new("failed", None, None, WallTime::from_nanos(0));
            let verdict = sink.scheduler.failed(work, fault, sink.now);
            assert!(verdict.given_up.is_none());
        } else {
            sink.scheduler.settle(work, Outcome::Succeeded, sink.now);
        }
    }
    sizes
}

#[test]
fn a_sink_keeps_the_size_that_its_store_accepts() {
    // With 16 partitions, only writes of several partitions are too large.
    for (partitions, records) in [(1, 4096), (4, 1024), (16, 16)] {
        let mut sink = Sink::new(Source::Log, 128);
        let (mut failures, mut writes) = (0, 0);
        for round in 0..4096 / (i64::from(partitions) * records) {
            let offsets = round * records..(round + 1) * records;
            (0..partitions).for_each(|partition| sink.admit(partition, offsets.clone()));
            let sizes = sizes(&mut sink, |_, size| size > 40);
            failures += sizes.iter().filter(|size| **size > 40).count();
            writes += sizes.len();
        }
        check!(failures, <= 16);
        check!(writes, <= 4096 / 32 + 24);
    }
}

#[test]
fn a_sink_returns_to_full_batches_when_its_store_accepts_them() {
    let mut sink = Sink::new(Source::Log, 128);
    sink.admit(0, 0..1024);
    assert_eq!(sizes(&mut sink, |_, size| size > 40).last(), Some(&32));
    sink.now += LONGEST_BACKOFF;
    sink.admit(0, 1024..1376);
    assert_eq!(sizes(&mut sink, |_, _| false), [32, 64, 128, 128]);
}

#[test]
fn slow_writes_return_to_full_batches_after_a_hang() {
    let mut sink = Sink::new(Source::Log, 128);
    sink.admit(0, 0..1024);
    let mut timeout = Fault::new("timed out", None, None, WallTime::from_nanos(0));
    timeout.strain = Some(OverloadSignal::TimedOut);
    for expected in [128, 64, 32, 16, 8] {
        let work = sink.start().unwrap();
        assert_eq!(work.len(), expected);
        sink.now += Duration::from_secs(10);
        sink.scheduler.failed(work, timeout, sink.now);
    }
    let mut sizes = Vec::new();
    while let Some(work) = sink.start() {
        sizes.push(work.len());
        sink.now += Duration::from_secs(8);
        sink.scheduler.settle(work, Outcome::Succeeded, sink.now);
    }
    assert!(sizes[..10].contains(&128), "{sizes:?}");
}

#[test]
fn passing_failures_leave_the_batches_full() {
    for failures in 1..7 {
        let mut sink = Sink::new(Source::Log, 128);
        for first in [0, 1024, 2048] {
            sink.admit(0, first..first + 512);
            sizes(&mut sink, |write, _| write < failures);
            sink.admit(0, first + 512..first + 1024);
            assert_eq!(sizes(&mut sink, |_, _| false), [128; 4]);
        }
    }
}

#[test]
fn many_bad_partitions_are_each_found() {
    let mut sink = Sink::new(Source::Log, 64);
    (0..16).for_each(|partition| sink.admit(partition, 0..2));
    let is_bad = |(partition, offset)| partition % 2 == 0 && offset == 0;
    let writes = std::iter::from_fn(|| sink.write(is_bad))
        .take(1_000)
        .count();
    // A full search among 16 partitions has 31 writes, and each bad one adds two.
    assert!(writes <= 31 + 2 * 8 + 4, "{writes}");
}

#[test]
fn permanent_errors_do_not_delay_the_next_write() {
    let mut sink = Sink::new(Source::Log, 512);
    sink.admit(0, 0..512);
    while sink.write(|row| row == (0, 0)).unwrap().len() > 1 {
        assert_eq!(sink.scheduler.wait(&name(0)), None);
    }
}
