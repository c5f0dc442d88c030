//! The settings of a member.

use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;

/// The settings of a member.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ShareConfig {
    /// `group.id`.
    pub group_id: Arc<str>,
    /// A random UUID in URL-safe Base64, which is the only form that Kafka 4.1 accepts.
    pub member_id: Arc<str>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// `max.partition.fetch.bytes`.
    pub max_partition_bytes: u64,
    /// `max.poll.interval.ms`.
    pub max_poll_interval: Duration,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`.
    pub api_timeout: Duration,
    /// `retry.backoff.ms` and its maximum.
    pub retry: Backoff,
    /// `reconnect.backoff.ms` and its maximum.
    pub reconnect: Backoff,
    /// Whether locks are renewed until their records are acknowledged.
    pub renews_locks: bool,
}

impl ShareConfig {
    /// The Java client's defaults.
    pub const fn new(group_id: Arc<str>, member_id: Arc<str>) -> Self {
        let max = Duration::from_secs(1);
        Self {
            group_id,
            member_id,
            rack: None,
            max_partition_bytes: 1 << 20,
            max_poll_interval: Duration::from_secs(300),
            request_timeout: Duration::from_secs(30),
            api_timeout: Duration::from_secs(60),
            retry: Backoff {
                base: Duration::from_millis(100),
                max,
            },
            reconnect: Backoff {
                base: Duration::from_millis(50),
                max,
            },
            renews_locks: false,
        }
    }
}
