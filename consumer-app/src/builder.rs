//! The builder, which turns a configuration into a running consumer.

mod launch;
mod paused_clock;
mod sasl;
mod share;
mod thread;
#[cfg(feature = "tls-core")]
mod tls;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use actix_rt::ArbiterHandle;
use buffer_actor::Policy;
use consumer_config::internal::{ConfigExt, Sources, add_validation_errors, secure};
use coordinator_actor::FirstStart;
use coordinator_actor::assign::Assignor;
use kafka_wire::connect::{Connect, TcpConnect, TcpOptions};
use kafka_wire::sasl::{PasswordSource, TokenSource};
use tokio::sync::{oneshot, watch};
use tracing::warn;

use self::launch::Launch;
pub(crate) use self::thread::ActorThread;
use crate::config::{ConfigErrors, ConfigWarning, ConsumerConfig, OffsetReset};
use crate::consumer::Consumer;
use crate::error::{Error, Result};
use crate::facade::{Membership, Plan};
use crate::group::{Callbacks, RebalanceListener};

/// Configures and starts a [`Consumer`]. The method that starts it reports all configuration errors
/// together.
///
/// Begin with the [general settings](#general-settings), and secure the connections with
/// [TLS](#tls) and [SASL](#sasl).
///
/// Clone the builder to start several clients. The clones share its connector, credential sources,
/// listener and assignors.
///
/// ```
/// # async fn example(secured: consumer_app::ConsumerBuilder) -> consumer_app::Result<()> {
/// let producer = secured.clone().build_producer().await?;
/// let consumer = secured.group_id("billing").build().await?;
/// # Ok(()) }
/// ```
///
/// # Which method starts which client
///
/// The same settings can start any client. Begin with the first column, which needs no actix in
/// your service.
///
/// | client | on its own thread | in an actix arbiter | in the current `LocalSet` |
/// |---|---|---|---|
/// | [`Consumer`] | [`build`](Self::build), or [`build_blocking`](Self::build_blocking) outside async code | [`spawn_in`](Self::spawn_in) | [`spawn_local`](Self::spawn_local) |
/// | [`ShareConsumer`](crate::ShareConsumer) | [`build_share`](Self::build_share) | [`spawn_share_in`](Self::spawn_share_in) | [`spawn_share_local`](Self::spawn_share_local) |
/// | [`Producer`](crate::Producer) | [`build_producer`](Self::build_producer), or [`ProducerBuilder::build_blocking`](crate::producer::ProducerBuilder::build_blocking) outside async code | [`spawn_producer_in`](Self::spawn_producer_in) | [`spawn_producer_local`](Self::spawn_producer_local) |
/// | [`Admin`](crate::admin::Admin) | [`build_admin`](Self::build_admin), which is not `async` | no method | [`spawn_admin_local`](Self::spawn_admin_local) |
///
/// A test on a paused clock needs the last column, which a builder from the module `testing`
/// then uses for every method. For a processor, continue with
/// [`processor`](Self::processor), [`processor_matching`](Self::processor_matching) or
/// [`router`](Self::router). It starts its consumer when you
/// [run it](crate::processor#run-a-processor).
#[derive(Clone, Default)]
pub struct ConsumerBuilder {
    config: ConsumerConfig,
    errors: ConfigErrors,
    connector: Option<Arc<dyn Connect>>,
    sources: Sources,
    policy: Policy,
    membership: Membership,
    listener: Option<Arc<dyn Callbacks>>,
    committer: Committer,
    /// Whether it comes from the module `testing`.
    #[cfg(feature = "test-util")]
    pub(crate) is_for_test: bool,
}

/// Who decides what is committed.
#[derive(Clone, Copy, Default)]
enum Committer {
    /// The application, or the consumer under `enable.auto.commit`.
    #[default]
    Configured,
    Processor,
}

impl Committer {
    fn first_start(self, config: &ConsumerConfig) -> FirstStart {
        let is_moving = matches!(
            config.auto_offset_reset(),
            OffsetReset::Latest | OffsetReset::ByDuration(_)
        );
        match self {
            _ if !is_moving => FirstStart::Fixed,
            // A consumer that never commits expects to start at the end in each run.
            Self::Configured if !config.enable_auto_commit() => FirstStart::Uncommitted,
            Self::Configured | Self::Processor => FirstStart::Committed,
        }
    }
}

