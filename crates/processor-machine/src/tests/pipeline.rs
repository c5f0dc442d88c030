//! The intake and the turns of a transform whose calls are short, and whose outputs take long to write.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;
use producer_actor::Message;

use crate::{Arrival, Finish, Limits, Outbox, Oversized, RouteId, RouteLimits, Scheduler, Tracker};

const RECORD_BYTES: u64 = 591;
const CALL: Duration = Duration::from_micros(2);
const WRITE: Duration = Duration::from_millis(100);

/// Each partition has an endless backlog.
struct Pipeline {
    scheduler: Scheduler<usize>,
    outbox: Outbox<usize>,
    /// Each with its next offset.
    partitions: Vec<(TopicPartition, i64)>,
    now: Instant,
}

impl Pipeline {
    fn new(partitions: i32) -> Self {
        let route = RouteLimits::new(
            16,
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
            outbox: Outbox::default(),
            partitions: names.map(|name| (name, 0)).collect(),
            now: actor_kit::now(),
        }
    }

    /// Like the reader, it ends a partition's turn after one record beyond the quota. Returns the number of admitted records.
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
        self.outbox.add(
            &mut self.scheduler,
            work,
            Finish::Succeeded,
            &[output],
            self.now,
        );
        Some(partition)
    }

    fn acknowledge_all(&mut self) {
        self.now += WRITE;
        for ticket in Vec::from_iter(self.outbox.tickets()) {
            self.outbox.acknowledged(ticket, self.now);
        }
        while let Some((work, how)) = self.outbox.pop_finished() {
            self.scheduler.settle(work, how.outcome(), self.now);
        }
    }
}

#[test]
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
            records > 15_000 && records >= 250 * rounds,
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
