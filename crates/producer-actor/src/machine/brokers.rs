//! The Produce requests that each broker has in flight, and what its responses have shown about it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use kafka_wire::WireError;

use super::queue::Route;
use super::{Produced, RequestId};

/// No broker is assumed to have a lower limit on the size of a request.
const LEAST_LIMIT: usize = 100_000;
/// Below this latency, the CPU time of more requests outweighs the shorter wait.
const DISTANT: Duration = Duration::from_millis(5);

/// A broker that needs this long for a write gets its next request after a pause of that time divided by [`GATHERING_DIVISOR`].
const SLOW: Duration = Duration::from_millis(100);
const GATHERING_DIVISOR: u32 = 20;
const LONGEST_GATHERING: Duration = Duration::from_millis(25);

#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) id: RequestId,
    pub(super) routes: Vec<Route>,
    pub(super) sent: Instant,
    pub(super) bytes: usize,
    /// The shell may report it before that of an earlier request.
    pub(super) response: Option<Result<Produced, WireError>>,
}

/// How well a broker would serve another record. The greatest is the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    Failing,
    BusySince(Instant),
    Idle,
}

#[derive(Debug, Default)]
pub(super) struct Broker {
    pub(super) in_flight: VecDeque<InFlight>,
    pub(super) connecting_since: Option<Instant>,
    /// The time of the latest failure, if there has been no response since.
    pub(super) failed_at: Option<Instant>,
    /// That of the latest response.
    pub(super) latency: Duration,
    /// Until this time, it gets a request only for a full batch.
    pub(super) gathers_until: Option<Instant>,
    largest_accepted: usize,
    /// At how many larger requests it has closed the connection.
    closes: u32,
    /// The size that its limit is assumed to allow.
    pub(super) request_limit: Option<usize>,
}

impl Broker {
    /// A failure counts for `memory`, after which records without a key try the broker again.
    pub(super) fn standing(&self, now: Instant, memory: Duration) -> Standing {
        match self.failed_at.is_some_and(|at| now - at < memory) {
            true => Standing::Failing,
            false => self
                .busy_since()
                .map_or(Standing::Idle, Standing::BusySince),
        }
    }

    pub(super) fn busy_since(&self) -> Option<Instant> {
        self.in_flight
            .front()
            .map(|request| request.sent)
            .or(self.connecting_since)
    }

    /// Whether the network causes most of the latency. A broker serves one request of a connection at a time, so where its own work
    /// causes the latency, five small requests would take five times as long as one large one.
    pub(super) fn is_distant(&self, round_trip: Duration) -> bool {
        (DISTANT..2 * round_trip).contains(&self.latency)
    }

    /// Lets the senders that a slow response has released join the records that already wait. Otherwise the two groups would take turns,
    /// and each would wait for the other's write.
    pub(super) fn gather(&mut self, now: Instant, round_trip: Duration) {
        let own = self.latency.saturating_sub(2 * round_trip);
        self.gathers_until =
            (own >= SLOW).then(|| now + LONGEST_GATHERING.min(own / GATHERING_DIVISOR));
    }

    pub(super) fn responded(&mut self, now: Instant, request: &InFlight) {
        (self.failed_at, self.latency) = (None, now - request.sent);
        if request.bytes > self.largest_accepted {
            (self.largest_accepted, self.closes) = (request.bytes, 0);
        }
    }

    /// Returns whether the request's size is the likely cause. A broker closes the connection at an oversized request, as it does when
    /// it stops, so only a repetition counts.
    pub(super) fn failed(&mut self, now: Instant, request: &InFlight, error: &WireError) -> bool {
        let is_first = self
            .failed_at
            .replace(now)
            .is_none_or(|at| at <= request.sent);
        let is_close = matches!(
            error,
            WireError::Closed { .. } | WireError::ClosedAtOnce { .. } | WireError::Lost { .. }
        );
        let known_good = self.largest_accepted.max(LEAST_LIMIT);
        if !(is_first && is_close && request.bytes > known_good) {
            return false;
        }
        self.closes += 1;
        if self.closes > 1 {
            let limit = known_good.max(request.bytes / 2);
            self.request_limit = Some(self.request_limit.map_or(limit, |known| known.min(limit)));
        }
        self.closes > 1
    }
}
