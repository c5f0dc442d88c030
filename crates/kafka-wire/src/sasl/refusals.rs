//! Decides whether a refused authentication is final. It has no clock and does no I/O.
//!
//! Credentials that have never worked are probably wrong. Once they have worked, a refusal is
//! ambiguous: the broker's identity provider may be down, or a cached token may have expired early.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use kafka_types::{Address, Recurrence};

/// Amazon MSK enforces its connection rate limit with SASL_AUTHENTICATION_FAILED and this message.
const RATE_LIMIT: &str = "too many connects";

/// The recent authentications of all connections of a consumer.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// `default.api.timeout.ms`.
    limit: Duration,
    has_worked: bool,
    /// The brokers that have refused an authentication since any of them last recovered.
    brokers: HashMap<Address, Recurrence>,
}

impl Refusals {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }

    /// When one broker stops refusing, the others may have stopped too. Nothing shows that if the
    /// client has no use for them meanwhile.
    pub(super) fn accepted(&mut self, broker: &Address) {
        self.has_worked = true;
        if self.brokers.contains_key(broker) {
            self.brokers.clear();
        }
    }

    /// Records a refusal with the broker's `message`, and returns whether it is final.
    pub(super) fn refused(&mut self, broker: &Address, message: &str, now: Instant) -> bool {
        if message.to_ascii_lowercase().contains(RATE_LIMIT) {
            return false;
        }
        let recurrence = self.brokers.entry(broker.clone()).or_default();
        recurrence.has_lasted(now, self.limit) || !self.has_worked
    }
}
