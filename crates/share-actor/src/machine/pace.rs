//! What a leader's latest ShareFetch response suggests about its next one.
//!
//! Under `read_committed`, the broker counts aborted offsets against a request's record limit,
//! archives them, and responds at once without records. Such an *early* response is therefore
//! progress, and only a request that may wait can recognize it.

use std::time::{Duration, Instant};

use super::context::Context;

/// The limit for a long poll that delays another leader's records, or acknowledgements on its own
/// connection. While one leader has records, the others are fetched at this interval.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(100);

/// The wait of a request that only has to show whether its response is early. It is also the mean
/// time between early responses, because a broker that never waits must not cause a busy loop.
pub(super) const BRIEF_WAIT: Duration = Duration::from_millis(10);

/// This many early responses may follow each other at once. They pass Kafka's default lock window,
/// `share.partition.max.record.locks`, even with one offset each.
const EARLY_BURST: u32 = 2000;

/// What a ShareFetch response has brought.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    /// Records, and the request's limits may have kept others out.
    Part,
    /// All available records.
    All,
    /// No records, well before the request's wait had ended.
    NothingEarly,
    Nothing,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Supply {
    /// The leader has not responded yet.
    #[default]
    Unknown,
    Backlog,
    Records,
    /// The leader may be passing aborted offsets.
    Aborted,
    Idle,
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    supply: Supply,
    /// When the latest response arrived; `None` before the first.
    pub(super) fetched_at: Option<Instant>,
    /// The count of all ShareFetch requests at this session's latest one. The lowest has waited
    /// longest.
    pub(super) last_request: u64,
    /// When the early responses so far would have ended, had each taken [`BRIEF_WAIT`].
    early_until: Option<Instant>,
}

impl Pace {
    /// Notes a ShareFetch response.
    pub(super) fn fetched(&mut self, found: Found, now: Instant) {
        self.supply = match found {
            // An idle leader may have been asked for one record, and may have waited for it.
            Found::Part if self.is_promising() => Supply::Backlog,
            Found::Part | Found::All => Supply::Records,
            Found::NothingEarly => Supply::Aborted,
            Found::Nothing => Supply::Idle,
        };
        if found == Found::NothingEarly {
            let start = self.early_until.map_or(now, |until| until.max(now));
            self.early_until = Some(start + BRIEF_WAIT);
        }
        self.fetched_at = Some(now);
    }

    /// Whether the bound on the rate of early responses allows another request.
    pub(super) fn is_due(&self, cx: &mut Context) -> bool {
        let burst = BRIEF_WAIT * EARLY_BURST;
        self.early_until
            .and_then(|until| until.checked_sub(burst))
            .is_none_or(|at| cx.is_due(at))
    }

    pub(super) const fn has_records(&self) -> bool {
        matches!(self.supply, Supply::Backlog | Supply::Records)
    }

    /// Whether the leader has responded, and had no records.
    pub(super) const fn is_empty(&self) -> bool {
        matches!(self.supply, Supply::Aborted | Supply::Idle)
    }

    pub(super) const fn has_backlog(&self) -> bool {
        matches!(self.supply, Supply::Backlog)
    }

    /// Whether a ShareFetch is likely to make progress. Otherwise the leader is *idle*.
    pub(super) const fn is_promising(&self) -> bool {
        !matches!(self.supply, Supply::Idle)
    }

    /// When the leader is next asked, while other leaders have records.
    pub(super) fn next_turn(&self, now: Instant) -> Instant {
        match (self.supply, self.fetched_at) {
            (Supply::Idle, Some(at)) => at + SHORT_WAIT,
            _ => now,
        }
    }

    /// How long a request may wait if that keeps records from other leaders.
    pub(super) const fn least_wait(&self) -> Duration {
        match self.supply {
            Supply::Aborted => BRIEF_WAIT,
            _ => Duration::ZERO,
        }
    }
}
