//! The rule for which error codes the client retries, and for how long. It applies to every
//! request.
//!
//! Kafka's flag for retriable errors is not enough, because hosted services use other codes for
//! trouble that passes. A request first handles the codes that have a special meaning for it, such
//! as REBALANCE_IN_PROGRESS.

use std::time::{Duration, Instant};

use crate::ErrorCode;

/// What an error code shows about a later attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// The trouble is the cluster's. The request is retried, and the error never stops a processor.
    Transient,
    /// The cause may pass, or it may need an operator. The request is retried, and the error
    /// becomes final if it lasts for `default.api.timeout.ms`.
    Ambiguous,
    /// Only a change of the request, the configuration or the cluster helps.
    Final,
}

#[doc(hidden)]
impl ErrorCode {
    /// Classifies the code.
    pub const fn recovery(self) -> Recovery {
        match self {
            _ if self.is_retriable() => Recovery::Transient,
            // Event Hubs returns the first for an internal failure, and Redpanda the second for a
            // full disk.
            Self::UNKNOWN_SERVER_ERROR | Self::BROKER_NOT_AVAILABLE => Recovery::Transient,
            // Event Hubs throttles with this code, whereas a gateway can mean it permanently.
            Self::POLICY_VIOLATION => Recovery::Ambiguous,
            // The other member may have crashed, in which case its session expires.
            Self::UNRELEASED_INSTANCE_ID => Recovery::Ambiguous,
            _ if self.name().is_none() => Recovery::Ambiguous,
            _ => Recovery::Final,
        }
    }

    /// Whether the client sends the request again after a backoff.
    pub const fn is_retried(self) -> bool {
        !matches!(self.recovery(), Recovery::Final)
    }

    /// Whether the error becomes final if it lasts.
    pub const fn is_ambiguous(self) -> bool {
        matches!(self.recovery(), Recovery::Ambiguous)
    }

    /// Whether the code is retried although the protocol defines no meaning for it, so the request
    /// may have had any effect.
    pub const fn is_unexplained(self) -> bool {
        self.is_retried() && !self.is_retriable()
    }
}

/// Measures for how long an [ambiguous](Recovery::Ambiguous) error has recurred.
#[derive(Debug, Clone, Copy, Default)]
pub struct Recurrence {
    /// The times of the first and of the latest occurrence.
    span: Option<(Instant, Instant)>,
}

impl Recurrence {
    /// Records an occurrence, and returns whether the error has lasted for `limit`. After a gap of
    /// that length it counts as a new error, because nothing shows that it has lasted meanwhile.
    pub fn has_lasted(&mut self, now: Instant, limit: Duration) -> bool {
        self.has_lasted_with_backoff(now, limit, Duration::ZERO)
    }

    /// Like [`has_lasted`](Self::has_lasted), for a caller that may have waited for `backoff` since
    /// the previous occurrence. That time does not count as a gap.
    #[doc(hidden)]
    pub fn has_lasted_with_backoff(
        &mut self,
        now: Instant,
        limit: Duration,
        backoff: Duration,
    ) -> bool {
        /// Backoffs can be longer than a short limit.
        const SHORTEST_GAP: Duration = Duration::from_secs(30);
        let gap = limit.max(SHORTEST_GAP).saturating_add(backoff);
        let earlier = self.span.filter(|(_, latest)| now - *latest < gap);
        let first = earlier.map_or(now, |(first, _)| first);
        self.span = Some((first, now));
        now - first >= limit
    }
}
