use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::api::Versions;
use crate::clock::Clock;
use crate::groups::ShareAssignor;
use crate::sasl::SaslSettings;
use crate::session_cache::SessionCacheConfig;

/// The settings collected by the builder.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) nodes: BTreeMap<i32, NodeSettings>,
    pub(crate) seed: u64,
    pub(crate) clock: Clock,
    pub(crate) versions: Versions,
    pub(crate) session_cache: SessionCacheConfig,
    /// `auto.create.topics.enable`.
    pub(crate) auto_create_topics: bool,
    /// `num.partitions`.
    pub(crate) default_partitions: i32,
    /// `default.replication.factor`.
    pub(crate) replication_factor: i16,
    /// `fetch.max.bytes` of the broker.
    pub(crate) fetch_max_bytes: i32,
    /// `replica.fetch.wait.max.ms`.
    pub(crate) replica_fetch_wait: Duration,
    /// `socket.request.max.bytes`.
    pub(crate) max_request_bytes: usize,
    /// `connections.max.idle.ms`.
    pub(crate) max_idle: Duration,
    /// Whether `replica.selector.class` is the rack-aware one (KIP-392).
    pub(crate) rack_aware: bool,
    pub(crate) request_log_capacity: usize,
    pub(crate) groups: GroupSettings,
    pub(crate) transactions: TransactionSettings,
    pub(crate) sasl: SaslSettings,
    /// The TLS configuration of all listeners.
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<std::sync::Arc<rustls::ServerConfig>>,
}

/// The settings of the group coordinators.
#[derive(Clone, Debug)]
pub(crate) struct GroupSettings {
    /// `group.initial.rebalance.delay.ms`.
    pub(crate) initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms` to `group.max.session.timeout.ms`.
    pub(crate) session_timeouts: RangeInclusive<Duration>,
    /// `group.consumer.session.timeout.ms`.
    pub(crate) consumer_session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`.
    pub(crate) heartbeat_interval: Duration,
    /// `group.share.assignors`.
    pub(crate) share_assignor: ShareAssignor,
    /// `offsets.retention.minutes`; `None` keeps offsets forever.
    pub(crate) offsets_retention: Option<Duration>,
    /// `max.message.bytes` of `__consumer_offsets`.
    pub(crate) max_commit_bytes: usize,
    /// `offset.metadata.max.bytes`.
    pub(crate) max_metadata_bytes: usize,
}

/// The settings of the transaction coordinators.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransactionSettings {
    /// The finalized level of the feature `transaction.version`.
    pub(crate) version: i16,
    /// The time from a transaction's outcome to its markers.
    pub(crate) marker_delay: Duration,
    /// The epoch of a new transactional id.
    pub(crate) first_epoch: i16,
    /// `transaction.partition.verification.enable`.
    pub(crate) verifies_partitions: bool,
}

/// A node's advertised address and rack.
#[derive(Clone, Debug)]
pub(crate) struct NodeSettings {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) rack: Option<String>,
}
