//! Records how far a connection gets through the consumer's own connector stack.
//!
//! All brokers share that stack, with its token cache, so the progress of each connection is
//! task-local.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::ApiKey;
use kafka_wire::ApiVersionsMap;
use kafka_wire::connect::{Connect, ConnectFuture, Resolve, ResolveFuture, SetupHistory};
use kafka_wire::sasl::{Credentials, Provider};

use super::Step;

/// The completed steps and their details.
pub(super) type Progress = BTreeMap<Step, String>;

tokio::task_local! {
    static PROGRESS: RefCell<Progress>;
}

pub(super) async fn record<T>(future: impl Future<Output = T>) -> (T, Progress) {
    let recording = async { (future.await, PROGRESS.with(RefCell::take)) };
    PROGRESS.scope(RefCell::default(), recording).await
}

pub(super) fn completed(step: Step, detail: impl Into<String>) {
    PROGRESS.with(|progress| progress.borrow_mut().insert(step, detail.into()));
}

/// A custom resolver, or the system's.
pub(super) struct TracedResolver(pub(super) Option<Box<dyn Resolve>>);

impl Resolve for TracedResolver {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> ResolveFuture<'a> {
        Box::pin(async move {
            let addresses = match &self.0 {
                Some(resolver) => resolver.resolve(host, port).await?,
                None => tokio::net::lookup_host((host, port)).await?.collect(),
            };
            let ips: Vec<_> = addresses
                .iter()
                .map(|address| address.ip().to_string())
                .collect();
            if !ips.is_empty() {
                completed(Step::Dns, ips.join(", "));
            }
            Ok(addresses)
        })
    }
}

/// The lowest connector of the stack, below TLS. It records the TCP step.
pub(super) struct TracedTransport(pub(super) Arc<dyn Connect>);

impl Connect for TracedTransport {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let stream = self.0.connect(host, port).await?;
            completed(Step::Tcp, "connected");
            Ok(stream)
        })
    }

    fn credentials(&self) -> Option<&Credentials> {
        self.0.credentials()
    }

    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        self.0.sasl_provider()
    }
}

/// Wraps the whole connector stack, and records the TLS and ApiVersions steps.
pub(super) struct TracedStack<'a>(pub(super) &'a dyn Connect);

impl Connect for TracedStack<'_> {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let stream = self.0.connect(host, port).await?;
            completed(Step::Tls, "handshake completed");
            Ok(stream)
        })
    }

    fn setup_history(&self) -> Option<&SetupHistory> {
        self.0.setup_history()
    }

    fn credentials(&self) -> Option<&Credentials> {
        self.0.credentials()
    }

    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        self.0.sasl_provider()
    }

    fn negotiated(&self, versions: &ApiVersionsMap) {
        // Otherwise the step stays incomplete, and the probe reports the missing API.
        if let Ok(version) = versions.choose(ApiKey::Fetch, kafka_wire::fetch::VERSIONS) {
            completed(Step::Versions, format!("Fetch v{version}"));
        }
    }
}
