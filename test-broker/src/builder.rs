use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use tokio::net::TcpListener;

use crate::api::Versions;
use crate::broker::TestBroker;
use crate::clock::Clock;
use crate::cluster::NewTopic;
use crate::error::Error;
use crate::groups::ShareAssignor;
use crate::sasl::SaslSettings;
use crate::session_cache::SessionCacheConfig;
use crate::settings::{GroupSettings, NodeSettings, Settings, TransactionSettings};
use crate::shared::Shared;
use crate::topic_config::TopicConfig;

/// The default capacity of the request log.
const DEFAULT_REQUEST_LOG: usize = 100_000;

/// Configures a [`TestBroker`] and its initial topics.
///
/// [`start`](Self::start) validates the settings.
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    nodes: i32,
    racks: BTreeMap<i32, String>,
    advertised: BTreeMap<i32, (String, u16)>,
    first_port: u16,
    topics: Vec<NewTopic>,
    settings: Settings,
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            nodes: 1,
            racks: BTreeMap::new(),
            advertised: BTreeMap::new(),
            first_port: 0,
            topics: Vec::new(),
            settings: Settings {
                nodes: BTreeMap::new(),
                seed: 0,
                clock: Clock::system(),
                versions: Versions::default(),
                session_cache: SessionCacheConfig::default(),
                auto_create_topics: true,
                default_partitions: 1,
                replication_factor: 1,
                fetch_max_bytes: 55 << 20,
                replica_fetch_wait: Duration::ZERO,
                max_request_bytes: 100 << 20,
                max_idle: Duration::from_secs(600),
                rack_aware: false,
                request_log_capacity: DEFAULT_REQUEST_LOG,
                groups: GroupSettings {
                    initial_rebalance_delay: Duration::ZERO,
                    share_assignor: ShareAssignor::default(),
                    session_timeouts: Duration::from_secs(6)..=Duration::from_secs(1_800),
                    consumer_session_timeout: Duration::from_secs(45),
                    heartbeat_interval: Duration::from_secs(5),
                    offsets_retention: None,
                    max_commit_bytes: 1_048_588,
                    max_metadata_bytes: 4096,
                },
                transactions: TransactionSettings {
                    version: 2,
                    marker_delay: Duration::from_millis(3),
                    first_epoch: 0,
                    verifies_partitions: true,
                },
                sasl: SaslSettings::default(),
                #[cfg(feature = "tls")]
                tls: None,
            },
        }
    }
}

impl Builder {
    /// Number of nodes, 1 to 1000; one by default. Their ids are 1, 2, and so on.
    pub fn nodes(mut self, nodes: i32) -> Self {
        self.nodes = nodes;
        self
    }

    /// `broker.rack` of a node.
    pub fn rack(mut self, node: i32, rack: impl Into<String>) -> Self {
        self.racks.insert(node, rack.into());
        self
    }

    /// Whether leaders send consumers to a follower in their rack (`replica.selector.class` =
    /// `RackAwareReplicaSelector`, KIP-392). Off by default.
    pub fn rack_aware_replica_selector(mut self, on: bool) -> Self {
        self.settings.rack_aware = on;
        self
    }

    /// A node's advertised address, instead of its listening address. In-memory nodes default to
    /// `node-1:9092`, `node-2:9092`, and so on.
    pub fn advertised(mut self, node: i32, host: impl Into<String>, port: u16) -> Self {
        self.advertised.insert(node, (host.into(), port));
        self
    }

    /// The port of node 1; other nodes use the next ports. Free ports by default.
    pub fn port(mut self, port: u16) -> Self {
        self.first_port = port;
        self
    }

    /// Creates a topic at startup, with the default
    /// [`replication_factor`](Self::replication_factor).
    pub fn topic(mut self, name: impl Into<String>, partitions: i32) -> Self {
        self.topics.push(NewTopic {
            name: name.into(),
            partitions,
            replication_factor: 0,
            assignment: None,
            config: TopicConfig::default(),
        });
        self
    }

    /// `auto.create.topics.enable`, on by default as in Kafka.
    pub fn auto_create_topics(mut self, on: bool) -> Self {
        self.settings.auto_create_topics = on;
        self
    }

    /// `num.partitions`: the default partition count; 1 if unset.
    pub fn default_partitions(mut self, partitions: i32) -> Self {
        self.settings.default_partitions = partitions;
        self
    }