impl Consumer {
    /// Returns a builder with the default settings.
    pub fn builder() -> ConsumerBuilder {
        ConsumerBuilder::default()
    }
}

/// # General settings
impl ConsumerBuilder {
    /// `bootstrap.servers`: a comma-separated list of `host:port`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// let builder = Consumer::builder().bootstrap_servers("kafka-1:9092,kafka-2:9092");
    /// # }
    /// ```
    #[must_use]
    pub fn bootstrap_servers(self, servers: &str) -> Self {
        self.set("bootstrap.servers", servers)
    }

    /// `group.id`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # async fn example() -> consumer_app::Result<()> {
    /// let consumer = Consumer::builder()
    ///     .bootstrap_servers("localhost:9092")
    ///     .group_id("billing")
    ///     .build()
    ///     .await?;
    /// consumer.subscribe(["orders"]).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn group_id(self, group: &str) -> Self {
        self.set("group.id", group)
    }

    /// Removes `group.id` and the other group settings made so far. A tool can then read with a
    /// service's configuration without using or overwriting that service's committed offsets.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// use consumer_app::ConsumerConfig;
    ///
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let service = ConsumerConfig::from_properties_file("billing.properties")?;
    /// let reader = Consumer::builder().config(&service).without_group();
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn without_group(mut self) -> Self {
        self.config.clear_group();
        self
    }

    /// `client.id`: the name that brokers use in logs and quotas. Generated if unset.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// let builder = Consumer::builder().client_id("billing-eu-1");
    /// # }
    /// ```
    #[must_use]
    pub fn client_id(self, id: &str) -> Self {
        self.set("client.id", id)
    }

    /// `auto.offset.reset`: where a group, or a consumer without one, first starts on a topic. The
    /// default is the oldest record. See [`OffsetReset`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use consumer_app::Consumer;
    /// use consumer_app::OffsetReset;
    ///
    /// # fn example() {
    /// let only_new = Consumer::builder().auto_offset_reset(OffsetReset::Latest);
    /// let last_hour = OffsetReset::ByDuration(Duration::from_secs(3600));
    /// let recent = Consumer::builder().auto_offset_reset(last_hour);
    /// # }
    /// ```
    #[must_use]
    pub fn auto_offset_reset(self, reset: OffsetReset) -> Self {
        self.set("auto.offset.reset", &reset.to_string())
    }

    /// `enable.auto.offset.store`: whether delivered records count as processed without a call of
    /// `store_offset`. Unlike the key, which suggests settings written for librdkafka, this method
    /// causes no warning about the default `isolation.level`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// // Commits then cover only the records that are passed to `store_offset`.
    /// let builder = Consumer::builder()
    ///     .group_id("billing")
    ///     .enable_auto_offset_store(false);
    /// # }
    /// ```
    #[must_use]
    pub fn enable_auto_offset_store(self, is_enabled: bool) -> Self {
        self.set_flag("enable.auto.offset.store", is_enabled)
    }

    /// `enable.partition.eof`: whether polls report the partitions that have reached their end.
    /// Like [`enable_auto_offset_store`](Self::enable_auto_offset_store), it causes no warning.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// // Each poll's `Records::partition_eofs` then lists the partitions that have caught up.
    /// let builder = Consumer::builder().enable_partition_eof(true);
    /// # }
    /// ```
    #[must_use]
    pub fn enable_partition_eof(self, is_enabled: bool) -> Self {
        self.set_flag("enable.partition.eof", is_enabled)
    }

    /// `ready.when.caught.up`: whether [readiness](crate::ConsumerHandle::health) waits until the
    /// records that the subscribed topics or assigned partitions held at the start are processed.
    /// It waits only once, so a later backlog does not fail the probe.
    ///
    /// ```
    /// # use consumer_app::{Consumer, OffsetReset};
    /// # fn example() {
    /// // A cache must not receive requests before it is loaded.
    /// let builder = Consumer::builder().ready_when_caught_up(true);
    /// # }
    /// ```
    #[must_use]
    pub fn ready_when_caught_up(self, is_enabled: bool) -> Self {
        self.set_flag("ready.when.caught.up", is_enabled)
    }

    pub(crate) fn for_producer(mut self) -> Self {
        consumer_config::internal::use_for_producer(&mut self.config);
        self
    }

    pub(crate) fn for_writes_without_transactions(mut self) -> Self {
        consumer_config::internal::use_idempotence(&mut self.config);
        self
    }

    /// The keys that are set so far.
    #[doc(hidden)]
    pub const fn settings(&self) -> &ConsumerConfig {
        &self.config
    }

    fn set_flag(mut self, key: &str, value: bool) -> Self {
        let result = self.config.set_typed(key, &value.to_string());
        self.errors.extend(result.err());
        self
    }

    /// Sets a key by its Java client name; see [`config`](crate::config).
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// let builder = Consumer::builder()
    ///     .set("group.protocol", "consumer")
    ///     .set("max.poll.records", "100");
    /// # }
    /// ```
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.errors.extend(self.config.set(key, value).err());
        self
    }

    /// Applies the keys set in `config`, from a file or the environment. Other keys keep their
    /// values.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// use consumer_app::ConsumerConfig;
    ///
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let file = ConsumerConfig::from_properties_file("consumer.properties")?;
    /// let env = ConsumerConfig::from_env("KAFKA_", std::env::vars_os())?;
    /// // The environment overrides the file.
    /// let builder = Consumer::builder().config(&file).config(&env);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn config(mut self, config: &ConsumerConfig) -> Self {
        self.config = self.config.overridden_by(config);
        self
    }
}

