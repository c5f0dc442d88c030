//! Gives a turn to the partitions that full responses keep passing over.
//!
//! A broker fills a response from its first partitions, and rotates their order by the session epoch. That does not reach them all:
//! a ShareAcknowledge advances the epoch too, so the rotation can fall in step with the polls, and a new session begins it again.
//! A *turn* is a ShareFetch whose session has only the partitions that have waited longest.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_wire::share::{PartitionKey, PartitionResponse};

use super::routes::Partitions;

/// For how long a partition relies on the broker's rotation.
const PATIENCE: Duration = Duration::from_secs(1);

/// The least time between two turns. Each can cost two round trips, which a fast consumer must not pay for every poll.
const SPACING: Duration = Duration::from_millis(100);

/// For how long a partition that is not wanted keeps its place. It may be excluded from every other poll.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Turns {
    /// When each partition was first passed over, since it last had records or was found empty.
    waiting: BTreeMap<PartitionKey, Instant>,
    not_before: Option<Instant>,
    /// The partitions that the next ShareFetch omits, if it is a turn.
    left_out: Vec<PartitionKey>,
    /// The same for the latest ShareFetch.
    was_left_out: Vec<PartitionKey>,
    /// The record limit of the latest ShareFetch.
    max_records: usize,
}

impl Turns {
    /// Reduces the partitions of the next ShareFetch to those whose turn is due, if there are any.
    pub(super) fn narrow(&mut self, wanted: &mut Partitions, now: Instant) {
        (self.waiting).retain(|key, since| wanted.contains_key(key) || now < *since + MEMORY);
        self.left_out.clear();
        let waiting = self
            .waiting
            .iter()
            .filter(|(key, _)| wanted.contains_key(key));
        if let Some(first) = waiting.map(|(_, since)| since).min()
            && let due_at = *first + PATIENCE
            && due_at <= now
            && self.not_before.is_none_or(|at| at <= now)
        {
            let has_waited = |key| self.waiting.get(&key).is_some_and(|since| *since < due_at);
            let others = wanted.extract_if(.., |key, _| !has_waited(*key));
            self.left_out.extend(others.map(|(key, _)| key));
        }
    }

    pub(super) fn sent(&mut self, max_records: usize) {
        self.max_records = max_records;
        self.was_left_out.clone_from(&self.left_out);
    }

    /// Whether the latest ShareFetch is a turn, whose empty response says nothing about the other partitions.
    pub(super) const fn is_taken(&self) -> bool {
        !self.was_left_out.is_empty()
    }

    pub(super) fn responded(
        &mut self,
        requested: &Partitions,
        responses: &BTreeMap<PartitionKey, PartitionResponse>,
        now: Instant,
    ) {
        let ranges = responses.values().flat_map(|response| &response.acquired);
        let sizes = ranges.map(|range| range.offsets.end.abs_diff(range.offsets.start));
        let is_full = sizes.fold(0, u64::saturating_add) >= self.max_records as u64;
        for key in requested.keys() {
            if is_full && (responses.get(key)).is_none_or(|found| found.acquired.is_empty()) {
                self.waiting.entry(*key).or_insert(now);
            } else {
                self.waiting.remove(key);
            }
        }
        if !self.is_taken() {
            return;
        }
        self.not_before = Some(now + SPACING);
        if is_full {
            for key in &self.was_left_out {
                self.waiting.entry(*key).or_insert(now);
            }
        } else if let Some(first) = self.waiting.values().min().copied() {
            // The turn had room left, so the others share the next one. Each quiet partition could otherwise use up a turn.
            self.waiting.values_mut().for_each(|since| *since = first);
        }
    }
}
