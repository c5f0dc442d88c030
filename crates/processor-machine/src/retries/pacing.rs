//! The two clocks of the [retry budget](super::budget). One protects the healthy records, and the
//! other a dependency that is down.
//!
//! The *dependency* is the service that a route's handler calls. A *slot* is the right to run one
//! of a route's concurrent handler calls. A *probe* is a call that tests whether an outage has
//! ended. [`RetryShare`] limits the slots that failing retries take, and [`Probes`] spaces the
//! probes.

use std::time::{Duration, Instant};

use super::{OUTAGE_FAILURES, PROBE_INTERVAL, RetryBackoff};

/// Failing retries get one part in this many of the slots and of a rate limit. The rest stays free
/// for records that have yet to arrive.
const RETRY_PARTS: u32 = 4;

/// Replaces [`RETRY_PARTS`] while first attempts wait for a slot, so that those keep more than 90 %
/// of their rate.
const CONTENDED_RETRY_PARTS: u32 = 12;

/// A route's slots at present.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Slots {
    pub(crate) count: u32,
    /// First attempts are waiting for a slot.
    pub(crate) is_contended: bool,
}

impl Slots {
    /// The time between the starts of failing calls that each hold a slot for `time`. While no
    /// first attempt waits, such calls may use at least one whole slot.
    fn interval(self, time: Duration) -> Duration {
        if self.is_contended {
            time * CONTENDED_RETRY_PARTS / self.count
        } else {
            time.min(time * RETRY_PARTS / self.count)
        }
    }
}

/// Spaces the starts of retries by the time that each took when it last failed. Counting the
/// running ones instead could not give them less than one slot, and those that hang would all start
/// and end together.
#[derive(Debug, Default)]
pub(super) struct RetryShare {
    /// When the latest retry was allowed, and its expected time.
    latest: Option<(Instant, Duration)>,
    /// The slot time for which successful retries have paid.
    earned: Duration,
}

impl RetryShare {
    /// Starts the clock at the route's first failure.
    pub(super) fn begin(&mut self, now: Instant) {
        self.latest.get_or_insert((now, Duration::ZERO));
    }

    /// When the next retry may start, unless a success has paid for it.
    pub(super) fn next(&self, slots: Slots) -> Option<Instant> {
        self.latest.map(|(at, time)| at + slots.interval(time))
    }

    /// Pays for a retry that is expected to take `time`, if it may start now.
    pub(super) fn take(&mut self, time: Duration, slots: Slots, now: Instant) -> bool {
        match self.earned.checked_sub(time) {
            Some(rest) => self.earned = rest,
            None if self.next(slots) <= Some(now) => self.latest = Some((now, time)),
            None => return false,
        }
        true
    }

    /// Notes a successful retry, which pays for two more of its length, so that a recovery soon
    /// uses all slots. No more than one set of calls is saved. `capacity` is the number of records
    /// in such a set.
    pub(super) fn succeeded(&mut self, time: Duration, capacity: u32) {
        self.earned = (self.earned + 2 * time).min(self.earned.max(time * capacity.max(2)));
    }
}

/// Times the probes of a route's outages.
#[derive(Debug)]
pub(super) struct Probes {
    /// When the first outage began. The route keeps this value until none of its keys fails, so it
    /// can span the outages of several topics.
    began: Instant,
    /// When the latest probe was allowed, and its records.
    latest: Option<(Instant, u32)>,
    /// When the outage's failures will have averaged no more than one per [`PROBE_INTERVAL`];
    /// `None` once a call has succeeded.
    paid_at: Option<Instant>,
    /// How long the latest failed call held its slot.
    failure_time: Duration,
    /// The probes that are due at once, because a probe has succeeded.
    earned: u32,
}

impl Probes {
    /// Starts the clock at the route's first outage. Call [`outage_began`](Self::outage_began) for
    /// that outage too.
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            began: now,
            latest: None,
            paid_at: None,
            failure_time: Duration::ZERO,
            earned: 0,
        }
    }

    /// Counts the failures that have begun a topic's outage.
    pub(super) fn outage_began(&mut self, now: Instant) {
        self.paid_at = Some(self.paid_at.unwrap_or(now) + PROBE_INTERVAL * OUTAGE_FAILURES);
    }

    /// Counts a record that has met the outage in a call that held its slot for `time`.
    pub(super) fn failed(&mut self, time: Duration) {
        self.paid_at = self.paid_at.map(|at| at + PROBE_INTERVAL);
        self.failure_time = time;
    }

    pub(super) const fn succeeded(&mut self) {
        self.paid_at = None;
    }

    /// Notes a successful probe, which pays for two more. The other partitions and topics have
    /// probably recovered too, and each would otherwise wait for the timer in turn.
    pub(super) const fn probe_succeeded(&mut self) {
        self.earned = 2;
    }

    pub(super) const fn sent(&mut self, records: u32, now: Instant) {
        self.latest = Some((now, records));
        self.earned = self.earned.saturating_sub(1);
    }

    /// When the next probe is due.
    ///
    /// A large batch, or the failures of many partitions at the start, could use up the probes of
    /// minutes. Each backoff therefore has at least one batch or a few records.
    ///
    /// Probes that hang are spaced further apart, so that they hold no more of the slots than
    /// failing retries may.
    pub(super) fn next(&self, backoff: RetryBackoff, slots: u32) -> Instant {
        let Some((at, records)) = self.latest else {
            return self.began + PROBE_INTERVAL;
        };
        if self.earned > 0 {
            return at;
        }
        // The backoff grows with the age of the outage, within the route's limits.
        let backoff = backoff.clamp(at - self.began);
        let latest = at + backoff * records.min(OUTAGE_FAILURES) / OUTAGE_FAILURES;
        let paid_at = self
            .paid_at
            .unwrap_or(at)
            .max(at + PROBE_INTERVAL * records);
        let slots = Slots {
            count: slots,
            is_contended: false,
        };
        let spacing = PROBE_INTERVAL.max(slots.interval(self.failure_time));
        paid_at.min(latest).max(at + spacing)
    }
}
