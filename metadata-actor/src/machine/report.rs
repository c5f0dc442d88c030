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
    /// If a Metadata response is outstanding: the cause, and how long the wait has lasted. The duration is
    /// `Duration::MAX` once the cluster was reported to `poll` as unreachable.
    pub outage: Option<(WireError, Duration)>,
    /// The errors of assigned partitions in the last Metadata response.
    pub partition_errors: BTreeMap<TopicPartition, ErrorCode>,
    /// The last error of each partition whose fetch position lookup keeps failing.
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
        // `silent_since` is reset whenever the outage is reported to the application, so it understates the duration of
        // a reported outage. `Duration::MAX` stands in for that duration.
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
