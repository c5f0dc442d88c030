//! Tracks the assigned partitions that are missing from metadata or have no leader, and decides
//! when to report them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Cursor, Streak};
use buffer_actor::PartitionError;
use kafka_types::{ClusterSnapshot, ErrorCode, TopicMetadata, TopicPartition};

use super::machine::Effect;
use super::view::missing_error;

/// A partition that is missing from metadata is reported to the application after this time, and
/// then at this interval.
pub(super) const REPORT_AFTER: Duration = Duration::from_secs(4);

/// For how long a call retries a missing topic, which may be new.
pub(super) fn report_after(api_timeout: Duration) -> Duration {
    REPORT_AFTER.min(api_timeout / 2)
}

/// How long the metadata error of an assigned partition must last before it is first reported to
/// the application.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReportDelays {
    /// The delay for a partition whose topic is unknown, unauthorized or invalid, or that does not
    /// exist in its topic.
    pub(super) missing: Duration,
    /// The delay for errors that usually resolve by themselves, such as a missing leader.
    pub(super) other: Duration,
}

#[derive(Debug, Clone, Copy)]
struct UnavailablePartition {
    /// The partition's latest Metadata error code, with the timer for reporting errors that usually
    /// resolve by themselves, such as a missing leader. These are reported after 90 % of
    /// `default.api.timeout.ms`.
    streak: Streak<ErrorCode>,
    /// Whether the error concerns the whole topic rather than this partition alone.
    of_topic: bool,
    /// When the error is next reported to the application, if it says that the partition or its
    /// topic is unknown, unauthorized or invalid.
    next_report: Instant,
}

#[derive(Debug, Clone, Default)]
pub(super) struct UnavailablePartitions {
    entries: BTreeMap<TopicPartition, UnavailablePartition>,
    /// No report is due before this time, which is read after every event.
    next_report: Option<Instant>,
}

impl UnavailablePartitions {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn errors(&self) -> impl Iterator<Item = (TopicPartition, ErrorCode)> {
        self.entries
            .iter()
            .map(|(name, entry)| (name.clone(), *entry.streak.cause()))
    }

    /// Stops tracking a partition that was unassigned.
    pub(super) fn remove(&mut self, name: &TopicPartition) {
        self.entries.remove(name);
    }

    /// Returns the earliest time at which a partition's metadata error may have to be reported to
    /// the application.
    pub(super) fn next_report(&self) -> Option<Instant> {
        if self.is_empty() {
            return None;
        }
        self.next_report
    }

    fn find_next_report(&mut self) {
        self.next_report = self
            .entries
            .values()
            .map(|entry| entry.next_report.min(entry.streak.next_report()))
            .min();
    }

    /// Records the errors of the assigned partitions in a Metadata response.
    pub(super) fn record_errors<'a>(
        &mut self,
        now: Instant,
        delays: ReportDelays,
        assigned: impl IntoIterator<Item = &'a TopicPartition>,
        errors: &BTreeMap<Arc<str>, ErrorCode>,
        snapshot: &ClusterSnapshot,
        effects: &mut Vec<Effect>,
    ) {
        let mut logged = BTreeSet::new();
        let mut topics = Cursor::new(&snapshot.topics);
        for name in assigned {
            let known = topics.get(name.topic());
            let of_topic = errors.get(name.topic()).copied();
            let Some(error) = of_topic.or_else(|| error_in(known, name, snapshot)) else {
                self.entries.remove(name);
                continue;
            };
            let of_topic = of_topic.is_some();
            match self.entries.get_mut(name) {
                Some(entry) => {
                    entry.streak.record(error, now);
                    entry.of_topic = of_topic;
                }
                None => {
                    // The error is logged once per topic, not once per partition.
                    if logged.insert(name.topic()) {
                        effects.push(Effect::Missing(name.topic().into(), error));
                    }
                    let entry = UnavailablePartition {
                        streak: Streak::new(error, now, delays.other),
                        of_topic,
                        next_report: now + delays.missing,
                    };
                    self.entries.insert(name.clone(), entry);
                }
            }
        }
        self.find_next_report();
    }

    /// Reports to the application the metadata errors of assigned partitions that have persisted
    /// past their delay. Returns the topics that brokers still report as nonexistent, so that the
    /// caller removes them from the snapshot. A nonexistent topic causes no error if the
    /// application subscribed to it only through a pattern.
    pub(super) fn report(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
        is_named: impl Fn(&str) -> bool,
        effects: &mut Vec<Effect>,
    ) -> Vec<Arc<str>> {
        let mut unknown = Vec::new();
        if self.next_report.is_none_or(|at| now < at) {
            return unknown;
        }
        for (name, entry) in &mut self.entries {
            let code = *entry.streak.cause();
            // An unavailable leader is reported only if the snapshot has no leader for the
            // partition. With a cached leader, fetching continues despite the topic's error.
            if entry.streak.take_due(now)
                && missing_error(name, code).is_none()
                && partition_error(name, snapshot).is_some()
            {
                let error = PartitionError::LeaderUnavailable {
                    partition: name.clone(),
                    error_code: code.0,
                    cause: code.to_string(),
                };
                effects.push(Effect::Report(name.clone(), error));
            }
            if entry.next_report > now {
                continue;
            }
            entry.next_report = now + REPORT_AFTER;
            let Some(error) = missing_error(name, code) else {
                continue;
            };
            let is_unknown = matches!(error, PartitionError::UnknownPartition { .. });
            if entry.of_topic && is_unknown {
                unknown.push(name.topic().into());
            }
            if is_unknown && !is_named(name.topic()) {
                continue;
            }
            effects.push(Effect::Report(name.clone(), error));
        }
        self.find_next_report();
        unknown
    }
}

/// Returns an error if the snapshot lacks the partition, its leader or the leader's address.
pub(super) fn partition_error(
    name: &TopicPartition,
    snapshot: &ClusterSnapshot,
) -> Option<ErrorCode> {
    error_in(snapshot.topics.get(name.topic()), name, snapshot)
}

fn error_in(
    topic: Option<&TopicMetadata>,
    name: &TopicPartition,
    snapshot: &ClusterSnapshot,
) -> Option<ErrorCode> {
    let index = usize::try_from(name.partition()).ok();
    let partition = topic.and_then(|topic| topic.partitions.get(index?));
    let Some(partition) = partition else {
        return Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    };
    let address = partition.node.and_then(|node| snapshot.brokers.get(&node));
    address.is_none().then_some(ErrorCode::LEADER_NOT_AVAILABLE)
}