    /// `default.replication.factor`, 1 by default, at most the number of nodes.
    pub fn replication_factor(mut self, factor: i16) -> Self {
        self.settings.replication_factor = factor;
        self
    }

    /// Each node's fetch session cache.
    pub fn session_cache(mut self, config: SessionCacheConfig) -> Self {
        self.settings.session_cache = config;
        self
    }

    /// Offers only these versions of an API, as an older broker would.
    ///
    /// ```
    /// use test_broker::{ApiKey, TestBroker};
    ///
    /// // This broker supports neither topic ids nor leader epochs.
    /// let old = TestBroker::builder()
    ///     .api_versions(ApiKey::Fetch, 4..=8)
    ///     .api_versions(ApiKey::Metadata, 0..=6)
    ///     .without_api(ApiKey::OffsetForLeaderEpoch);
    /// ```
    pub fn api_versions(mut self, api: ApiKey, versions: RangeInclusive<i16>) -> Self {
        self.settings.versions.cap(api, versions);
        self
    }

    /// Serves the client telemetry APIs (KIP-714), as Kafka does with a receiver plugin. No metrics
    /// are requested until [`TestBroker::request_client_metrics`].
    pub fn telemetry_receiver(mut self) -> Self {
        self.settings.versions.add_telemetry();
        self
    }

    /// Disables an API.
    pub fn without_api(mut self, api: ApiKey) -> Self {
        self.settings.versions.remove(api);
        self
    }

    /// `group.initial.rebalance.delay.ms`: how long an empty classic group's first rebalance waits
    /// for more members. 0 by default, to keep tests fast; Kafka's default is 3 s.
    pub fn group_initial_rebalance_delay(mut self, delay: Duration) -> Self {
        self.settings.groups.initial_rebalance_delay = delay;
        self
    }

    /// `offsets.retention.minutes`: how long an empty group keeps its offsets. As in Kafka, a
    /// classic group counts from when it became empty, and other groups from each commit. By
    /// default offsets never expire.
    pub fn offsets_retention(mut self, retention: Duration) -> Self {
        self.settings.groups.offsets_retention = Some(retention);
        self
    }

    /// `max.message.bytes` of `__consumer_offsets`; 1,048,588 by default. A larger commit fails
    /// with UNKNOWN_SERVER_ERROR.
    pub fn max_commit_bytes(mut self, bytes: usize) -> Self {
        self.settings.groups.max_commit_bytes = bytes;
        self
    }

    /// `offset.metadata.max.bytes`; 4,096 by default. A partition with longer commit metadata fails
    /// with OFFSET_METADATA_TOO_LARGE.
    ///
    /// ```
    /// let strict = test_broker::TestBroker::builder().offset_metadata_max_bytes(64);
    /// ```
    pub fn offset_metadata_max_bytes(mut self, bytes: usize) -> Self {
        self.settings.groups.max_metadata_bytes = bytes;
        self
    }

    /// `group.min.session.timeout.ms` and `group.max.session.timeout.ms` for classic groups; 6 s to
    /// 30 minutes by default.
    pub fn group_session_timeouts(mut self, allowed: RangeInclusive<Duration>) -> Self {
        self.settings.groups.session_timeouts = allowed;
        self
    }

    /// `group.consumer.session.timeout.ms`: the session timeout of KIP-848 members; 45 s by
    /// default.
    pub fn group_consumer_session_timeout(mut self, timeout: Duration) -> Self {
        self.settings.groups.consumer_session_timeout = timeout;
        self
    }

    /// `group.consumer.heartbeat.interval.ms`: the heartbeat interval of KIP-848 members; 5 s by
    /// default.
    pub fn group_consumer_heartbeat_interval(mut self, interval: Duration) -> Self {
        self.settings.groups.heartbeat_interval = interval;
        self
    }

    /// The finalized feature `transaction.version` in ApiVersions, 0 to 2; 2 by default (KIP-890).
    ///
    /// As in Kafka, a request's version selects its protocol at every level. The level matters when
    /// the coordinator aborts a transaction, on a timeout or for InitProducerId: below 2, the
    /// producer cannot resume with its id and epoch afterwards, and gets PRODUCER_FENCED.
    ///
    /// ```
    /// let before_kafka_4 = test_broker::TestBroker::builder().transaction_version(0);
    /// ```
    pub fn transaction_version(mut self, level: i16) -> Self {
        self.settings.transactions.version = level;
        self
    }

