//! Decides whether rejected credentials are final, and spaces the logins at an address that fails.
//!
//! A *login* is the TLS handshake and the SASL exchange of a new connection, or a
//! re-authentication. A *rejection* is a failed login that would fail again unless a password, a
//! certificate, a token or a setting changes. TLS, SASL and the token source only recognize one.
//! The actors only follow [`WireError::is_retriable`], which this module sets:
//!
//! - Until the client has logged in once, a rejection is final when every bootstrap address has had
//!   an attempt. Credentials that no server accepts are probably wrong.
//! - After that, a rejection is retried for as long as the client's [`Patience`] lasts. Credentials
//!   never rotate at the same instant in a client and in its brokers.
//!
//! After a failed login, one attempt per backoff goes to that address. All other callers get the
//! error of the latest attempt, as in Java's `ClusterConnectionStates`.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_types::{Address, Recurrence};
use tokio::time::Instant;

use crate::WireError;

/// For how long a client retries credentials that are rejected after they have worked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Patience {
    /// Every login is attempted, and every rejection is final. A diagnosis needs that.
    #[default]
    None,
    /// Until one address has rejected them for this long. A consumer has no other deadline.
    For(Duration),
    /// Without a limit, because each record or call of the client has its own deadline.
    Unlimited,
}

/// The settings that decide what follows a failed login.
#[derive(Debug, Default)]
pub struct LoginPolicy {
    /// `bootstrap.servers`.
    pub bootstrap: HashSet<Address>,
    /// `reconnect.backoff.ms`.
    pub backoff: Duration,
    /// `reconnect.backoff.max.ms`.
    pub max_backoff: Duration,
    /// When a rejection of credentials that have worked becomes final.
    pub patience: Patience,
}

impl LoginPolicy {
    /// Like the actors' backoffs, this one doubles with each failure in a row.
    fn backoff_after(&self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        let longest = self.max_backoff.max(self.backoff);
        self.backoff.saturating_mul(factor).min(longest)
    }

    /// The end of a backoff that begins now, with a jitter of ±20 %.
    fn backoff_end(&self, failures: u32) -> Instant {
        let delay = self.backoff_after(failures);
        let jittered = (delay / 100).saturating_mul(fastrand::u32(80..=120));
        crate::control::deadline(jittered)
    }
}

/// The recent logins of all connections of a client.
#[derive(Debug, Default)]
pub(crate) struct Logins(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    policy: LoginPolicy,
    has_succeeded: bool,
    /// The bootstrap addresses at which no attempt has ended yet.
    untried: HashSet<Address>,
    failing: HashMap<Address, FailingAddress>,
}

/// An address at which a login has failed, and none has succeeded since.
#[derive(Debug, Default)]
struct FailingAddress {
    failures: u32,
    rejections: Recurrence,
    /// Whether the latest rejection came after the client's patience had ended.
    has_lasted: bool,
    /// The error of the latest attempt if that was a failed login, and the end of its backoff.
    backoff: Option<(WireError, Instant)>,
}

impl Logins {
    pub(crate) fn new(policy: LoginPolicy) -> Self {
        Self(Mutex::new(State {
            untried: policy.bootstrap.clone(),
            policy,
            ..State::default()
        }))
    }

    pub(crate) fn bootstrap_servers(&self) -> HashSet<Address> {
        self.state().policy.bootstrap.clone()
    }

    pub(crate) fn set_patience(&self, patience: Patience) {
        self.state().policy.patience = patience;
    }

    /// Permits a new connection to `address`, or returns the latest error during its backoff.
    pub(crate) fn admit(&self, address: &Address) -> Result<(), WireError> {
        let state = &mut *self.state();
        let Some(failing) = state.failing.get_mut(address) else {
            return Ok(());
        };
        let Some((error, end)) = &mut failing.backoff else {
            return Ok(());
        };
        if Instant::now() < *end {
            let error = error.clone();
            return Err(state.judge(address, error));
        }
        // The next backoff begins with this attempt, or every caller that arrives before its
        // result would log in too.
        *end = state.policy.backoff_end(failing.failures);
        Ok(())
    }

    /// Records the result of an attempt to connect or to re-authenticate. Returns that result, in
    /// which a rejection is retriable unless it is final.
    pub(crate) fn record<T>(
        &self,
        address: &Address,
        result: Result<T, WireError>,
    ) -> Result<T, WireError> {
        let mut state = self.state();
        if state.policy.patience == Patience::None {
            return result;
        }
        state.untried.remove(address);
        match result {
            Ok(value) => {
                state.succeeded(address);
                Ok(value)
            }
            Err(error) => {
                state.failed(address, &error);
                Err(state.judge(address, error))
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn succeeded(&mut self, address: &Address) {
        self.has_succeeded = true;
        // When one broker accepts the client again, the others may do so too. Nothing would show
        // that if the client has no use for them meanwhile.
        if self.failing.contains_key(address) {
            self.failing.clear();
        }
    }

    fn failed(&mut self, address: &Address, error: &WireError) {
        if !error.is_failed_login() {
            // The broker is down, for example, so the error of its last login is outdated.
            if let Some(failing) = self.failing.get_mut(address) {
                failing.backoff = None;
            }
            return;
        }
        let addresses = u32::try_from(self.failing.len()).unwrap_or(u32::MAX);
        let failing = self.failing.entry(address.clone()).or_default();
        failing.failures = failing.failures.saturating_add(1);
        failing.backoff = Some((error.clone(), self.policy.backoff_end(failing.failures)));
        if error.is_final_rejection()
            && let Patience::For(limit) = self.policy.patience
        {
            // Since the previous rejection, the caller may have waited for this address's backoff
            // and for its own, and may have tried each failing address in turn. If that counted as
            // a gap, a client with long backoffs or many brokers would retry indefinitely.
            let backoff = self.policy.backoff_after(failing.failures);
            let waited = backoff.saturating_mul(addresses.saturating_add(2));
            let now = Instant::now().into_std();
            let rejections = &mut failing.rejections;
            failing.has_lasted = rejections.has_lasted_with_backoff(now, limit, waited);
        }
    }

    /// Makes a rejection retriable unless it is final. Other errors pass unchanged.
    fn judge(&self, address: &Address, error: WireError) -> WireError {
        let is_wrong_from_the_start = !self.has_succeeded && self.untried.is_empty();
        let has_lasted = self.failing.get(address).is_some_and(|it| it.has_lasted);
        if is_wrong_from_the_start || has_lasted {
            error
        } else {
            error.into_provisional()
        }
    }
}
