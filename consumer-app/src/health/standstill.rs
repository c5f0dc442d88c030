//! Finds the partitions that have not advanced for [`STALL`], by comparing health checks. No clock, no I/O.
//!
//! Each kind of failure has its own grace period, so a stall that passes from one to the next could stay unreported. A standstill
//! shortens those periods. It is no problem by itself, because a quota or a busy poll loop causes one too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use kafka_types::TopicPartition;

use super::reports::{GRACE, Reports, STALL};
use super::share;

/// For each partition with work left: its first unfinished offset, if known, and the first check that saw it.
#[derive(Default)]
pub(super) struct Standstills(BTreeMap<TopicPartition, (Option<i64>, Instant)>);

impl Standstills {
    /// Adds the partitions that stand still to the reports, and marks the records that prolong a standstill as stuck.
    pub(super) fn check(&mut self, reports: &mut Reports) {
        reports.standing_still = self.find(reports);
        for name in &reports.standing_still {
            if let Some(record) = reports.handlers.unfinished.get_mut(name) {
                record.is_stuck |= record.age >= GRACE;
            }
        }
    }

    fn find(&mut self, reports: &Reports) -> BTreeSet<TopicPartition> {
        let previous = std::mem::take(&mut self.0);
        for (state, _) in &reports.buffer.partitions {
            let (offset, is_wanted) = match reports.handlers.unfinished.get(state.name()) {
                Some(record) => (Some(record.offset), record.intent.is_some()),
                None => (
                    state.processed_end(),
                    state.is_paused() || reports.handlers.delayed.contains_key(state.name()),
                ),
            };
            let lag = offset.and_then(|offset| state.lag_from(offset, reports.read_limit));
            if !is_wanted && lag != Some(0) {
                let earlier = previous.get(state.name()).filter(|(old, _)| *old == offset);
                let since = earlier.map_or(reports.now, |(_, since)| *since);
                self.0.insert(state.name().clone(), (offset, since));
            }
        }
        for partition in reports.share.iter().flat_map(|share| &share.partitions) {
            let record = reports.handlers.unfinished.get(&partition.name);
            // A share member knows no lag. It may have work while it holds a record, or cannot fetch.
            if record.map_or_else(
                || !share::can_fetch(reports, partition),
                |record| record.intent.is_none(),
            ) {
                let offset = record.map(|record| record.offset);
                let earlier = (previous.get(&partition.name))
                    .filter(|(old, _)| old.is_none() || *old == offset);
                let since = earlier.map_or(reports.now, |(_, since)| *since);
                self.0.insert(partition.name.clone(), (offset, since));
            }
        }
        let still = (self.0.iter()).filter(|(_, (_, since))| *since + STALL <= reports.now);
        still.map(|(name, _)| name.clone()).collect()
    }
}
