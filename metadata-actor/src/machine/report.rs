//! The machine's state, for health checks and diagnosis.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::MetadataMachine;

/// The state of the metadata actor.
#[derive(Debug)]
#[non_exhaustive]
pub struct MetadataReport {
    /// Brokers and leaders.
    pub cluster: Arc<ClusterSnapshot>,
    /// Why there is no Metadata response, and for how long; `Duration::MAX` once the outage is reported to `poll`.
    pub outage: Option<(WireError, Duration)>,
    /// The errors of assigned partitions in the last Metadata response.
    pub partition_errors: BTreeMap<TopicPartition, ErrorCode>,
    /// Position lookups that keep failing.
    pub lookup_errors: BTreeMap<TopicPartition, WireError>,
}

impl MetadataMachine {
    pub(crate) fn report(&self, now: Instant) -> MetadataReport {
        MetadataReport {
            cluster: Arc::clone(&self.snapshot),
            outage: self.outage(now),
            partition_errors: self.unavailable.errors().collect(),
            lookup_errors: self.lookups.failing(&self.snapshot).collect(),
        }
    }

    fn outage(&self, now: Instant) -> Option<(WireError, Duration)> {
        let silence = now.saturating_duration_since(self.silent_since?);
        // Each report to the application restarts `silent_since`.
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