/// # Custom transports, tokens, listeners and assignors
impl ConsumerBuilder {
    /// Replaces TCP with another transport, such as an in-memory pipe or a simulated network.
    /// `security.protocol` still applies.
    #[must_use]
    pub fn connector(mut self, connector: Arc<dyn Connect>) -> Self {
        self.connector = Some(connector);
        self
    }

    /// Supplies tokens for `sasl.mechanism=OAUTHBEARER`, like Java's
    /// `sasl.login.callback.handler.class`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// use consumer_app::sasl::{Token, TokenFuture, TokenSource};
    ///
    /// struct FixedToken(Token);
    ///
    /// impl TokenSource for FixedToken {
    ///     fn token(&self) -> TokenFuture<'_> {
    ///         Box::pin(async { Ok(self.0.clone()) })
    ///     }
    /// }
    ///
    /// # fn example(token: Token) {
    /// let builder = Consumer::builder()
    ///     .set("security.protocol", "SASL_SSL")
    ///     .set("sasl.mechanism", "OAUTHBEARER")
    ///     .token_source(FixedToken(token));
    /// # }
    /// ```
    #[must_use]
    pub fn token_source(mut self, source: impl TokenSource + 'static) -> Self {
        self.sources.tokens = Some(Arc::new(source));
        self
    }

    /// Supplies the username and password for PLAIN or SCRAM at each authentication, so that they
    /// can be [rotated](crate::guide::security#rotation) without a restart. Connections that
    /// authenticate at the same time share one call.
    ///
    /// If a call fails, panics or takes more than 2 s, the client logs a warning and uses the last
    /// login that the source returned. Until there is one, connections fail with a retriable error.
    /// A call is cancelled after `socket.connection.setup.timeout.max.ms`.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// use consumer_app::sasl::{Login, LoginFuture, PasswordSource};
    ///
    /// # async fn read_secret(_: &str) -> Result<String, String> { Ok(String::new()) }
    /// struct Vault;
    ///
    /// impl PasswordSource for Vault {
    ///     fn login(&self) -> LoginFuture<'_> {
    ///         Box::pin(async {
    ///             let password = read_secret("kafka/billing").await?;
    ///             Login::new("billing", &password).ok_or("the password has a NUL".to_owned())
    ///         })
    ///     }
    /// }
    ///
    /// # fn example() {
    /// let builder = Consumer::builder()
    ///     .set("security.protocol", "SASL_SSL")
    ///     .set("sasl.mechanism", "SCRAM-SHA-512")
    ///     .password_source(Vault);
    /// # }
    /// ```
    #[must_use]
    pub fn password_source(mut self, source: impl PasswordSource + 'static) -> Self {
        self.sources.passwords = Some(Arc::new(source));
        self
    }

