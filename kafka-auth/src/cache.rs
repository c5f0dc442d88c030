//! One token for all connections, refreshed in the background.
//!
//! Fetching on demand would put the provider's latency into re-authentication, and a connection
//! timeout would cancel the request. A token is dropped shortly before it expires, so that an
//! outage of the provider appears as a retriable error and not as rejected credentials.

#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kafka_wire::sasl::{Token, TokenFuture, TokenSource};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use crate::refresh::usable_for;
use crate::{FetchError, Issued, Provider, RefreshPolicy};

const MIN_LIFETIME: Duration = Duration::from_millis(500);
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// A broker that rejects a token younger than this would reject its replacement too.
const REPLACEABLE_AFTER: Duration = Duration::from_secs(10);

/// A [`TokenSource`] that caches the tokens of a [`Provider`].
///
/// The first request starts a refresh task on the current Tokio runtime; dropping the cache stops
/// it. While refreshes fail, the cached token is used until it expires.
pub struct TokenCache {
    refresher: Refresher,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl TokenCache {
    /// Creates an empty cache without contacting the provider.
    pub fn new(provider: impl Provider, policy: RefreshPolicy) -> Self {
        Self {
            refresher: Refresher {
                provider: Arc::new(provider),
                policy,
                extensions: Vec::new(),
                state: watch::Sender::default(),
            },
            task: Mutex::default(),
        }
    }

    /// Sends a SASL extension with every token. Returns `None` if [`Token::with_extension`] rejects
    /// it.
    pub fn with_extension(mut self, name: &str, value: &str) -> Option<Self> {
        Token::new("probe")?.with_extension(name, value)?;
        self.refresher
            .extensions
            .push((name.to_owned(), value.to_owned()));
        Some(self)
    }

    /// Starts the task that refreshes the token, or restarts it after a panic in the provider or a
    /// shutdown of its runtime.
    fn ensure_running(&self) {
        let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            *task = Some(tokio::spawn(self.refresher.clone().run()));
        }
    }
}

impl TokenSource for TokenCache {
    fn token(&self) -> TokenFuture<'_> {
        Box::pin(async {
            self.ensure_running();
            let mut state = self.refresher.state.subscribe();
            loop {
                if let Some(result) = state.borrow_and_update().lookup(Instant::now()) {
                    return result;
                }
                state.changed().await.expect("the cache owns a sender");
            }
        })
    }

    fn is_denied(&self) -> bool {
        match self.refresher.state.borrow().failure {
            Some(FetchError::Denied(_) | FetchError::Invalid(_)) => true,
            Some(FetchError::Unavailable(_)) | None => false,
        }
    }

    fn rejected(&self, token: &Token) {
        self.refresher.state.send_modify(|state| {
            state.rejected |= state.cached.as_ref().is_some_and(|cached| {
                cached.token == *token && cached.received.elapsed() >= REPLACEABLE_AFTER
            });
        });
    }
}

impl Drop for TokenCache {
    fn drop(&mut self) {
        if let Some(task) = self.task.get_mut().unwrap_or_else(PoisonError::into_inner) {
            task.abort();
        }
    }
}

#[derive(Default)]
struct State {
    /// The latest token, even if it has expired.
    cached: Option<Cached>,
    /// Whether a broker's rejection calls for an immediate refresh.
    rejected: bool,
    /// Set while the latest completed attempt is a failure.
    failure: Option<FetchError>,
}

struct Cached {
    token: Token,
    received: Instant,
    lifetime: Duration,
}

impl State {
    /// `None` if the caller must wait for a refresh.
    fn lookup(&self, now: Instant) -> Option<Result<Token, String>> {
        let usable = self
            .cached
            .as_ref()
            .filter(|cached| now < cached.received + usable_for(cached.lifetime));
        match (usable, &self.failure) {
            (Some(_), None) if self.rejected => None,
            (Some(cached), _) => Some(Ok(cached.token.clone())),
            (None, Some(failure)) => Some(Err(failure.to_string())),
            (None, None) => None,
        }
    }
}

#[derive(Clone)]
struct Refresher {
    provider: Arc<dyn Provider>,
    policy: RefreshPolicy,
    extensions: Vec<(String, String)>,
    state: watch::Sender<State>,
}

impl Refresher {
    async fn run(self) {
        loop {
            let cached = self.fetch_with_retries().await;
            let refresh_after = self.policy.refresh_after(cached.lifetime, fastrand::f64());
            debug!(lifetime = ?cached.lifetime, ?refresh_after, "obtained an OAUTHBEARER token");
            self.state.send_replace(State {
                cached: Some(cached),
                ..State::default()
            });
            let mut state = self.state.subscribe();
            let _ = timeout(refresh_after, state.wait_for(|state| state.rejected)).await;
        }
    }

    async fn fetch_with_retries(&self) -> Cached {
        let mut failures = 0;
        loop {
            let error = match self.fetch().await {
                Ok(cached) => return cached,
                Err(error) => error,
            };
            if failures == 0 {
                warn!(%error, "token request failed; retrying with backoff");
            } else {
                debug!(%error, "token request failed again");
            }
            let backoff = match error {
                // Rapid retries with a wrong secret can lock the account.
                FetchError::Denied(_) => self.policy.backoff(u32::MAX, fastrand::f64()),
                _ => self.policy.backoff(failures, fastrand::f64()),
            };
            failures = failures.saturating_add(1);
            self.state.send_modify(|state| state.failure = Some(error));
            sleep(backoff).await;
        }
    }

    async fn fetch(&self) -> Result<Cached, FetchError> {
        let started = Instant::now();
        let limit = self.provider.timeout();
        let Issued {
            mut token,
            lifetime,
        } = timeout(limit, self.provider.fetch()).await.map_err(|_| {
            FetchError::Unavailable(format!("the token request timed out after {limit:?}"))
        })??;
        let received = Instant::now();
        // The token may have been issued at any time during the request.
        let lifetime = lifetime
            .saturating_sub(received - started)
            .min(MAX_LIFETIME);
        if lifetime < MIN_LIFETIME {
            return Err(FetchError::Invalid(
                "the token has expired; check its source and the system clock".to_owned(),
            ));
        }
        for (name, value) in &self.extensions {
            token = token
                .with_extension(name, value)
                .expect("validated when it was added");
        }
        Ok(Cached {
            token,
            received,
            lifetime,
        })
    }
}
