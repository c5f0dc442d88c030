//! The queue of Metadata requests. Requests by name, by id and for all topics take turns, because
//! they cannot be combined: a broker ignores the topic names in a request that has topic ids.

use std::collections::VecDeque;
use std::sync::Arc;

use uuid::Uuid;

/// How a Metadata request selects its topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TopicSelector {
    /// The request selects topics by name.
    Names,
    /// The request selects the topics that are known only by id (KIP-516).
    Ids,
    /// The request lists all topics.
    All,
}

/// The topics of a Metadata request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequestedTopics {
    /// The topics with these names. An empty list requests only the brokers.
    Names(Vec<Arc<str>>),
    /// The topics with these ids.
    Ids(Vec<Uuid>),
    /// All topics of the cluster.
    All,
}

/// The queue of Metadata requests to send, and the one in flight. Each is represented by how it
/// selects its topics: by name, by id or all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RequestQueue {
    due: VecDeque<TopicSelector>,
    /// How many requests at the front of `due` skip the backoff that follows a response.
    urgent: usize,
    in_flight: Option<TopicSelector>,
}

impl RequestQueue {
    /// Queues a Metadata request of this kind. It does so even if such a request is in flight,
    /// because the response to the earlier request may be stale.
    pub(super) fn want(&mut self, kind: TopicSelector) {
        if !self.due.contains(&kind) {
            self.due.push_back(kind);
        }
    }

    /// Lets the queued requests skip the backoff that follows a response. One of them has a new
    /// topic, and is therefore no retry. Java's `Metadata.requestUpdateForNewTopics` does the same.
    pub(super) fn hurry(&mut self) {
        self.urgent = self.due.len();
    }

    pub(super) const fn is_urgent(&self) -> bool {
        self.urgent > 0
    }

    /// Removes a queued request that is no longer needed.
    pub(super) fn drop(&mut self, kind: TopicSelector) {
        self.due.retain(|due| *due != kind);
        self.urgent = self.urgent.min(self.due.len());
    }

    /// Whether no Metadata request is waiting to be sent.
    pub(super) fn is_empty(&self) -> bool {
        self.due.is_empty()
    }

    /// Marks the next request as in flight and returns its kind.
    pub(super) fn begin(&mut self) -> TopicSelector {
        let kind = self.due.pop_front().unwrap_or(TopicSelector::Names);
        self.urgent = self.urgent.saturating_sub(1);
        self.in_flight = Some(kind);
        kind
    }

    /// Completes the request in flight and returns its kind.
    pub(super) fn succeeded(&mut self) -> TopicSelector {
        self.in_flight.take().unwrap_or(TopicSelector::Names)
    }

    /// Puts the failed request back at the front of the queue.
    pub(super) fn failed(&mut self) {
        if let Some(kind) = self.in_flight.take() {
            self.drop(kind);
            self.due.push_front(kind);
        }
    }
}
