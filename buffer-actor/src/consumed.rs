//! Counters of the records delivered to the application, updated once per poll and partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use actor_kit::{Sampled, Samples};

/// How long the counters of an unassigned topic are kept. By then its samples no longer count in any rate.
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
    /// Their size, decompressed.
    pub bytes: u64,
    /// Wire bytes of the batches decoded or skipped for them.
    pub fetched_bytes: u64,
}

/// A snapshot of [`Consumed`].
#[derive(Debug, Clone, Copy, Default)]
pub struct ConsumedCounts {
    /// Cumulative counts.
    pub total: Portion,
    /// Records per poll.
    pub recent_records: Sampled,
    /// Decompressed bytes per poll.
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

/// The counters of the topics that are assigned, or were within [`RETENTION`].
#[derive(Debug, Default)]
pub(crate) struct ConsumedByTopic {
    topics: BTreeMap<Arc<str>, Topic>,
    /// The sum over all expired topics, so that the consumer's totals never decrease.
    expired: Portion,
}

#[derive(Debug, Default)]
struct Topic {
    consumed: Arc<Consumed>,
    unassigned_since: Option<Instant>,
}

impl ConsumedByTopic {
    /// The counters of a topic that is being assigned.
    pub(crate) fn assign(&mut self, name: &str) -> Arc<Consumed> {
        let topic = self.topics.entry(name.into()).or_default();
        topic.unassigned_since = None;
        Arc::clone(&topic.consumed)
    }

    /// Starts the retention of every topic that is not in `assigned`.
    pub(crate) fn reassigned(&mut self, now: Instant, assigned: &BTreeSet<&str>) {
        for (name, topic) in &mut self.topics {
            if !assigned.contains(&**name) {
                topic.unassigned_since.get_or_insert(now);
            }
        }
        self.expire(now);
    }

    /// Removes the topics whose retention has ended. Returns the sum over all that were ever removed.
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
