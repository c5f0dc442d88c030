//! Adapts the timeout and the ApiVersions version of a connection attempt to earlier failures at
//! the same host and port.
//!
//! A failed setup doubles the timeout (KIP-601). Only a setup within the initial timeout restores
//! that, or each new connection to a slow broker would fail once.
//!
//! After a disconnect in response to ApiVersions, the next attempt sends v3, and after another one
//! v0.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::Message;
use tokio::time::Instant;

use super::{ClusterCheck, Connect, ConnectFuture, LoginPolicy, Logins, Patience};
use crate::Address;
use crate::sasl::{Credentials, Provider};

/// History older than this is discarded. A restarting broker also disconnects during ApiVersions,
/// and must not stay on v0, which does not carry the client's name (KIP-511).
const RETENTION: Duration = Duration::from_secs(600);

/// Adds a [`SetupHistory`] to another connector.
pub struct Adaptive {
    below: Arc<dyn Connect>,
    history: SetupHistory,
}

impl Adaptive {
    /// The timeouts are `socket.connection.setup.timeout.ms` and
    /// `socket.connection.setup.timeout.max.ms`.
    pub fn new(below: Arc<dyn Connect>, timeout: Duration, max_timeout: Duration) -> Self {
        let history = SetupHistory::new(timeout, max_timeout);
        Self { below, history }
    }

    /// Applies `metadata.cluster.check.enable=true`.
    #[doc(hidden)]
    pub fn check_cluster(&mut self) {
        self.history.cluster_check = Some(Arc::default());
    }

    /// Sets what follows a failed login. Without a policy, every rejection is final.
    #[doc(hidden)]
    pub fn set_login_policy(&mut self, policy: LoginPolicy) {
        self.history.logins = Arc::new(Logins::new(policy));
    }

    /// Limits the ApiVersions exchange to `request.timeout.ms`, as the Java client does.
    #[must_use]
    pub const fn with_request_timeout(mut self, timeout: Duration) -> Self {
        self.history.initial.request_timeout = timeout;
        self
    }
}

impl Connect for Adaptive {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.below.connect(host, port)
    }

    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.below.connect_framed(host, port)
    }

    fn credentials(&self) -> Option<&Credentials> {
        self.below.credentials()
    }

    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        self.below.sasl_provider()
    }

    fn setup_history(&self) -> Option<&SetupHistory> {
        Some(&self.history)
    }
}

/// The outcome of recent connection attempts, shared by all connections of a consumer.
///
/// The setup timeout doubles with each failure (KIP-601). A peer that disconnects in response to
/// ApiVersions gets an older version next time.
#[derive(Debug)]
pub struct SetupHistory {
    initial: AttemptParams,
    max_timeout: Duration,
    cluster_check: Option<Arc<ClusterCheck>>,
    pub(crate) logins: Arc<Logins>,
    /// The parameters of each peer's next attempt, and the time of its last failure.
    peers: Mutex<HashMap<Address, (AttemptParams, Instant)>>,
}

/// The parameters of one connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AttemptParams {
    pub(crate) timeout: Duration,
    /// The timeout of the ApiVersions exchange alone.
    pub(crate) request_timeout: Duration,
    /// The version of the first ApiVersions request.
    pub(crate) api_versions: i16,
}

impl AttemptParams {
    /// Falls back to v3, the oldest version with the client's name, and then to v0, which every
    /// broker supports.
    pub(crate) const fn lower_api_versions(&mut self) {
        self.api_versions = if self.api_versions > 3 { 3 } else { 0 };
    }
}

impl SetupHistory {
    pub(crate) fn new(timeout: Duration, max_timeout: Duration) -> Self {
        Self {
            initial: AttemptParams {
                timeout,
                request_timeout: Duration::MAX,
                api_versions: ApiVersionsRequest::VERSIONS.max,
            },
            max_timeout: max_timeout.max(timeout),
            cluster_check: None,
            logins: Arc::default(),
            peers: Mutex::default(),
        }
    }

    /// The expected cluster, if connections are checked.
    #[doc(hidden)]
    pub const fn cluster_check(&self) -> Option<&Arc<ClusterCheck>> {
        self.cluster_check.as_ref()
    }

    /// Replaces the patience of the [`LoginPolicy`], before the first connection.
    #[doc(hidden)]
    pub fn set_patience(&self, patience: Patience) {
        self.logins.set_patience(patience);
    }

    pub(crate) fn params(&self, address: &Address) -> AttemptParams {
        self.peers()
            .get(address)
            .map_or(self.initial, |(params, _)| *params)
    }

    /// Derives the next parameters from those of the failed attempt, so that concurrent failures
    /// count once.
    pub(crate) fn failed(&self, address: &Address, mut params: AttemptParams) {
        params.timeout = params.timeout.saturating_mul(2).min(self.max_timeout);
        self.peers()
            .insert(address.clone(), (params, Instant::now()));
    }

    /// Resets the timeout, unless the attempt needed the extra time: the other connections to this
    /// peer will need it too.
    pub(crate) fn succeeded(&self, address: &Address, elapsed: Duration) {
        if elapsed < self.initial.timeout
            && let Some((params, _)) = self.peers().get_mut(address)
        {
            params.timeout = self.initial.timeout;
        }
    }

    fn peers(&self) -> MutexGuard<'_, HashMap<Address, (AttemptParams, Instant)>> {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        peers.retain(|_, (_, failed)| failed.elapsed() < RETENTION);
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_fast_setup_resets_the_timeout_and_old_failures_expire() {
        let seconds = Duration::from_secs;
        let history = SetupHistory::new(seconds(10), seconds(30));
        let address = Address::new("b1", 9092);
        let next = || {
            let params = history.params(&address);
            (params.timeout.as_secs(), params.api_versions)
        };
        let mut params = history.params(&address);
        params.lower_api_versions();
        history.failed(&address, params);
        history.failed(&address, params);
        assert_eq!(next(), (20, 3));
        assert_eq!(history.params(&Address::new("b2", 9092)), history.initial);
        history.succeeded(&address, seconds(12));
        assert_eq!(next(), (20, 3));
        history.succeeded(&address, seconds(1));
        assert_eq!(next(), (10, 3));
        tokio::time::advance(RETENTION).await;
        assert_eq!(history.params(&address), history.initial);
    }
}