    /// Sets the listener for assigned, revoked and lost partitions.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// use consumer_app::{RebalanceContext, RebalanceListener, TopicPartition};
    ///
    /// struct LogAssignments;
    ///
    /// impl RebalanceListener for LogAssignments {
    ///     async fn assigned(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
    ///         println!("now reading {partitions:?}");
    ///     }
    /// }
    ///
    /// # fn example() {
    /// let builder = Consumer::builder()
    ///     .group_id("billing")
    ///     .rebalance_listener(LogAssignments);
    /// # }
    /// ```
    #[must_use]
    pub fn rebalance_listener(mut self, listener: impl RebalanceListener) -> Self {
        self.listener = Some(Arc::new(listener));
        self
    }

    /// Replaces `partition.assignment.strategy` with custom assignors, in order of preference. All
    /// members must have one in common.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// use std::sync::Arc;
    /// use consumer_app::assign::{Assignor, Range};
    ///
    /// # fn example(custom: Arc<dyn Assignor>) {
    /// // `Range` keeps the group working until all members have the custom assignor.
    /// let builder = Consumer::builder().assignors([custom, Arc::new(Range)]);
    /// # }
    /// ```
    #[must_use]
    pub fn assignors(mut self, assignors: impl IntoIterator<Item = Arc<dyn Assignor>>) -> Self {
        self.membership.assignors = assignors.into_iter().collect();
        self
    }

    /// How to fetch from brokers with buffered partitions. For benchmarks.
    #[doc(hidden)]
    #[must_use]
    pub fn fetch_policy(mut self, policy: Policy) -> Self {
        self.policy = policy;
        self
    }
}

/// # Start a consumer
impl ConsumerBuilder {
    /// Validates the configuration and starts the actors on a dedicated thread. Does not connect:
    /// `poll` reports unreachable brokers.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # async fn example() -> consumer_app::Result<()> {
    /// let consumer = Consumer::builder()
    ///     .bootstrap_servers("localhost:9092")
    ///     .group_id("billing")
    ///     .set("enable.auto.commit", "false")
    ///     .build()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] with every problem found; [`Error::Start`].
    pub async fn build(self) -> Result<Consumer> {
        if self.starts_locally() {
            return self.spawn_local();
        }
        Ok(self.build_with_thread().await?.0)
    }

    /// Like [`build`](Self::build), but runs the actors in an actix service's arbiter. Await
    /// [`Consumer::close`] before the arbiter or its system stops, because the actors make the last
    /// commit and leave the group.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # async fn example() -> consumer_app::Result<()> {
    /// let arbiter = actix::Arbiter::new();
    /// let consumer = Consumer::builder()
    ///     .bootstrap_servers("localhost:9092")
    ///     .spawn_in(&arbiter.handle())
    ///     .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`build`](Self::build); [`Error::Start`] if the arbiter has stopped.
    pub async fn spawn_in(self, arbiter: &ArbiterHandle) -> Result<Consumer> {
        if self.starts_locally() {
            return self.spawn_local();
        }
        let launch = Launch::new(self)?;
        let (started_sender, started) = oneshot::channel();
        let (end, ending) = watch::channel(());
        let running = arbiter.spawn(async move {
            let on_start = |consumer| drop(started_sender.send(consumer));
            launch.run(on_start, ending).await;
            drop(end);
        });
        if !running {
            return Err(Error::Start("the arbiter has stopped".to_owned()));
        }
        started.await.map_err(|_| Error::Failed)?
    }

