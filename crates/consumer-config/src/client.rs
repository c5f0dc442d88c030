//! Keys of the client as a whole: brokers, connections, retries, metadata.
//!
//! This module also generates a missing `client.id`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::ConsumerConfig;
use super::bootstrap::BootstrapServers;
use super::choice::{MetadataRecoveryStrategy, SecurityProtocol};
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{
    Flag, Kind, LibrdkafkaFlag, Number, OneOf, OrMinusOne, Protocol, Servers, Shown, Span, Text,
    shown_by_copy,
};
use super::section::{returned, section};

shown_by_copy!(MetadataRecoveryStrategy, SecurityProtocol);

section! {
    /// Brokers, connections, retries, metadata.
    Client in client, None;

    /// Initial brokers for discovering the cluster. List two or more, in case one is down.
    "bootstrap.servers" => pub bootstrap_servers: BootstrapServers as &BootstrapServers
        = Servers, BootstrapServers::default();

    /// Identifies the client in broker logs and quotas. If empty, it is Java's `consumer-GROUP-N`:
    /// `group.id` or `null`, then `group.instance.id` or a per-process counter.
    "client.id" => pub client_id: String as &str = Text::SENT, String::new();

    /// The rack or zone of this client, so that it may read from the nearest replica (KIP-392).
    "client.rack" => pub client_rack: String as &str = Text::SENT, String::new();

    /// How connections are secured.
    "security.protocol" => pub security_protocol: SecurityProtocol
        = Protocol, SecurityProtocol::Plaintext;

    /// Timeout for the start of a response, and then for more of its bytes; on expiry the
    /// connection is closed.
    "request.timeout.ms" => pub request_timeout: Duration = Span::int_ms(0), Duration::from_secs(30);

    /// Timeout for calls such as commits and offset lookups, including retries; also how long the
    /// cluster may be unreachable before `poll` returns an error.
    "default.api.timeout.ms" => pub default_api_timeout: Duration = Span::int_ms(0), Duration::from_secs(60);

    /// Initial backoff before retrying a request; doubles with each failure (KIP-580).
    "retry.backoff.ms" => pub retry_backoff: Duration = Span::long_ms(0), Duration::from_millis(100);

    /// Maximum backoff before retrying a request.
    "retry.backoff.max.ms" => pub retry_backoff_max: Duration = Span::long_ms(0), Duration::from_secs(1);

    /// Initial backoff before reconnecting; doubles with each failure.
    "reconnect.backoff.ms" => pub reconnect_backoff: Duration = Span::long_ms(0), Duration::from_millis(50);

    /// Maximum backoff before reconnecting.
    "reconnect.backoff.max.ms" => pub reconnect_backoff_max: Duration
        = Span::long_ms(0), Duration::from_secs(1);

    /// Timeout for establishing a connection; doubles with each failure (KIP-601).
    "socket.connection.setup.timeout.ms" => pub socket_connection_setup_timeout: Duration
        = Span::long_ms(1), Duration::from_secs(10);

    /// Maximum timeout for establishing a connection.
    "socket.connection.setup.timeout.max.ms" => pub socket_connection_setup_timeout_max: Duration
        = Span::long_ms(1), Duration::from_secs(30);

    /// Idle connections are closed after this time.
    "connections.max.idle.ms" => pub connections_max_idle: Option<Duration>
        = OrMinusOne::new(Span::long_ms(0), "never"), Some(Duration::from_secs(540));

    /// The socket's send buffer in bytes. Java's default of 131072 would limit writes to about
    /// 2 MB/s per broker at a round trip of 100 ms.
    "send.buffer.bytes" => pub send_buffer_bytes: Option<u32>
        = OrMinusOne::new(Number::int(1), "OS default"), None;

    /// The socket's receive buffer in bytes. Java's default of 65536 would limit throughput to
    /// about 1 MB/s at a round trip of 100 ms.
    "receive.buffer.bytes" => pub receive_buffer_bytes: Option<u32>
        = OrMinusOne::new(Number::int(1), "OS default"), None;

    /// Metadata refresh interval; also how long a preferred read replica is used before returning
    /// to the leader.
    "metadata.max.age.ms" => pub metadata_max_age: Duration = Span::long_ms(0), Duration::from_secs(300);

    /// What happens when none of the known brokers can be reached (KIP-899).
    "metadata.recovery.strategy" => pub metadata_recovery_strategy: MetadataRecoveryStrategy
        = OneOf::<MetadataRecoveryStrategy>::in_any_case(), MetadataRecoveryStrategy::Rebootstrap;

    /// Whether a new connection is rejected if it leads to another cluster than the client's.
    /// Without SASL, Kafka 4.4 also rejects one that leads to another node (KIP-1242), so turn it
    /// off for a proxy that leads all brokers' addresses to one node.
    "metadata.cluster.check.enable" => pub metadata_cluster_check_enable: bool = Flag, true;

    /// Time without metadata before the client reconnects through `bootstrap.servers` (KIP-1102).
    "metadata.recovery.rebootstrap.trigger.ms" => pub metadata_recovery_rebootstrap_trigger: Duration
        = Span::long_ms(0), Duration::from_secs(300);

    /// Whether the broker may create a missing topic. Unless you set it, only a write allows that.
    "allow.auto.create.topics" => pub allow_auto_create_topics: bool = LibrdkafkaFlag, false;
}

impl ConsumerConfig {
    /// Generates a `client.id` if there is none: brokers do not apply default client quotas to an
    /// empty one.
    pub(crate) fn ensure_client_id(&mut self) {
        /// Limits the group's part of the id, because `group.id` alone may have the maximum length
        /// of a protocol string.
        const GROUP_CHARS: usize = 1024;
        static SEQUENCE: AtomicU64 = AtomicU64::new(1);

        if !self.client_id().is_empty() {
            return;
        }
        let group = self.group_id().unwrap_or("null");
        let member = match self.group_instance_id() {
            Some(instance) => instance.to_owned(),
            None => SEQUENCE.fetch_add(1, Ordering::Relaxed).to_string(),
        };
        self.client.client_id = format!("consumer-{group:.GROUP_CHARS$}-{member}");
    }
}
