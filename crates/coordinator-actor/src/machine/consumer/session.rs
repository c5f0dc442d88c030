//! The session timeout that a member assumes under KIP-848, where the coordinator reports only its
//! heartbeat interval.

use std::time::Duration;

/// The default of the brokers' `group.consumer.session.timeout.ms`. It equals
/// `HEARTBEATS_PER_SESSION` default heartbeat intervals.
const DEFAULT_SESSION: Duration = Duration::from_secs(45);
const HEARTBEATS_PER_SESSION: u32 = 9;
/// The assumed session timeout exceeds the heartbeat interval by at least this margin, which allows
/// for two heartbeat round trips.
const HEARTBEAT_MARGIN: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(super) enum SessionTimeout {
    /// The estimate errs on the short side: an underestimate stops a disconnected member's
    /// processing early, whereas an overestimate lets two members process the same partition.
    Estimated,
    /// The user has stated the broker's value as `session.timeout.ms`.
    Stated(Duration),
}

impl SessionTimeout {
    pub(super) fn timeout(self, interval: Duration) -> Duration {
        let timeout = match self {
            Self::Estimated => DEFAULT_SESSION.min(interval.saturating_mul(HEARTBEATS_PER_SESSION)),
            Self::Stated(timeout) => timeout,
        };
        timeout.max(interval + HEARTBEAT_MARGIN)
    }

    /// How long a heartbeat waits for its response. It is half of what is left of the session, so
    /// that a lost heartbeat is retried before deliveries stop.
    pub(super) fn first_attempt(self, interval: Duration) -> Duration {
        (self.timeout(interval) - interval) / 2
    }
}