    /// Like [`build`](Self::build), but runs the actors in the current tokio `LocalSet`. Use it for
    /// paused-clock tests, or to save a thread wake-up per response. Code that blocks the thread
    /// then delays fetches and heartbeats. Polling in a task of the `LocalSet`, rather than in the
    /// future of `run_until`, saves another system call per response.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use consumer_app::Consumer;
    /// # async fn example() -> consumer_app::Result<()> {
    /// let local = tokio::task::LocalSet::new();
    /// let task = local.run_until(async {
    ///     let mut consumer = Consumer::builder()
    ///         .bootstrap_servers("localhost:9092")
    ///         .spawn_local()?;
    ///     println!("{:?}", consumer.partitions_for("orders").await?);
    ///     consumer.close(Duration::from_secs(5)).await
    /// });
    /// task.await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`]; [`Error::Start`] outside a `LocalSet`.
    pub fn spawn_local(self) -> Result<Consumer> {
        let launch = Launch::new(self)?;
        let (end, ending) = watch::channel(());
        let (ended, all_ended) = oneshot::channel();
        let waiting = async move {
            let _ = all_ended.await;
            drop(end);
        };
        // Tokio reveals a missing `LocalSet` only by panicking, which would abort the process while
        // actors are being started.
        catch_unwind(AssertUnwindSafe(|| drop(actix_rt::spawn(waiting)))).map_err(|_| {
            Error::Start(
                "spawn_local requires a tokio LocalSet; enter one, or call build".to_owned(),
            )
        })?;
        launch.start(ended, ending)
    }

    pub(crate) const fn has_listener(&self) -> bool {
        self.listener.is_some()
    }

    /// Leaves the commits and half of `buffer.memory` to a processor, whose listener wraps the
    /// application's.
    pub(crate) fn for_processor(
        mut self,
        listener: impl FnOnce(Option<Arc<dyn Callbacks>>) -> Arc<dyn Callbacks>,
    ) -> Self {
        self.config.commit_manually();
        self.config.halve_buffer_memory();
        self.listener = Some(listener(self.listener.take()));
        self.committer = Committer::Processor;
        self
    }

    pub(crate) fn check(mut self) -> Result<Plan> {
        self.check_group_type();
        self.plan(
            |warning| warn!("{warning}"),
            |custom, options| custom.unwrap_or_else(|| Arc::new(TcpConnect::new(options))),
        )
    }

    /// `transport` receives the custom connector, if any, and returns the connector below TLS and
    /// SASL.
    pub(crate) fn plan(
        mut self,
        on_warning: impl FnMut(ConfigWarning),
        transport: impl FnOnce(Option<Arc<dyn Connect>>, TcpOptions) -> Arc<dyn Connect>,
    ) -> Result<Plan> {
        let warnings = match consumer_config::internal::validate(&self.config, &self.sources) {
            Ok(warnings) => warnings,
            Err(errors) => {
                add_validation_errors(&mut self.errors, errors);
                Vec::new()
            }
        };
        let mut config = self.errors.into_result(self.config)?;
        config.ensure_client_id();
        warnings.into_iter().for_each(on_warning);
        let options = TcpOptions {
            send_buffer_bytes: config.send_buffer_bytes(),
            receive_buffer_bytes: config.receive_buffer_bytes(),
            setup_timeout: config.socket_connection_setup_timeout(),
            setup_timeout_max: config.socket_connection_setup_timeout_max(),
        };
        let connector = transport(self.connector, options);
        let connector = secure(connector, &config, self.sources)?;
        Ok(Plan {
            first_start: self.committer.first_start(&config),
            config,
            policy: self.policy,
            connector,
            membership: self.membership,
            has_listener: self.listener.is_some(),
        })
    }
}

impl std::fmt::Debug for ConsumerBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsumerBuilder")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConfigError;

    fn errors(builder: ConsumerBuilder) -> Vec<ConfigError> {
        match builder.check() {
            Err(Error::Config(errors)) => errors.into_iter().collect(),
            Err(other) => panic!("{other}"),
            Ok(_) => Vec::new(),
        }
    }

    #[test]
    fn a_rejected_value_is_not_also_reported_as_missing() {
        let missing = errors(ConsumerBuilder::default());
        assert!(
            matches!(
                missing.as_slice(),
                [ConfigError::Missing {
                    key: "bootstrap.servers",
                    ..
                }]
            ),
            "{missing:?}"
        );
        let rejected = errors(ConsumerBuilder::default().bootstrap_servers("a:port"));
        assert!(
            matches!(
                rejected.as_slice(),
                [ConfigError::InvalidValue {
                    key: "bootstrap.servers",
                    ..
                }]
            ),
            "{rejected:?}"
        );
    }
}
