//! Counters of the records delivered to the application, updated once per poll and partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use actor_kit::{Sampled, Samples};

/// How long a topic's delivery counters are kept after the topic was unassigned. Rate metrics do
/// not look back further than this.
const RETENTION: Duration = Duration::from_secs(60);

/// The counters of one topic's delivered records.
#[derive(Debug, Default)]
pub struct Consumed(Mutex<Counts>);

#[derive(Debug, Default)]
struct Counts {
    records: u64,
    bytes: u64,
    fetched_bytes: u64,
    recent_records: Samples,
    recent_bytes: Samples,
}

/// Counts of delivered records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[doc(alias = "RecordCounts")]
pub struct Portion {
    /// The record count.
    pub records: u64,
    /// The size of the delivered records in bytes, after decompression.
    pub bytes: u64,
    /// The size on the wire of the batches that were decoded or skipped in order to deliver the
    /// records.
    pub fetched_bytes: u64,
}

/// A snapshot of one topic's counters of delivered records ([`Consumed`]).
#[derive(Debug, Clone, Copy, Default)]
pub struct ConsumedCounts {
    /// The records and bytes of the topic that have been delivered in total.
    pub total: Portion,
    /// Recent samples of how many of the topic's records a poll delivered.
    pub recent_records: Sampled,
    /// Recent samples of how many of the topic's bytes a poll delivered, after decompression.
    pub recent_bytes: Sampled,
}

impl Consumed {
    /// Adds the records that one poll delivered.
    pub fn add(&self, now: Instant, portion: Portion) {
        let mut counts = self.lock();
        counts.records += portion.records;
        counts.bytes += portion.bytes;
        counts.fetched_bytes += portion.fetched_bytes;
        counts.recent_records.record(now, portion.records as f64);
        counts.recent_bytes.record(now, portion.bytes as f64);
    }

    /// Returns a snapshot of the counters.
    pub fn read(&self, now: Instant) -> ConsumedCounts {
        let counts = self.lock();
        ConsumedCounts {
            total: Portion {
                records: counts.records,
                bytes: counts.bytes,
                fetched_bytes: counts.fetched_bytes,
            },
            recent_records: counts.recent_records.read(now),
            recent_bytes: counts.recent_bytes.read(now),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The delivery counters of each topic that is assigned, or was unassigned less than [`RETENTION`]
/// ago.
#[derive(Debug, Default)]
pub(crate) struct ConsumedByTopic {
    topics: BTreeMap<Arc<str>, Topic>,
    /// The summed counters of the topics that were removed from this table, so that the consumer's
    /// totals never decrease.
    expired: Portion,
}

#[derive(Debug, Default)]
struct Topic {
    consumed: Arc<Consumed>,
    unassigned_since: Option<Instant>,
}

impl ConsumedByTopic {
    /// Marks a topic as assigned and returns its delivery counters, creating them if necessary.
    pub(crate) fn assign(&mut self, name: Arc<str>) -> Arc<Consumed> {
        let topic = self.topics.entry(name).or_default();
        topic.unassigned_since = None;
        Arc::clone(&topic.consumed)
    }

    /// Applies a new assignment, whose topics are `assigned`. Each topic that is no longer among
    /// them gets `now` as its time of unassignment. The counters of topics that have been
    /// unassigned for a minute are removed.
    pub(crate) fn reassigned(&mut self, now: Instant, assigned: &BTreeSet<&str>) {
        for (name, topic) in &mut self.topics {
            if !assigned.contains(&**name) {
                topic.unassigned_since.get_or_insert(now);
            }
        }
        self.expire(now);
    }

    /// Removes the counters of topics that have been unassigned for a minute. Returns the sum of
    /// all counters removed so far.
    pub(crate) fn expire(&mut self, now: Instant) -> Portion {
        let expired = self.topics.extract_if(.., |_, topic| {
            topic
                .unassigned_since
                .is_some_and(|since| since + RETENTION <= now)
        });
        for (_, topic) in expired {
            let counts = topic.consumed.lock();
            self.expired.records += counts.records;
            self.expired.bytes += counts.bytes;
            self.expired.fetched_bytes += counts.fetched_bytes;
        }
        self.expired
    }

    pub(crate) fn list(&self) -> Vec<(Arc<str>, Arc<Consumed>)> {
        let topics = self.topics.iter();
        topics
            .map(|(name, topic)| (Arc::clone(name), Arc::clone(&topic.consumed)))
            .collect()
    }
}
