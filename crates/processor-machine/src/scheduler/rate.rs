//! The rate limit: a sliding window over the starts of calls.
//!
//! A token bucket would allow twice the limit in the period after a rest. A call enters the window
//! only once its handler has been entered, so that a delay between the scheduler and the handler
//! cannot bring two calls closer together than the limit allows.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Starts within this fraction of the period share an entry, which bounds the memory for any number
/// of calls.
const RESOLUTION: u32 = 1024;

/// A limit on the calls that start within any period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rate {
    /// The most calls.
    pub calls: u32,
    /// The length of the period.
    pub period: Duration,
}

impl Rate {
    /// At most `calls` per `period`.
    pub const fn new(calls: u32, period: Duration) -> Self {
        Self { calls, period }
    }
}

/// Calls that have started at about the same time.
#[derive(Debug)]
struct Starts {
    first: Instant,
    last: Instant,
    count: u32,
}

/// Enforces one [`Rate`]. The scheduler reserves each call, and reports when its handler is
/// entered.
#[derive(Debug)]
pub(super) struct Limiter {
    pub(super) rate: Rate,
    /// The starts of the latest period, the oldest first.
    window: VecDeque<Starts>,
    /// The sum of the counts in `window`.
    started: u32,
    /// Calls that were allowed, and whose handlers have yet to be entered.
    reserved: u32,
}

impl Limiter {
    pub(super) const fn new(rate: Rate) -> Self {
        Self {
            rate,
            window: VecDeque::new(),
            started: 0,
            reserved: 0,
        }
    }

    /// The part of the period that one call uses up.
    pub(super) fn spacing(&self) -> Duration {
        self.rate.period / self.rate.calls.max(1)
    }

    /// Replaces the rate. The calls in the window count against the new one.
    pub(super) fn update(limiter: &mut Option<Self>, rate: Option<Rate>) {
        match (limiter.as_mut(), rate) {
            (Some(limiter), Some(rate)) => limiter.rate = rate,
            _ => *limiter = rate.map(Self::new),
        }
    }

    /// How many more calls may start now.
    pub(super) const fn available(&self) -> u32 {
        self.rate
            .calls
            .saturating_sub(self.started.saturating_add(self.reserved))
    }

    pub(super) const fn reserve(&mut self) {
        self.reserved += 1;
    }

    /// Moves a reserved call into the window, once its handler has been entered.
    pub(super) fn entered(&mut self, now: Instant) {
        // The limit may have been set after the reservation.
        self.reserved = self.reserved.saturating_sub(1);
        self.started = self.started.saturating_add(1);
        match self.window.back_mut() {
            Some(starts) if now <= starts.first + self.rate.period / RESOLUTION => {
                starts.last = starts.last.max(now);
                starts.count = starts.count.saturating_add(1);
            }
            _ => self.window.push_back(Starts {
                first: now,
                last: now,
                count: 1,
            }),
        }
    }

    /// Forgets the starts that are more than one period ago.
    pub(super) fn expire(&mut self, now: Instant) {
        while self.expiry().is_some_and(|expiry| expiry <= now) {
            let count = self.window.pop_front().map_or(0, |starts| starts.count);
            self.started = self.started.saturating_sub(count);
        }
    }

    /// When to call [`expire`](Self::expire), if no call is available.
    #[inline]
    pub(super) fn reopens_at(&self) -> Option<Instant> {
        let expiry = self.expiry()?;
        (self.available() == 0).then_some(expiry)
    }

    /// When the oldest starts leave the window. A period includes both of its ends.
    fn expiry(&self) -> Option<Instant> {
        Some(self.window.front()?.last + self.rate.period + Duration::from_nanos(1))
    }
}
