//! Starts a producer's actor: on its own thread, in an arbiter, or in the current `LocalSet`.

use std::panic::catch_unwind;
use std::sync::{Arc, mpsc};

use actor_kit::Vital;
use kafka_wire::connect::{Patience, TcpConnect};
use kafka_wire::control::LinkOptions;
use producer_actor::intake::Sender;
use producer_actor::{ProducerActor, ProducerConfig};
use tokio::sync::oneshot;
use tokio::task::LocalSet;
use tracing::warn;

use super::{Producer, Settings, settings};
use crate::config::ConfigWarning;
use crate::counters::network::Metered;
use crate::counters::telemetry::Receivers;
use crate::facade::Plan;
use crate::producer_keys::warn_of_guessed_partitioner;
use crate::{ArbiterHandle, ConsumerBuilder, ConsumerConfig, Error, Result};

/// Configures and starts a [`Producer`]. It can be made from a [`ConsumerBuilder`], whose TLS and
/// SASL settings it then has.
///
/// ```
/// # use consumer_app::{ConsumerConfig, Producer};
/// # async fn example(config: &ConsumerConfig) -> consumer_app::Result<Producer> {
/// Producer::builder().config(config).set("compression.type", "lz4").build().await
/// # }
/// ```
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ProducerBuilder(ConsumerBuilder);

impl ProducerBuilder {
    /// `bootstrap.servers`: a comma-separated list of `host:port`.
    #[must_use]
    pub fn bootstrap_servers(self, servers: &str) -> Self {
        Self(self.0.bootstrap_servers(servers))
    }

    /// Sets a key by its Java or librdkafka name.
    #[must_use]
    pub fn set(self, key: &str, value: &str) -> Self {
        Self(self.0.set(key, value))
    }

    /// Applies the keys that `config` has set. A consumer's keys among them have no effect.
    #[must_use]
    pub fn config(self, config: &ConsumerConfig) -> Self {
        Self(self.0.config(config))
    }

    /// See [`ConsumerBuilder::build_producer`].
    ///
    /// # Errors
    /// The configuration is invalid, or the thread cannot be started.
    pub async fn build(self) -> Result<Producer> {
        self.0.build_producer().await
    }

    /// Like [`build`](Self::build), for a function that is not `async`. It waits only for the new
    /// thread to start, never for the network. You can call it inside any runtime, or on a thread
    /// without one.
    ///
    /// ```
    /// # use consumer_app::Producer;
    /// fn create(brokers: &str) -> consumer_app::Result<Producer> {
    ///     Producer::builder().bootstrap_servers(brokers).build_blocking()
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`build`](Self::build).
    pub fn build_blocking(self) -> Result<Producer> {
        if self.0.starts_locally() {
            return self.0.spawn_producer_local();
        }
        // Tokio's channels panic if they block inside a runtime.
        let (launch, (sender, started)) = (self.0.launch()?, mpsc::channel());
        launch.start_thread(move |producer| drop(sender.send(producer)))?;
        started.recv().map_err(|_| Error::ProducerClosed)?
    }
}

impl From<ConsumerBuilder> for ProducerBuilder {
    fn from(builder: ConsumerBuilder) -> Self {
        Self(builder)
    }
}

/// A valid configuration.
struct Launch {
    settings: Settings,
    config: ProducerConfig,
    links: LinkOptions,
    client_id: Arc<str>,
}

impl Launch {
    fn new(plan: &Plan) -> Result<Self> {
        let (settings, config) = settings::read(&plan.config)?;
        warn_of_guessed_partitioner(&plan.config);
        // A record waits for rejected credentials until its own deadline.
        plan.set_patience(Patience::Unlimited);
        Ok(Self {
            settings,
            config,
            links: plan.link_options(),
            client_id: plan.config.client_id().into(),
        })
    }

    fn start(mut self, vital: Vital) -> Producer {
        let network = Arc::default();
        self.links.connector = Arc::new(Metered {
            below: self.links.connector,
            stats: Arc::clone(&network),
            // A producer pushes no telemetry, so nothing reads these.
            receivers: Receivers::default(),
        });
        let actor = ProducerActor::new(self.config, self.links, fastrand::u64(..));
        Producer {
            sender: Sender::start(actor.watched(vital)),
            settings: self.settings,
            network,
            client_id: self.client_id,
            actor_thread: std::thread::current().id(),
        }
    }

