//! Tracks the watched topics, which a consumer group needs metadata for even if they are not assigned, and the errors
//! that brokers return for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ErrorCode, TopicMetadata};

use crate::messages::WatchTopics;

#[derive(Debug, Clone, Default)]
pub(super) struct Watch {
    topics: WatchTopics,
    /// The topics that the group needs and for which the latest Metadata response had an error.
    failing: BTreeMap<Arc<str>, TopicFailure>,
}

#[derive(Debug, Clone, Copy)]
struct TopicFailure {
    error: ErrorCode,
    /// When the topic's cached metadata is dropped, if the error lasts.
    gone_at: Option<Instant>,
}

impl Watch {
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

    /// Whether the application named the topic, in a subscription or a manual assignment. Other topics were matched by a pattern.
    pub(super) fn is_named(&self, topic: &str) -> bool {
        self.is_empty() || (!self.topics.all && self.topics.names.contains(topic))
    }

    /// Clears the recorded error of a topic, because a Metadata response returned the topic without one.
    pub(super) fn described(&mut self, name: &Arc<str>) {
        self.failing.remove(name);
    }

    /// Records a Metadata error for a topic that the group needs. The topic's cached metadata, `known`, is kept until
    /// `gone_at`, or indefinitely if the error is transient (F025). Returns true if the topic had no error before.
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

    /// Returns the topics that the group needs by name and that `topics` lacks, each with its Metadata error.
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

    /// Whether a topic that the group needs has an error that justifies another Metadata request before the regular
    /// refresh. Errors for unauthorized and invalid topics do not.
    pub(super) fn is_waiting_for_names(&self) -> bool {
        self.failing
            .values()
            .any(|failure| failure.error.is_retriable() || !is_lasting(failure.error))
    }

    /// Whether the group needs a topic id that none of the cached `topics` has.
    pub(super) fn is_waiting_for_ids(&self, topics: &BTreeMap<Arc<str>, TopicMetadata>) -> bool {
        let known = topics.values();
        let known = known.filter(|known| self.topics.ids.contains(&known.topic.id));
        known.count() < self.topics.ids.len()
    }

    /// Returns the earliest time at which the cached metadata of a topic with a lasting error must be dropped.
    pub(super) fn next_gone(&self) -> Option<Instant> {
        self.failing
            .values()
            .filter_map(|failure| failure.gone_at)
            .min()
    }

    /// Returns the topics whose error has lasted so long that their cached metadata must be dropped.
    pub(super) fn gone(&mut self, now: Instant) -> Vec<Arc<str>> {
        let failing = self.failing.iter_mut();
        let gone: Vec<Arc<str>> = failing
            .filter_map(|(name, failure)| {
                let due = failure.gone_at.take_if(|at| *at <= now);
                due.map(|_| Arc::clone(name))
            })
            .collect();
        // If the group needs a topic only by id, the cached metadata is the only link from that id to the name. The
        // error recorded under the name is therefore dropped together with the metadata.
        let names = &self.topics.names;
        self.failing
            .retain(|name, _| names.contains(name) || !gone.contains(name));
        gone
    }
}

/// Whether a topic error is likely to last: the topic is unknown, unauthorized or invalid. Other errors, such as those
/// during a leader election, are transient.
pub(super) const fn is_lasting(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::INVALID_TOPIC_EXCEPTION
    )
}
