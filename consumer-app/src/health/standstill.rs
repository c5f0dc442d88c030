//! Finds the partitions that have not advanced for [`STALL`], by comparing health checks. No clock,
//! no I/O.
//!
//! Each kind of failure has its own grace period, so a stall that passes from one to the next could
//! stay unreported. A standstill shortens those periods. It is no problem by itself, because a
//! quota or a busy poll loop causes one too.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;
use processor_machine::Intent;

use super::reports::{GRACE, Reports};
use super::share;
use crate::reports::STALL;

/// A partition that has queued for its turn gets this many times the mean call time to advance.
const CALLS_OF_PATIENCE: f64 = 4.0;

#[derive(Clone, Copy)]
struct Standstill {
    /// The partition's first unfinished offset, if known.
    offset: Option<i64>,
    /// The first check that saw this offset.
    since: Instant,
    /// When it counts as a stall; `None` while the partition queues for its turn.
    due: Option<Instant>,
}

/// Has an entry for each partition with work left.
#[derive(Default)]
pub(super) struct Standstills(BTreeMap<TopicPartition, Standstill>);

impl Standstills {
    /// Adds the partitions that stand still to the reports, and marks the records that prolong a
    /// standstill as stuck.
    pub(super) fn check(&mut self, reports: &mut Reports) {
        self.follow(reports);
        for (name, standstill) in &self.0 {
            let is_stall = standstill.due.is_some_and(|due| due <= reports.now);
            if is_stall {
                reports.standing_still.insert(name.clone());
            }
            if let Some(record) = reports.handlers.unfinished.get_mut(name) {
                record.is_stuck |= is_stall && record.age >= GRACE;
                record.oldest_for = reports.now.saturating_duration_since(standstill.since);
            }
        }
    }

    fn follow(&mut self, reports: &Reports) {
        let previous = std::mem::take(&mut self.0);
        let now = reports.now;
        let earliest = now + patience(reports);
        let mut add = |name: &TopicPartition, offset, intent, earlier: Option<&Standstill>| {
            let (since, due) = match earlier {
                Some(earlier) => (earlier.since, earlier.due),
                None => (now, None),
            };
            let due = match intent {
                None => due.or(Some(earliest.max(since + STALL))),
                // A wait behind a call that hangs looks like queueing at first, so its time must
                // not be forgotten.
                Some(Intent::Turn) => None,
                Some(_) => return,
            };
            self.0
                .insert(name.clone(), Standstill { offset, since, due });
        };
        for (state, _) in &reports.buffer.partitions {
            let name = state.name();
            let (offset, intent) = match reports.handlers.unfinished.get(name) {
                Some(record) => (Some(record.offset), record.intent),
                None if state.is_paused() || reports.handlers.delayed.contains_key(name) => {
                    continue;
                }
                None => (state.processed_end(), None),
            };
            let lag = offset.and_then(|offset| state.readable_from(offset, reports.read_limit));
            if lag != Some(0) {
                let earlier = previous
                    .get(name)
                    .filter(|earlier| earlier.offset == offset);
                add(name, offset, intent, earlier);
            }
        }
        for partition in reports.share.iter().flat_map(|share| &share.partitions) {
            let record = reports.handlers.unfinished.get(&partition.name);
            // A share member knows no lag. It may have work while it holds a record, or cannot
            // fetch.
            if record.is_some() || !share::can_fetch(reports, partition) {
                let offset = record.map(|record| record.offset);
                let earlier = previous
                    .get(&partition.name)
                    .filter(|earlier| earlier.offset.is_none() || earlier.offset == offset);
                add(
                    &partition.name,
                    offset,
                    record.and_then(|record| record.intent),
                    earlier,
                );
            }
        }
    }
}

/// How long a partition may take to advance once it no longer queues.
fn patience(reports: &Reports) -> Duration {
    let Some(metrics) = &reports.handlers.metrics else {
        return GRACE;
    };
    let mean = metrics
        .handler_time
        .sum()
        .div_f64(metrics.handler_time.count().max(1) as f64);
    mean.mul_f64(CALLS_OF_PATIENCE).clamp(GRACE, STALL)
}
