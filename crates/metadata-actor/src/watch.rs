//! Tracks the topics that the consumer's group needs metadata for, whether or not they are
//! assigned, and the Metadata errors that brokers return for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ErrorCode, TopicMetadata};

use crate::messages::WatchTopics;

#[derive(Debug, Clone, Default)]
pub(super) struct GroupTopics {
    topics: WatchTopics,
    /// The topics that the application has named. Beside a pattern, `topics` does not distinguish
    /// them from the matching ones.
    pub(super) named: BTreeSet<Arc<str>>,
    /// The topics that the group needs and for which the latest Metadata response had an error.
    failing: BTreeMap<Arc<str>, TopicFailure>,
}

#[derive(Debug, Clone, Copy)]
struct TopicFailure {
    error: ErrorCode,
    /// When the topic is removed from the snapshot if brokers keep reporting it as unknown,
    /// unauthorized or invalid. It is `None` for other errors.
    gone_at: Option<Instant>,
}

impl GroupTopics {
    /// Replaces the set of topics that the group needs metadata for.
    pub(super) fn replace(&mut self, topics: WatchTopics) {
        self.failing.retain(|name, _| topics.names.contains(name));
        self.topics = topics;
    }

    pub(super) const fn topics(&self) -> &WatchTopics {
        &self.topics
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.topics.all && self.topics.names.is_empty() && self.topics.ids.is_empty()
    }

    /// Whether the application named the topic, in a subscription or a manual assignment. Other
    /// topics were matched by a pattern.
    pub(super) fn is_named(&self, topic: &str) -> bool {
        let is_matched = self.topics.all && !self.named.contains(topic);
        self.is_empty() || (!is_matched && self.topics.names.contains(topic))
    }

    /// Clears the recorded error of a topic, because a Metadata response returned the topic without
    /// one.
    pub(super) fn described(&mut self, name: &Arc<str>) {
        self.failing.remove(name);
    }

    /// Records a Metadata error for a topic that the group needs, and returns true if the topic had
    /// no error before. If the error says that the topic is unknown, unauthorized or invalid, its
    /// cached metadata `known` is scheduled for removal at `gone_at`. After other errors it stays
    /// cached.
    pub(super) fn record_error(
        &mut self,
        name: &Arc<str>,
        known: Option<&TopicMetadata>,
        error: ErrorCode,
        gone_at: Instant,
    ) -> bool {
        let by_id = known.is_some_and(|known| self.topics.ids.contains(&known.topic.id));
        if !by_id && !self.topics.names.contains(name) {
            return false;
        }
        let failure = self
            .failing
            .entry(Arc::clone(name))
            .or_insert(TopicFailure {
                error: ErrorCode::NONE,
                gone_at: None,
            });
        let is_new = failure.error == ErrorCode::NONE;
        failure.error = error;
        if is_lasting(error) {
            failure.gone_at.get_or_insert(gone_at);
        } else {
            failure.gone_at = None;
        }
        is_new
    }

    /// Returns the topics that the group needs by name and that `topics` lacks, each with its
    /// Metadata error.
    pub(super) fn missing(
        &self,
        topics: &BTreeMap<Arc<str>, TopicMetadata>,
    ) -> BTreeMap<Arc<str>, ErrorCode> {
        let failing = self.failing.iter();
        failing
            .filter(|(name, _)| self.topics.names.contains(*name) && !topics.contains_key(*name))
            .map(|(name, failure)| (Arc::clone(name), failure.error))
            .collect()
    }

    /// Whether the Metadata request should be retried before `metadata.max.age.ms` has passed,
    /// because a topic that the group needs has an error. Unauthorized and invalid topics cause no
    /// such retry.
    pub(super) fn is_waiting_for_names(&self) -> bool {
        self.failing
            .values()
            .any(|failure| failure.error.is_retriable() || !is_lasting(failure.error))
    }

    /// Whether the group needs a topic id that none of the cached `topics` has.
    pub(super) fn is_waiting_for_ids(&self, topics: &BTreeMap<Arc<str>, TopicMetadata>) -> bool {
        let known = topics.values();
        let known = known.filter(|known| self.topics.ids.contains(&known.topic.id));
        !self.topics.ids.is_empty() && known.count() < self.topics.ids.len()
    }

    /// Returns the earliest time at which a topic must be removed from the snapshot because brokers
    /// keep reporting it as unknown, unauthorized or invalid.
    pub(super) fn next_gone(&self) -> Option<Instant> {
        self.failing
            .values()
            .filter_map(|failure| failure.gone_at)
            .min()
    }

    /// Returns the topics that brokers have reported as unknown, unauthorized or invalid for so
    /// long that they must now be removed from the snapshot.
    pub(super) fn gone(&mut self, now: Instant) -> Vec<Arc<str>> {
        let mut gone = Vec::new();
        for (name, failure) in &mut self.failing {
            if failure.gone_at.is_some_and(|at| at <= now) {
                failure.gone_at = None;
                gone.push(Arc::clone(name));
            }
        }
        // Errors are recorded by topic name. If the group knows a topic only by id, removing the
        // topic from the snapshot loses the link between that id and the name, so the recorded
        // error is removed too.
        let names = &self.topics.names;
        self.failing
            .retain(|name, _| names.contains(name) || !gone.contains(name));
        gone
    }
}

/// Whether a Metadata error says that the topic is unknown, unauthorized or invalid. Such an error
/// is unlikely to resolve by itself, unlike one during a leader election.
pub(super) const fn is_lasting(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::INVALID_TOPIC_EXCEPTION
    )
}
