//! Pending `partitions_for` calls, each with its own deadline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ClusterSnapshot, ErrorCode};
use kafka_wire::WireError;

use super::machine::Effect;
use super::queries::QueryId;

/// Why the partitions of a topic are not known.
#[derive(Debug, Clone)]
pub enum PartitionsUnknown {
    /// Metadata returned this error for the topic.
    Refused(ErrorCode),
    /// No broker responded.
    Unreachable(WireError),
}

#[derive(Debug, Default)]
pub(super) struct PartitionCounts {
    calls: BTreeMap<QueryId, PartitionCountCall>,
    /// The earliest deadline, which is read after every event.
    next_deadline: Option<Instant>,
}

#[derive(Debug)]
struct PartitionCountCall {
    topic: Arc<str>,
    until: Instant,
    /// An earlier deadline for this `partitions_for` call than `default.api.timeout.ms`. It is set
    /// while Metadata responses say that the topic does not exist or have a non-retriable error for
    /// it, so that the call fails within seconds.
    rejected_until: Option<Instant>,
    error: ErrorCode,
}

impl PartitionCountCall {
    fn deadline(&self) -> Instant {
        self.rejected_until
            .map_or(self.until, |at| at.min(self.until))
    }
}

impl PartitionCounts {
    pub(super) fn begin(&mut self, id: QueryId, topic: Arc<str>, until: Instant) {
        let call = PartitionCountCall {
            topic,
            until,
            rejected_until: None,
            error: ErrorCode::REQUEST_TIMED_OUT,
        };
        self.calls.insert(id, call);
        self.next_deadline = Some(self.next_deadline.map_or(until, |at| at.min(until)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.calls.values().map(|call| &call.topic)
    }

    /// Handles a Metadata response: completes the `partitions_for` calls whose topic is in the
    /// snapshot, and records the topic's error for each other call.
    pub(super) fn refreshed(
        &mut self,
        snapshot: &ClusterSnapshot,
        errors: &BTreeMap<Arc<str>, ErrorCode>,
        rejected_until: Instant,
        effects: &mut Vec<Effect>,
    ) {
        self.calls.retain(|id, call| {
            if let Some(known) = snapshot.topics.get(&call.topic) {
                effects.push(Effect::Partitions(*id, Ok(known.partitions.len())));
                return false;
            }
            if let Some(&error) = errors.get(&call.topic) {
                let is_rejected =
                    error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION || !error.is_retried();
                call.error = error;
                if is_rejected {
                    call.rejected_until.get_or_insert(rejected_until);
                } else {
                    call.rejected_until = None;
                }
            }
            true
        });
        self.find_next_deadline();
    }

    /// Fails the `partitions_for` calls whose deadline has passed. Each fails with its topic's last
    /// Metadata error or, if there was none, with the connection error `outage`.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        outage: Option<&WireError>,
        effects: &mut Vec<Effect>,
    ) {
        for (id, call) in self.calls.extract_if(.., |_, call| call.deadline() <= now) {
            let why = match outage {
                Some(error) if call.error == ErrorCode::REQUEST_TIMED_OUT => {
                    PartitionsUnknown::Unreachable(error.clone())
                }
                _ => PartitionsUnknown::Refused(call.error),
            };
            effects.push(Effect::Partitions(id, Err(why)));
        }
        self.find_next_deadline();
    }

    pub(super) fn fail_all(&mut self, error: &WireError, effects: &mut Vec<Effect>) {
        for id in std::mem::take(self).calls.into_keys() {
            let why = PartitionsUnknown::Unreachable(error.clone());
            effects.push(Effect::Partitions(id, Err(why)));
        }
    }

    fn find_next_deadline(&mut self) {
        self.next_deadline = self.calls.values().map(PartitionCountCall::deadline).min();
    }

    pub(super) const fn poll_timeout(&self) -> Option<Instant> {
        self.next_deadline
    }
}
