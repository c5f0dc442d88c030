//! The Produce requests that each broker has in flight, and the time and size of its next one.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use kafka_wire::WireError;

use super::batch::BatchId;
use super::queue::{Destination, QueueId};
use super::spread::{Availability, OVERDUE};
use super::{Produced, RequestId};

/// A broker recognizes a retry only among a partition's last five batches.
pub(super) const MAX_IN_FLIGHT: usize = 5;

/// The size limit of a request until the link has proved faster. No record has its result before
/// its whole request has arrived.
const FIRST_LIMIT: usize = 4 << 20;
/// A response within this time permits requests of [`GROWTH`] times its request's size.
const PROMPT: Duration = Duration::from_secs(1);
const GROWTH: usize = 4;
/// No broker is assumed to reject requests of this size or less.
const LEAST_LIMIT: usize = 100_000;
/// For how long requests stay smaller after the broker has closed the connection at a large one. A
/// broker that does have a limit closes a connection once in this time.
const CAUTION: Duration = Duration::from_secs(60);

/// A broker is stalled if it is silent or throttles for this long. No sender then waits for the
/// memory of its batches at the cost of other senders.
const SILENCE: Duration = Duration::from_secs(5);

/// The latency from which small requests are pipelined. Below it, the CPU time of more requests
/// outweighs the shorter wait.
const DISTANT: Duration = Duration::from_millis(5);

/// A broker that needs this long for a write gets its next request after that time divided by
/// [`GATHERING_DIVISOR`].
const SLOW: Duration = Duration::from_millis(100);
const GATHERING_DIVISOR: u32 = 20;
/// The limit of that delay, however slow the broker is.
const LONGEST_GATHERING: Duration = Duration::from_millis(25);

/// A Produce request whose result has not been applied yet.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) id: RequestId,
    pub(super) batches: Vec<(QueueId, BatchId)>,
    pub(super) sent: Instant,
    /// The total size of the batches.
    pub(super) bytes: usize,
    /// The result, while it waits for those of earlier requests. The shell may report results in
    /// any order.
    pub(super) response: Option<Result<Produced, WireError>>,
}

/// How much data waits to be sent to a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    Small,
    /// The open batches together are as large as a full one.
    Large,
    /// A batch takes no further record, or the memory has no room to let a large backlog grow.
    Closed,
}

#[derive(Debug, Default)]
pub(super) struct Broker {
    /// The requests in the order in which they were sent.
    pub(super) in_flight: VecDeque<InFlight>,
    /// When the pending connection attempt began, if there is one.
    pub(super) connecting_since: Option<Instant>,
    /// The time of the latest failure, if there has been no response since.
    pub(super) failed_at: Option<Instant>,
    /// The end and the length of its latest throttle (KIP-219).
    throttle: Option<(Instant, Duration)>,
    /// The time from the request to its response, for the latest response.
    latency: Option<Duration>,
    /// The time of the latest response.
    responded_at: Option<Instant>,
    /// Until when a small backlog waits for more records; see [`gather`](Self::gather).
    gathers_until: Option<Instant>,
    /// The time of the latest response that has released memory for waiting senders.
    pub(super) refilled_from: Option<Instant>,
    /// The first partition that the latest incomplete request omitted. The next one begins there.
    pub(super) first_omitted: Option<Destination>,
    /// Whether all batches that were waiting have been compressed for its next request.
    pub(super) has_compressed: bool,
    /// The size of the largest request to which the broker has responded.
    largest_accepted: usize,
    /// The size limit of the next request; [`FIRST_LIMIT`] if there is none yet.
    limit: Option<usize>,
    /// Until when the limit rises only to the size of a request that has succeeded; see
    /// [`CAUTION`].
    cautious_until: Option<Instant>,
}

impl Broker {
    /// Whether the broker should get records without a key. A failure counts for `period`, after
    /// which such records try the broker again.
    pub(super) fn availability(&self, now: Instant, period: Duration) -> Availability {
        let has_failed = self.failed_at.is_some_and(|at| now < at + period);
        let is_overdue = self.silent_since().is_some_and(|at| now >= at + OVERDUE);
        if has_failed {
            Availability::Failing
        } else if self.is_stalled(now) {
            Availability::Stalled
        } else if is_overdue {
            Availability::Overdue
        } else if self.throttle(now).is_some() {
            Availability::Throttled
        } else {
            Availability::Available
        }
    }

