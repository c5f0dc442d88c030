//! The machine's state, for health checks and diagnosis.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::MetadataMachine;
use crate::request_queue::TopicSelector;

/// The state of the metadata actor.
#[derive(Debug)]
#[non_exhaustive]
pub struct MetadataReport {
    /// The current cluster snapshot, with the brokers and the partition leaders.
    pub cluster: Arc<ClusterSnapshot>,
    /// Set while the actor waits for a Metadata response: the last error, or a no-response error if
    /// there was none, and the time waited so far. The time is `Duration::MAX` once `poll` has been
    /// notified that the cluster is unreachable.
    pub outage: Option<(WireError, Duration)>,
    /// The errors of assigned partitions in the last Metadata response.
    pub partition_errors: BTreeMap<TopicPartition, ErrorCode>,
    /// The last error of each partition whose offset reset or position validation keeps failing.
    pub lookup_errors: BTreeMap<TopicPartition, WireError>,
    /// The id and the error of a topic that the group has assigned by id, and that the brokers
    /// refuse to describe.
    pub unresolved_topic: Option<(Arc<str>, ErrorCode)>,
}

impl MetadataMachine {
    pub(crate) fn report(&self, now: Instant) -> MetadataReport {
        MetadataReport {
            cluster: Arc::clone(&self.snapshot),
            outage: self.outage(now),
            partition_errors: self.unavailable.errors().collect(),
            lookup_errors: self.lookups.failing(&self.snapshot).collect(),
            unresolved_topic: self.unresolved_topic(),
        }
    }

    fn unresolved_topic(&self) -> Option<(Arc<str>, ErrorCode)> {
        let stall = self.subscription_stalls.get(&TopicSelector::Ids)?;
        if !self.watch.is_waiting_for_ids(&self.snapshot.topics) {
            return None;
        }
        Some(stall.cause().clone())
    }

    fn outage(&self, now: Instant) -> Option<(WireError, Duration)> {
        let silence = now.saturating_duration_since(self.silent_since?);
        // The start time of the outage (`silent_since`) restarts whenever the outage is reported to
        // the application. The true duration is unknown after that, so `Duration::MAX` is returned.
        let lasted = if self.reported_unreachable {
            Duration::MAX
        } else {
            silence
        };
        let no_response = WireError::NoResponse {
            peer: self.refresh.last_peer()?.clone(),
            api: ApiKey::Metadata,
            after: Duration::from_secs(silence.as_secs()),
            limit: "still waiting",
        };
        Some((self.last_error.clone().unwrap_or(no_response), lasted))
    }
}