    /// `transaction.partition.verification.enable`; `true` by default. Without it, a leader behaves
    /// as before Kafka 3.6: it appends a batch of protocol version 1 even if the batch's
    /// transaction has ended. The producer's next marker then commits or aborts that batch. The
    /// offsets in a TxnOffsetCommit are always verified.
    ///
    /// ```
    /// let kafka_3_5 = test_broker::TestBroker::builder()
    ///     .transaction_version(0)
    ///     .transaction_partition_verification(false);
    /// ```
    pub fn transaction_partition_verification(mut self, is_enabled: bool) -> Self {
        self.settings.transactions.verifies_partitions = is_enabled;
        self
    }

    /// The time from the end of a transaction to its markers; 3 ms by default. Meanwhile its
    /// records and offsets are unstable, and the next transaction gets CONCURRENT_TRANSACTIONS. A
    /// Produce of version 12 or later first waits up to 100 ms.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let slow = test_broker::TestBroker::builder().transaction_marker_delay(Duration::from_secs(1));
    /// ```
    pub fn transaction_marker_delay(mut self, delay: Duration) -> Self {
        self.settings.transactions.marker_delay = delay;
        self
    }

    /// The first epoch of a new transactional id, 0 to 32,766; 0 by default. After epoch 32,766 the
    /// coordinator issues a new producer id with epoch 0.
    ///
    /// ```
    /// let about_to_overflow = test_broker::TestBroker::builder().first_producer_epoch(32_765);
    /// ```
    pub fn first_producer_epoch(mut self, epoch: i16) -> Self {
        self.settings.transactions.first_epoch = epoch;
        self
    }

    /// `fetch.max.bytes` of the broker, which caps that of each request; 55 MiB by default.
    pub fn fetch_max_bytes(mut self, bytes: i32) -> Self {
        self.settings.fetch_max_bytes = bytes;
        self
    }

    /// `replica.fetch.wait.max.ms`: the interval at which idle followers fetch. 0 by default, to
    /// keep tests fast; Kafka's default is 500 ms.
    ///
    /// Only DeleteRecords waits for the followers. A leader deletes the records of a replicated
    /// partition at once, but responds at their next fetch, or with REQUEST_TIMED_OUT at the
    /// request's timeout. Later requests on that connection wait too.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let like_kafka = test_broker::TestBroker::builder()
    ///     .nodes(3)
    ///     .replication_factor(3)
    ///     .replica_fetch_wait(Duration::from_millis(500));
    /// ```
    pub fn replica_fetch_wait(mut self, wait: Duration) -> Self {
        self.settings.replica_fetch_wait = wait;
        self
    }

    /// `group.share.assignors`. By default, every member of a share group reads all partitions,
    /// which hides that in Kafka a partition's records wait for a busy or stopping member.
    ///
    /// ```
    /// use test_broker::{ShareAssignor, TestBroker};
    ///
    /// let like_kafka = TestBroker::builder().share_assignor(ShareAssignor::Simple);
    /// ```
    pub fn share_assignor(mut self, assignor: ShareAssignor) -> Self {
        self.settings.groups.share_assignor = assignor;
        self
    }

    /// `socket.request.max.bytes`, 100 MiB by default.
    pub fn max_request_bytes(mut self, bytes: usize) -> Self {
        self.settings.max_request_bytes = bytes;
        self
    }

    /// `connections.max.idle.ms`: closes a connection after this long without a request or write
    /// progress; 10 minutes by default.
    pub fn connections_max_idle(mut self, idle: Duration) -> Self {
        self.settings.max_idle = idle;
        self
    }

    /// Requires SASL authentication with one of these mechanisms (`sasl.enabled.mechanisms`):
    /// PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. Add credentials with
    /// [`TestBroker::set_user`] and [`TestBroker::accept_token`].
    pub fn sasl<const N: usize>(mut self, mechanisms: [&str; N]) -> Self {
        self.settings.sasl.mechanisms = mechanisms.map(str::to_owned).to_vec();
        self
    }

    /// `connections.max.reauth.ms`: the SASL session lifetime, unlimited by default. A request on
    /// an expired session closes the connection (KIP-368).
    pub fn connections_max_reauth(mut self, lifetime: Duration) -> Self {
        self.settings.sasl.max_reauth = Some(lifetime);
        self
    }

