//! The intake and the turns of a transform whose calls are short, and whose outputs take long to
//! write.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;
use producer_actor::{Message, Prospect};

use crate::{Arrival, Finish, Limits, Oversized, RouteId, RouteLimits, Scheduler, Tracker};

const RECORD_BYTES: u64 = 591;
const CALL: Duration = Duration::from_micros(2);
const WRITE: Duration = Duration::from_millis(100);

/// Each partition has an endless backlog.
struct Pipeline {
    scheduler: Scheduler<usize>,
    /// Each with its next offset.
    partitions: Vec<(TopicPartition, i64)>,
    now: Instant,
}

impl Pipeline {
    fn new(partitions: i32) -> Self {
        Self::with_slots(partitions, 16)
    }

    fn with_slots(partitions: i32, slots: usize) -> Self {
        let route = RouteLimits::new(
            slots,
            Backoff {
                base: WRITE,
                max: WRITE,
            },
        );
        let mut scheduler = Scheduler::new(Limits::new(32 << 20, 500), [route], Jitter::new(1));
        let names = (0..partitions).map(|index| TopicPartition::new("t", index));
        scheduler.assign(
            names
                .clone()
                .map(|name| (name, RouteId::ONLY, Tracker::default())),
        );
        Self {
            scheduler,
            partitions: names.map(|name| (name, 0)).collect(),
            now: actor_kit::now(),
        }
    }

    /// Like the reader, it ends a partition's turn after one record beyond the quota. Returns the
    /// number of admitted records.
    fn round(&mut self) -> usize {
        let (scheduler, mut admitted) = (&mut self.scheduler, 0);
        scheduler.begin_round();
        for (index, (name, next)) in self.partitions.iter_mut().enumerate() {
            let Some(quota) = scheduler.quota(name, 0, super::no_view) else {
                continue;
            };
            let within = (quota.bytes / RECORD_BYTES) as usize;
            for count in 0..quota.records.min(within + 1) {
                if count < within
                    || scheduler.oversized(name, *next, None, None, RECORD_BYTES, self.now)
                        == Oversized::Deliver
                {
                    scheduler.admit(
                        name,
                        [Arrival::new(index, *next, None, None, RECORD_BYTES)],
                        self.now,
                    );
                    (*next, admitted) = (*next + 1, admitted + 1);
                }
            }
        }
        scheduler.end_round();
        admitted
    }

    /// Returns the partition whose record it has handled.
    fn call(&mut self) -> Option<usize> {
        let work = self.scheduler.start(RouteId::ONLY, self.now)?;
        let (partition, output) = (
            work.first.record,
            Message::keyed("out".into(), None, None, Vec::new()),
        );
        self.now += CALL;
        self.scheduler
            .write(work, &[output], Finish::Succeeded, self.now, |_| {
                Prospect::Good
            });
        Some(partition)
    }

    fn acknowledge_all(&mut self) {
        self.now += WRITE;
        let tickets = self.scheduler.tickets();
        self.scheduler.acknowledged(&tickets, self.now);
        self.scheduler.end_response();
    }
}

actor_kit::long_test!(rounds_admit_many_records_until_unacknowledged_outputs_fill_the_memory);
fn rounds_admit_many_records_until_unacknowledged_outputs_fill_the_memory() {
    for partitions in [1, 12, 1000] {
        let (mut pipeline, mut rounds) = (Pipeline::new(partitions), Vec::new());
        loop {
            let records = pipeline.round();
            rounds.extend((records > 0).then_some(records));
            let calls = std::iter::from_fn(|| pipeline.call()).take(100).count();
            if records + calls == 0 {
                break;
            }
        }
        let (records, rounds): (usize, _) = (rounds.iter().sum(), rounds.len());
        assert!(
            records > 28_000 && records >= 250 * rounds,
            "{partitions} partitions: {records} records in {rounds} rounds"
        );
    }
}

#[test]
fn partitions_take_turns_regardless_of_their_writes() {
    let mut pipeline = Pipeline::new(3);
    pipeline.round();
    // Only the first partition has had a slow write.
    pipeline.call();
    pipeline.acknowledge_all();
    let mut calls = [0; 3];
    for _ in 0..300 {
        calls[pipeline.call().unwrap()] += 1;
    }
    assert_eq!(calls, [100; 3]);
}

#[test]
fn an_oversized_record_keeps_the_next_one_out_until_its_output_is_acknowledged() {
    const BYTES: u64 = 40 << 20;
    let mut pipeline = Pipeline::new(2);
    let offer = |pipeline: &mut Pipeline, index: usize| {
        let (name, now) = (&pipeline.partitions[index].0, pipeline.now);
        let verdict = (pipeline.scheduler).oversized(name, 0, None, None, BYTES, now);
        if verdict == Oversized::Overdraw {
            let arrival = Arrival::new(index, 0, None, None, BYTES);
            pipeline.scheduler.admit_overdraft(name, arrival, now);
        }
        verdict
    };
    assert_eq!(offer(&mut pipeline, 0), Oversized::Overdraw);
    assert_eq!(pipeline.call(), Some(0));
    assert_eq!(offer(&mut pipeline, 1), Oversized::Wait);
    pipeline.acknowledge_all();
    assert_eq!(offer(&mut pipeline, 1), Oversized::Overdraw);
}

#[test]
fn a_stuck_dead_letter_does_not_stop_the_records_that_fill_the_memory() {
    // With this many slots, waiting records may take the whole pool.
    let mut pipeline = Pipeline::with_slots(1, 100_000);
    let admitted: usize = (0..1_000).map(|_| pipeline.round()).sum();
    let (scheduler, now) = (&mut pipeline.scheduler, pipeline.now);
    let letter = Message::keyed(
        "dead".into(),
        None,
        Some(vec![0; 10_000].into()),
        Vec::new(),
    );
    let failed = scheduler.start(RouteId::ONLY, now).unwrap();
    scheduler.write(failed, &[letter], Finish::DeadLettered, now, |_| {
        Prospect::Good
    });
    let mut finished = 0;
    while let Some(work) = scheduler.start(RouteId::ONLY, now) {
        scheduler.settle(work, Finish::Succeeded.outcome(), now);
        finished += 1;
    }
    assert!(admitted > 50_000, "{admitted}");
    assert_eq!(finished, admitted - 1);
}