    /// Whether the broker will not write the producer's records soon.
    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        let is_throttled = self.throttle(now).is_some_and(|(_, time)| time >= SILENCE);
        let is_silent = self
            .silent_since()
            .is_some_and(|since| now - since >= SILENCE);
        is_throttled || is_silent
    }

    /// When the oldest request in flight was sent, or else when the pending connection attempt
    /// began.
    pub(super) fn busy_since(&self) -> Option<Instant> {
        self.in_flight
            .front()
            .map(|request| request.sent)
            .or(self.connecting_since)
    }

    /// Since when the broker has had a request or a connection attempt pending, and has sent no
    /// response.
    fn silent_since(&self) -> Option<Instant> {
        let busy_since = self.busy_since()?;
        self.responded_at.max(Some(busy_since))
    }

    /// The end and the length of a throttle that is in force.
    pub(super) fn throttle(&self, now: Instant) -> Option<(Instant, Duration)> {
        self.throttle.filter(|(until, _)| now < *until)
    }

    pub(super) fn request_limit(&self) -> usize {
        self.limit.unwrap_or(FIRST_LIMIT)
    }

    /// When the broker should get its next request; `None` if that must wait for a response.
    /// `round_trip` is the network's, and `timeout` is the time that a request may take.
    pub(super) fn due(
        &self,
        now: Instant,
        backlog: Backlog,
        round_trip: Duration,
        timeout: Duration,
    ) -> Option<Instant> {
        let latency = self.latency.unwrap_or_default();
        // A broker serves one request of a connection at a time. Where its own work causes the
        // latency, five small requests would take five times as long as one large one.
        let is_distant = (DISTANT..2 * round_trip).contains(&latency);
        if self.connecting_since.is_some() {
            return None;
        }
        let due = match (self.spaced(), backlog) {
            // No request is in flight.
            (None, Backlog::Small) => self.gathers_until.unwrap_or(now),
            (None, _) => now,
            // An abort cannot withdraw requests, so a long queue at the broker would use up the
            // next transaction's time too.
            _ if latency * MAX_IN_FLIGHT as u32 > timeout / 4 => return None,
            // A closed batch gains nothing by waiting.
            (Some(_), Backlog::Closed) => now,
            (Some(spaced), Backlog::Large) => spaced,
            (Some(spaced), Backlog::Small) if is_distant => spaced,
            // The records wait for the response, and then share one request.
            (Some(_), Backlog::Small) => return None,
        };
        match self.throttle {
            Some((until, _)) => Some(due.max(until)),
            None => Some(due),
        }
    }

    /// When the next request would follow those in flight at an even distance; `None` if none is in
    /// flight. If all five left together, later records would wait for their responses, and take
    /// two round trips.
    fn spaced(&self) -> Option<Instant> {
        let last_sent = self.in_flight.back()?.sent;
        // The distance counts from a response that has released memory, if that is later. The
        // senders that waited for the memory can then add their records first.
        let latest = self
            .refilled_from
            .map_or(last_sent, |refilled| refilled.max(last_sent));
        let spacing = self.latency.unwrap_or_default() / MAX_IN_FLIGHT as u32;
        Some(latest + spacing)
    }

    /// When a throttle ends, or a backlog may have grown enough for another request.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        if let Some((until, _)) = self.throttle(now) {
            return Some(until);
        }
        // A near broker gets no timer. Its backlog is checked again at the next response.
        if self.latency? < DISTANT {
            return None;
        }
        self.spaced().filter(|at| now < *at)
    }

    /// After a slow write, delays the next small request a little. The senders that the response
    /// has released can then join the records that already wait. Otherwise the two groups would
    /// alternate, and each would wait for the other's write.
    pub(super) fn gather(&mut self, now: Instant, round_trip: Duration) {
        let latency = self.latency.unwrap_or_default();
        // This estimates the broker's own work, with twice the round trip allowed for the network.
        let write_time = latency.saturating_sub(2 * round_trip);
        self.gathers_until = if write_time >= SLOW {
            Some(now + LONGEST_GATHERING.min(write_time / GATHERING_DIVISOR))
        } else {
            None
        };
    }

    /// Notes a response, and adapts the size limit of requests to its latency.
    pub(super) fn responded(&mut self, now: Instant, request: &InFlight, throttle: Duration) {
        let latency = now - request.sent;
        self.failed_at = None;
        self.latency = Some(latency);
        self.responded_at = Some(now);
        if !throttle.is_zero() {
            self.throttle = Some((now + throttle, throttle));
        }
        self.largest_accepted = self.largest_accepted.max(request.bytes);
        let is_cautious = self.cautious_until.is_some_and(|until| now < until);
        let growth = if is_cautious { 1 } else { GROWTH };
        // A slow or throttled response takes back any growth beyond the first limit.
        let limit = if latency.max(throttle) <= PROMPT {
            self.request_limit().max(request.bytes * growth)
        } else {
            self.request_limit().min(FIRST_LIMIT)
        };
        self.limit = Some(limit);
    }

    /// Notes a request that got no response, and returns whether its size may be the cause. A
    /// broker closes the connection at an oversized request, but also when it stops. The next
    /// requests are therefore smaller for a while, which costs little if the size was not the
    /// cause.
    pub(super) fn failed(&mut self, now: Instant, request: &InFlight, error: &WireError) -> bool {
        let is_close = matches!(
            error,
            WireError::Closed { .. } | WireError::ClosedAtOnce { .. } | WireError::Lost { .. }
        );
        let accepted = self.largest_accepted.max(LEAST_LIMIT);
        let may_be_too_large = is_close && request.bytes > accepted;
        if may_be_too_large {
            let halved = accepted.max(request.bytes / 2);
            self.limit = Some(self.request_limit().min(halved));
            self.cautious_until = Some(now + CAUTION);
        }
        self.failed_at = Some(now);
        may_be_too_large
    }
}
