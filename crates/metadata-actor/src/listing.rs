//! Pending `list_topics` calls. Each is completed by a Metadata request that was sent after the
//! call, so its result is not stale.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::ErrorCode;
use kafka_wire::WireError;
use uuid::Uuid;

use super::queries::QueryId;
use super::view::TopicView;
use crate::model::{PartitionInfo, TopicInfo};

/// Topics by name.
pub(crate) type TopicList = BTreeMap<Arc<str>, TopicInfo>;

/// A Metadata response for all topics.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Listing {
    /// The topics without an error.
    pub topics: TopicList,
    /// Each topic's id, or its error.
    pub ids: BTreeMap<Arc<str>, Result<Uuid, ErrorCode>>,
}

/// The result of a `list_topics` call: the topics, or the cause of the failure if one is known.
pub(crate) type ListingResult = Result<Arc<Listing>, Option<WireError>>;

#[derive(Debug, Default)]
pub(super) struct Listings {
    /// The deadline of each `list_topics` call for which no Metadata request has been sent yet.
    due: BTreeMap<QueryId, Instant>,
    /// The deadline of each `list_topics` call that waits for the Metadata request in flight.
    in_flight: BTreeMap<QueryId, Instant>,
}

impl Listings {
    pub(super) fn begin(&mut self, id: QueryId, until: Instant) {
        self.due.insert(id, until);
    }

    /// Records that a Metadata request for all topics was sent. Its response will complete every
    /// `list_topics` call made so far.
    pub(super) fn request_sent(&mut self) {
        self.in_flight.append(&mut self.due);
    }

    /// Removes and returns the `list_topics` calls that waited for the Metadata request in flight.
    pub(super) fn take_completed(&mut self) -> Vec<QueryId> {
        std::mem::take(&mut self.in_flight).into_keys().collect()
    }

    /// Removes and returns all pending `list_topics` calls.
    pub(super) fn take_all(&mut self) -> Vec<QueryId> {
        self.request_sent();
        self.take_completed()
    }

    /// Removes and returns the `list_topics` calls whose deadline has passed.
    pub(super) fn overdue(&mut self, now: Instant) -> Vec<QueryId> {
        let waiting = [&mut self.due, &mut self.in_flight].into_iter();
        waiting
            .flat_map(|waiting| waiting.extract_if(.., |_, until| *until <= now))
            .map(|(id, _)| id)
            .collect()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        // All calls have the same timeout, so the oldest one ends first.
        let oldest = [&self.due, &self.in_flight].map(|calls| calls.values().next());
        oldest.into_iter().flatten().min().copied()
    }
}

pub(super) fn list(topics: &[TopicView]) -> Listing {
    let ids = topics.iter().map(|topic| {
        let id = if topic.error.is_ok() {
            Ok(topic.id)
        } else {
            Err(topic.error)
        };
        (topic.name.as_str().into(), id)
    });
    Listing {
        topics: describe(topics),
        ids: ids.collect(),
    }
}

/// Converts a response to the result of `list_topics`. Topics with an error are omitted, as in the
/// Java client.
fn describe(topics: &[TopicView]) -> TopicList {
    let described = topics.iter().filter(|topic| topic.error == ErrorCode::NONE);
    described
        .map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let nodes =
                    |nodes: &[buffer_actor::NodeId]| nodes.iter().map(|node| node.0).collect();
                let info = PartitionInfo {
                    leader: partition.leader.map(|node| node.0),
                    replicas: nodes(&partition.replicas),
                    in_sync: nodes(&partition.in_sync),
                    offline: nodes(&partition.offline),
                };
                (partition.index, info)
            });
            let info = TopicInfo {
                internal: topic.internal,
                partitions: partitions.collect(),
            };
            (topic.name.as_str().into(), info)
        })
        .collect()
}
