//! A step-by-step diagnosis of a consumer's connections and ACLs, as `consumer-app check` prints
//! it.
//!
//! A check changes nothing on the cluster: it creates no topic, joins no group, reads or writes no
//! record and commits no offset.
//!
//! ```no_run
//! use consumer_app::{Consumer, check::Check};
//!
//! # async fn example() -> consumer_app::Result<()> {
//! let builder = Consumer::builder().bootstrap_servers("localhost:9092").group_id("billing");
//! let report = Check::new(builder).topics(["orders"]).run().await?;
//! if let Some(failure) = report.first_failure() {
//!     eprintln!("{failure}");
//! }
//! # Ok(())
//! # }
//! ```

mod cluster;
mod group;
mod probe;
mod registry;
mod report;
mod topic;
mod trace;
mod transactions;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use consumer_config::internal::{ConfigExt, ProducerSettings};
use futures_util::future::join;
use kafka_wire::connect::{Patience, Resolve, TcpConnect};
use tokio::sync::oneshot;
use tokio::task::LocalSet;

pub use self::report::{Finding, Report, Status, Step, Subject};
use self::{
    probe::Prober,
    topic::Access,
    trace::{TracedResolver, TracedTransport},
};
use crate::config::ConfigWarning;
use crate::{ConsumerBuilder, Error, Result};

/// Checks every bootstrap server and advertised broker, the given topics, the group if `group.id`
/// is set, and the registry if `schema.registry.url` is set.
pub struct Check {
    builder: ConsumerBuilder,
    topics: BTreeSet<(String, Access)>,
    has_transactions: bool,
    timeout: Duration,
    resolver: Option<Box<dyn Resolve>>,
}

impl Check {
    /// A check that connects as the consumer of `builder` would.
    pub fn new(builder: ConsumerBuilder) -> Self {
        Self {
            builder,
            topics: BTreeSet::new(),
            has_transactions: false,
            timeout: Duration::from_secs(4),
            resolver: None,
        }
    }

    /// Adds topics that must exist, have leaders and be readable.
    #[must_use]
    pub fn topics(self, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.with_topics(topics, Access::Read)
    }

    /// Adds topics that must exist, have leaders and be writable: those of a processor's outputs
    /// and dead letters. The check reads their ACLs from the metadata, and writes nothing. Without
    /// [`exactly_once`](Self::exactly_once), it also validates the keys of a
    /// [`Producer`](crate::Producer).
    #[must_use]
    pub fn output_topics(self, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.with_topics(topics, Access::Write)
    }

    fn with_topics(
        mut self,
        topics: impl IntoIterator<Item = impl Into<String>>,
        access: Access,
    ) -> Self {
        self.topics
            .extend(topics.into_iter().map(|name| (name.into(), access)));
        self
    }

    /// Also checks the keys, the broker version and the transactional id's ACL that
    /// [`exactly_once`](crate::processor::Processor::exactly_once) needs. Name its topics in
    /// [`output_topics`](Self::output_topics).
    #[must_use]
    pub const fn exactly_once(mut self) -> Self {
        self.has_transactions = true;
        self
    }

    /// The timeout for connecting to a broker, and for each later request; 4 s by default. Brokers
    /// are checked concurrently.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Replaces the system resolver. A custom [`connector`](ConsumerBuilder::connector) resolves
    /// names itself, so its report has no DNS step.
    #[must_use]
    pub fn resolver(mut self, resolver: impl Resolve + 'static) -> Self {
        self.resolver = Some(Box::new(resolver));
        self
    }

    /// Runs the check on a dedicated thread. Works on any async runtime.
    ///
    /// # Errors
    /// [`Error::Start`] if the thread cannot start. A failed step is part of the report, even for
    /// an invalid configuration.
    pub async fn run(self) -> Result<Report> {
        let (sender, receiver) = oneshot::channel();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let _ = sender.send(runtime.map(|runtime| {
                let report = runtime.block_on(self.run_local());
                // A DNS lookup or a KDC request that timed out may still be blocking.
                runtime.shutdown_background();
                report
            }));
        };
        let not_started = |error: std::io::Error| Error::Start(error.to_string());
        let thread = std::thread::Builder::new().name("kafka-check".to_owned());
        thread.spawn(run).map_err(not_started)?;
        receiver
            .await
            .map_err(|_| Error::Failed)?
            .map_err(not_started)
    }

    /// Like [`run`](Self::run), but in the current tokio task, for paused-clock tests.
    pub async fn run_local(self) -> Report {
        let mut resolves = false;
        let mut warnings = Vec::new();
        let on_warning = |warning: ConfigWarning| {
            warnings.push(Subject::Client.finding(Step::Config, Status::Warning, warning));
        };
        let has_outputs = self
            .topics
            .iter()
            .any(|(_, access)| *access == Access::Write);
        // An exactly-once processor skips most of a producer's keys, and the check of its
        // transactions validates the others.
        let has_producer = has_outputs && !self.has_transactions;
        let builder = match has_producer {
            true => self.builder.for_producer(),
            false => self.builder,
        };
        let plan = builder.plan(on_warning, |custom, options| {
            resolves = custom.is_none();
            let resolver = Box::new(TracedResolver(self.resolver));
            let transport =
                custom.unwrap_or_else(|| Arc::new(TcpConnect::with_resolver(options, resolver)));
            Arc::new(TracedTransport(transport))
        });
        let plan = match plan {
            Ok(plan) => {
                let share_keys = plan.config.errors_outside_share_group();
                warnings
                    .extend(share_keys.map(|error| {
                        Subject::Client.finding(Step::Config, Status::Warning, error)
                    }));
                plan
            }
            Err(error) => {
                let mut report = match error {
                    Error::Config(errors) => Report::invalid_config(errors),
                    error => Report::invalid_config(error),
                };
                // A warning may be the cause, such as a backslash dropped from a key store's
                // password.
                report.findings.extend(warnings);
                return report;
            }
        };
        let protocol = format!("security.protocol={}", plan.config.security_protocol());
        let mut findings = match has_producer.then(|| ProducerSettings::read(&plan.config)) {
            Some(Err(errors)) => {
                Report::invalid_config(format!("for a producer, {errors}")).findings
            }
            _ => vec![Subject::Client.passed(Step::Config, protocol)],
        };
        findings.extend(warnings);
        // The report shows each address's own response, whatever the others have returned.
        plan.set_patience(Patience::None);
        let prober = Prober {
            config: plan.config,
            connector: plan.connector,
            timeout: self.timeout,
            resolves,
            has_transactions: self.has_transactions,
        };
        let checks = join(
            cluster::check(&prober, &self.topics),
            registry::check(&prober.config, self.timeout),
        );
        let (cluster, registry) = LocalSet::new().run_until(checks).await;
        let (settings, registry): (Vec<_>, Vec<_>) = registry
            .into_iter()
            .partition(|finding| finding.step == Step::Config);
        findings.extend([settings, cluster, registry].into_iter().flatten());
        Report { findings }
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check")
            .field("builder", &self.builder)
            .field("topics", &self.topics)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
