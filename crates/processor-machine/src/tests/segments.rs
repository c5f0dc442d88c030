//! The memory of packed records.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use buffer_actor::JumpCause;
use kafka_types::TopicPartition;
use producer_actor::{Message, Prospect};
use record_batch::Record;

use crate::scheduler::invariants::check_invariants;
use crate::{
    Finish, Incoming, Limits, OrderKey, Outcome, Oversized, Position, RouteId, RouteLimits,
    Scheduler, Tracker, Work,
};

const HOUR: Duration = Duration::from_secs(3600);
const BUDGET: u64 = 1 << 20;

/// What each unfinished record counted besides its size in 0.1.4, and what the intake still expects
/// of it.
const OVERHEAD: u64 = 480;

/// One partition with an endless backlog.
struct Backlog {
    scheduler: Scheduler<()>,
    name: TopicPartition,
    next: i64,
    size: usize,
    now: Instant,
}

impl Backlog {
    fn new(size: usize) -> Self {
        let (base, max, name) = (HOUR, HOUR, TopicPartition::new("t", 0));
        let routes = [RouteLimits::new(16, Backoff { base, max })];
        let mut scheduler = Scheduler::new(Limits::new(BUDGET, 500), routes, Jitter::new(1));
        scheduler.assign([(name.clone(), RouteId::ONLY, Tracker::default())]);
        Self {
            scheduler,
            name,
            next: 0,
            size,
            now: actor_kit::now(),
        }
    }

    /// Admits what fits, and returns whether that was any. One record in 20 has the key 0.
    fn round(&mut self) -> bool {
        let (name, bytes, now) = (&self.name, self.size as u64 + OVERHEAD, self.now);
        let Some(quota) = self.scheduler.quota(name, 0, super::no_view) else {
            return false;
        };
        let count = match (quota.bytes / bytes).min(quota.records as u64) {
            0 => match self
                .scheduler
                .oversized(name, self.next, None, None, bytes, now)
            {
                Oversized::Deliver => 1,
                _ => return false,
            },
            count => count as i64,
        };
        let offsets = self.next..self.next + count;
        let value = |offset| super::packed(offset, &vec![offset as u8; self.size]);
        let buffers = Vec::from_iter(offsets.clone().map(value));
        let records = offsets.zip(&buffers).map(|(offset, bytes)| {
            let key = OrderKey::new((offset % 20) as u64);
            Incoming::Packed(Record::unpack(bytes, offset, None).unwrap(), Some(key))
        });
        let copy = |_| panic!("no record is deferred");
        self.scheduler.admit_packed(name, records, copy, now);
        self.next += count;
        true
    }

    fn start(&mut self) -> Option<Work<()>> {
        let work = self.scheduler.start(RouteId::ONLY, self.now)?;
        let (offset, (_, record)) = (work.first.receipt.offset, self.scheduler.packed(&work)?);
        let expected = vec![offset as u8; self.size];
        assert_eq!(
            (record.timestamp(), record.value()),
            (offset, Some(&expected[..]))
        );
        Some(work)
    }

    fn review(&mut self) -> u64 {
        self.scheduler.review(self.now, None, |_| false);
        check_invariants(&self.scheduler);
        self.scheduler.report(self.now).held_bytes
    }
}

#[test]
fn scattered_stuck_records_retain_only_their_own_bytes_and_more_fit_than_in_0_1_4() {
    for size in [10, 100, crate::LARGEST_PACKED] {
        let mut backlog = Backlog::new(size);
        while backlog.round() || (backlog.review() > 0 && backlog.round()) {
            while let Some(work) = backlog.start() {
                let outcome = match work.first.receipt.offset % 20 {
                    0 => Outcome::Failed,
                    _ => Outcome::Succeeded,
                };
                backlog.scheduler.settle(work, outcome, backlog.now);
            }
        }
        let stuck = (backlog.next as u64).div_ceil(20);
        check!(backlog.review(), <= stuck * (size as u64 + 352) * 32 / 31);
        // A partition leaves the reserve and an eighth of the pool to the others.
        check!(stuck, >= (BUDGET * 15 / 16 - BUDGET * 7 / 128) / (size as u64 + OVERHEAD));
    }
}

#[test]
fn a_written_record_counts_its_entry_and_its_output() {
    let (mut backlog, mut written) = (Backlog::new(110), 0);
    let output = Message::keyed("out".into(), None, Some(vec![0; 110].into()), Vec::new());
    backlog.round();
    while let Some(work) = backlog.start() {
        (backlog.scheduler).write(
            work,
            std::slice::from_ref(&output),
            Finish::Succeeded,
            backlog.now,
            |_| Prospect::Good,
        );
        written += 1;
    }
    assert_eq!(written, 500);
    check!(backlog.review() / 500, <= 381);
}

#[test]
fn records_from_before_a_rewind_keep_their_bytes_and_finish_nothing() {
    let mut backlog = Backlog::new(100);
    backlog.round();
    let to = Position::new(100, None);
    (backlog.scheduler).follow(&backlog.name, to, JumpCause::Lookup);
    let mut calls = 0;
    while let Some(work) = backlog.start() {
        (backlog.scheduler).settle(work, Outcome::Succeeded, backlog.now);
        calls += 1;
    }
    let checkpoint = backlog
        .scheduler
        .tracker(&backlog.name)
        .unwrap()
        .checkpoint();
    assert_eq!((calls, checkpoint.unwrap().position), (500, to));
    assert_eq!(backlog.review(), 0);
}
