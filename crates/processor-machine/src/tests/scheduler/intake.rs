//! The model's steps that bring records: the rounds of a consumer group, with or without a delay,
//! and the polls of a share group.

use std::iter::repeat;
use std::time::{Duration, Instant};

use record_batch::Record;

use super::{Item, Log, Model, PACKED, RECORDS, name};
use crate::tests::packed;
use crate::{Arrival, Cut, Incoming, LogId, LogView, Oversized, Position, WallTime};

/// The time between two records of a growing log. The system clock starts at zero.
const GAP_MILLIS: i64 = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Feed {
    /// All records exist from the start.
    Backlog,
    /// The logs grow, and the first route has a delay.
    Delayed,
    ShareGroup,
}

/// Some timestamps are missing, and some come from a clock that is an hour ahead.
const fn timestamp(offset: i64) -> i64 {
    match offset % 11 {
        3 => -1,
        7 => offset * GAP_MILLIS + 3_600_000,
        _ => offset * GAP_MILLIS,
    }
}

impl Log {
    fn next_arrival(&self, partition: usize) -> Arrival<Item> {
        let item = Item {
            partition,
            offset: self.next,
            assignment: self.assignment,
        };
        let key = self.keys.get(&self.next).copied();
        Arrival::new(item, self.next, None, key, self.sizes[self.next as usize])
    }
}

impl Model {
    pub(super) fn produced_at(&self, offset: i64) -> Instant {
        match self.feed {
            Feed::Delayed => self.began + Duration::from_millis((offset * GAP_MILLIS) as u64),
            Feed::Backlog | Feed::ShareGroup => self.began,
        }
    }

    fn log_end(&self) -> i64 {
        match self.feed {
            Feed::Delayed => {
                RECORDS.min((self.now - self.began).as_millis() as i64 / GAP_MILLIS + 1)
            }
            Feed::Backlog | Feed::ShareGroup => RECORDS,
        }
    }

    /// One round of the intake, with at most one record per partition.
    pub(super) fn admit(&mut self) {
        let groups = self.scheduler.take_pauses().into_iter();
        for (name, is_paused) in
            groups.flat_map(|(names, kind)| names.into_iter().zip(repeat(kind)))
        {
            let log = &mut self.logs[name.partition() as usize];
            log.is_paused = is_paused;
            if is_paused && std::mem::take(&mut log.is_parked) {
                self.scheduler.exhausted(&name);
            }
        }
        for (name, lookup) in self.scheduler.ends_to_look_up(|_| false) {
            self.scheduler.set_end(&name, lookup, RECORDS, Cut::Final);
        }
        if self.logs.iter().any(|log| log.is_parked) {
            for name in self.scheduler.begin_round() {
                self.logs[name.partition() as usize].is_parked = false;
            }
        }
        let (first, end) = (self.rng.usize(..3), self.log_end());
        let wall = WallTime::from_nanos((self.now - self.began).as_nanos() as u64);
        let view = LogView::new(LogId::new(None, None), Some(end), self.now, wall);
        for partition in (first..first + 3).map(|index| index % 3) {
            let (log, name) = (&mut self.logs[partition], name(partition));
            self.scheduler.see_log_end(&name, view);
            if log.next == end || log.is_paused || log.is_parked {
                continue;
            }
            let delay = self.routes[partition % self.routes.len()].delay;
            let read_view = || delay.map_or_else(crate::tests::no_view, |_| view);
            let Some(quota) = self.scheduler.quota(&name, 0, read_view) else {
                log.is_parked = self.scheduler.park(&name);
                continue;
            };
            let mut arrival = log.next_arrival(partition);
            let (size, is_packed) = (arrival.bytes as usize, self.is_packed && log.next % 9 > 0);
            arrival.bytes += if is_packed { PACKED } else { 0 };
            let (offset, bytes, timestamp) = (arrival.offset, arrival.bytes, timestamp(log.next));
            if quota
                .due
                .is_some_and(|due| !due.includes(offset, timestamp))
            {
                self.scheduler.delay(&name, offset, timestamp, view);
                continue;
            }
            let verdict = if bytes <= quota.bytes {
                Oversized::Deliver
            } else {
                self.scheduler
                    .oversized(&name, offset, None, None, bytes, self.now)
            };
            match verdict {
                Oversized::Deliver => {
                    let copy = log.next_arrival(partition);
                    log.next += 1;
                    let bytes = packed(log.assignment.into(), &vec![offset as u8; size]);
                    let record = match Record::unpack(&bytes, offset, None) {
                        Some(record) if is_packed => Incoming::Packed(record, arrival.key),
                        _ => Incoming::Own(arrival),
                    };
                    let mut copy = Some(copy);
                    self.scheduler.admit_packed(
                        &name,
                        [record],
                        |_| copy.take().unwrap(),
                        self.now,
                    );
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

    /// One poll of a share group, which acquires records of this partition.
    pub(super) fn acquire(&mut self, partition: usize) {
        let (log, name) = (&mut self.logs[partition], name(partition));
        if self.scheduler.held_back().any(|held| *held == name) {
            return;
        }
        for _ in 0..self.rng.usize(..=self.scheduler.vacancies()) {
            if log.next < RECORDS && self.scheduler.free_bytes() > 0 {
                self.scheduler
                    .admit(&name, [log.next_arrival(partition)], self.now);
                log.next += 1;
            }
        }
    }

    /// A partition without acquired records is never held back, since no call could end that.
    pub(super) fn check_acquisition(&self) {
        for held in self.scheduler.held_back() {
            let log = &self.logs[held.partition() as usize];
            let has_records =
                log.unfinished.range(..log.next).next().is_some() || !log.staged.is_empty();
            assert!(has_records, "seed {}: {held} is held back", self.seed);
        }
        let route = self.routes[0];
        let capacity = route.concurrency * self.limits.batch_size;
        assert!(self.scheduler.vacancies() <= capacity, "seed {}", self.seed);
    }
}