    async fn run(self, on_start: impl FnOnce(Result<Producer>)) {
        let producer = self.start(Vital::default());
        let stopped = producer.sender.stopped();
        // If the caller has dropped its future, `on_start` drops the producer, which closes it.
        on_start(Ok(producer));
        stopped.await;
    }

    /// The new thread calls `on_start` before the actor runs.
    fn start_thread(self, on_start: impl FnOnce(Result<Producer>) + Send + 'static) -> Result<()> {
        let failed = |error: std::io::Error| Error::Start(error.to_string());
        let run = move || match tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
        {
            Ok(runtime) => {
                LocalSet::new().block_on(&runtime, self.run(on_start));
                // A DNS lookup may still be blocking.
                runtime.shutdown_background();
            }
            Err(error) => on_start(Err(failed(error))),
        };
        std::thread::Builder::new()
            .name("kafka-producer".to_owned())
            .spawn(run)
            .map_err(failed)?;
        Ok(())
    }
}

/// # Start a producer
impl ConsumerBuilder {
    /// Starts a [`Producer`] on a thread of its own. It needs no group, and connects at its first
    /// record.
    ///
    /// ```
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> consumer_app::Result<()> {
    /// let producer = builder.set("linger.ms", "5").build_producer().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The configuration is invalid, or the thread cannot be started.
    pub async fn build_producer(self) -> Result<Producer> {
        if self.starts_locally() {
            return self.spawn_producer_local();
        }
        let (launch, (sender, started)) = (self.launch()?, oneshot::channel());
        launch.start_thread(move |producer| drop(sender.send(producer)))?;
        started.await.map_err(|_| Error::ProducerClosed)?
    }

    /// Like [`build_producer`](Self::build_producer), in an actix arbiter.
    ///
    /// # Errors
    /// The configuration is invalid, or the arbiter has stopped.
    pub async fn spawn_producer_in(self, arbiter: &ArbiterHandle) -> Result<Producer> {
        if self.starts_locally() {
            return self.spawn_producer_local();
        }
        let (sender, started) = oneshot::channel();
        let on_start = |producer| drop(sender.send(producer));
        arbiter.spawn(self.launch()?.run(on_start));
        started
            .await
            .map_err(|_| Error::Start("the arbiter has stopped".to_owned()))?
    }

    /// Like [`build_producer`](Self::build_producer), in the current `LocalSet`. Tests on a paused
    /// clock use it.
    ///
    /// # Errors
    /// The configuration is invalid, or there is no `LocalSet`.
    pub fn spawn_producer_local(self) -> Result<Producer> {
        let launch = self.launch()?;
        // Tokio reveals a missing `LocalSet` only by panicking.
        catch_unwind(|| drop(actix_rt::spawn(async {}))).map_err(|_| {
            Error::Start(
                "spawn_producer_local requires a tokio LocalSet; enter one, or call build_producer"
                    .to_owned(),
            )
        })?;
        Ok(launch.start(Vital::default()))
    }

    fn launch(self) -> Result<Launch> {
        let named = match self.settings().client_id() {
            "" => self.client_id("producer"),
            _ => self,
        };
        Launch::new(
            &named
                .without_group()
                .for_producer()
                .plan(log, |custom, options| {
                    custom.unwrap_or_else(|| Arc::new(TcpConnect::new(options)))
                })?,
        )
    }
}

fn log(warning: ConfigWarning) {
    match warning {
        ConfigWarning::Skipped { keys, .. } => {
            // The key has several names, such as `request.required.acks`.
            let remedy = if keys.iter().any(|key| key.ends_with("acks")) {
                "; it uses acks=all, unless acks=1 is set together with allow.leader.acks=true"
            } else {
                ""
            };
            let keys = keys.join(", ");
            warn!("skipped keys that do not apply to this producer: {keys}{remedy}");
        }
        warning => warn!("{warning}"),
    }
}

#[cfg(feature = "test-util")]
impl Producer {
    pub(crate) fn for_harness(
        plan: &Plan,
        vital: Vital,
    ) -> Result<(actix::Addr<ProducerActor>, Self)> {
        let producer = Launch::new(plan)?.start(vital);
        Ok((producer.sender.address().clone(), producer))
    }
}