    /// Requires TLS on every transport; [`tls`](crate::tls) generates certificates.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, config: std::sync::Arc<rustls::ServerConfig>) -> Self {
        self.settings.tls = Some(config);
        self
    }

    /// The seed for topic and session ids; 0 by default. The same seed and requests produce the
    /// same ids.
    pub fn seed(mut self, seed: u64) -> Self {
        self.settings.seed = seed;
        self
    }

    /// The clock for default record timestamps; the system clock by default.
    pub fn clock(mut self, clock: Clock) -> Self {
        self.settings.clock = clock;
        self
    }

    /// How many recent requests the log keeps; 100,000 by default, 0 for none.
    pub fn request_log(mut self, capacity: usize) -> Self {
        self.settings.request_log_capacity = capacity;
        self
    }

    /// Starts the broker on TCP at 127.0.0.1, in the current tokio runtime.
    ///
    /// # Errors
    /// [`Error::Setting`] or [`Error::Topic`] for invalid settings; [`Error::Bind`] if a port is in
    /// use.
    pub async fn start(mut self) -> Result<TestBroker, Error> {
        self.name_nodes()?;
        let mut listeners = Vec::new();
        for (index, (id, node)) in (0_u16..).zip(&mut self.settings.nodes) {
            let port = match self.first_port {
                0 => 0,
                first => first.checked_add(index).ok_or_else(|| Error::Setting {
                    setting: "port",
                    value: first.to_string(),
                    allowed: "there must be a port up to 65535 for each node",
                })?,
            };
            let (listener, address) = bind(*id, SocketAddr::from(([127, 0, 0, 1], port))).await?;
            if !self.advertised.contains_key(id) {
                node.host = address.ip().to_string();
                node.port = address.port();
            }
            listeners.push((*id, listener, address));
        }
        let broker = self.launch()?;
        for (id, listener, address) in listeners {
            broker.listen(id, listener, address);
        }
        Ok(broker)
    }

    /// Starts the broker without listeners, in the current tokio runtime. Reach it through
    /// [`TestBroker::connect`] or [`TestBroker::serve`].
    ///
    /// # Errors
    /// [`Error::Setting`] or [`Error::Topic`] for invalid settings.
    pub fn start_in_memory(mut self) -> Result<TestBroker, Error> {
        self.name_nodes()?;
        self.launch()
    }

    fn name_nodes(&mut self) -> Result<(), Error> {
        let setting = |setting, value: String, allowed| {
            Err(Error::Setting {
                setting,
                value,
                allowed,
            })
        };
        if !(1..=1000).contains(&self.nodes) {
            return setting("nodes", self.nodes.to_string(), "it must be 1 to 1000");
        }
        let shards = self.settings.session_cache.shards;
        if !(1..=1024).contains(&shards) {
            return setting(
                "session_cache.shards",
                shards.to_string(),
                "it must be 1 to 1024",
            );
        }
        let TransactionSettings {
            version,
            first_epoch,
            ..
        } = self.settings.transactions;
        if !(0..=2).contains(&version) {
            return setting(
                "transaction_version",
                version.to_string(),
                "it must be 0 to 2",
            );
        }
        if !(0..i16::MAX).contains(&first_epoch) {
            return setting(
                "first_producer_epoch",
                first_epoch.to_string(),
                "it must be 0 to 32766",
            );
        }
        for id in self.racks.keys().chain(self.advertised.keys()) {
            if !(1..=self.nodes).contains(id) {
                return setting(
                    "rack or advertised",
                    id.to_string(),
                    "it must be a node of the cluster",
                );
            }
        }
        for id in 1..=self.nodes {
            let (host, port) = match self.advertised.get(&id) {
                Some(advertised) => advertised.clone(),
                None => (format!("node-{id}"), 9092),
            };
            let rack = self.racks.get(&id).cloned();
            self.settings
                .nodes
                .insert(id, NodeSettings { host, port, rack });
        }
        Ok(())
    }

    fn launch(self) -> Result<TestBroker, Error> {
        let replication_factor = self.settings.replication_factor;
        let broker = TestBroker::new(Shared::new(self.settings));
        for topic in self.topics {
            broker.create(NewTopic {
                replication_factor,
                ..topic
            })?;
        }
        Ok(broker)
    }
}

/// Binds a node's TCP listener and returns it with its address.
pub(crate) async fn bind(
    node: i32,
    address: SocketAddr,
) -> Result<(TcpListener, SocketAddr), Error> {
    let fail = |source| Error::Bind {
        node,
        address: address.to_string(),
        source,
    };
    let listener = TcpListener::bind(address).await.map_err(fail)?;
    let address = listener.local_addr().map_err(fail)?;
    Ok((listener, address))
}
