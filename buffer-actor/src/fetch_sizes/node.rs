//! Sizes the Fetch requests to one broker, from the budget, the reader's rate and the link's rate.
//! It has no clock and does no I/O.
//!
//! A partition receives at most its *window* per round trip. The window follows one rule: it holds
//! what the partition has been receiving in a *horizon* of a few round trips. The effect depends on
//! what limits the partition:
//!
//! - If the window is the limit, the partition receives one per round trip, so the next window is
//!   several times as large.
//! - If the link is the limit, the window settles where a round trip and the transfer take one
//!   horizon together.
//! - If the reader is the limit, the previous fetch is unread when the next one arrives. The window
//!   then does not grow.
//!
//! With many partitions, the broker's share of the budget is the limit. The rest of the budget
//! holds the previous response, which a fast reader frees in a small part of a round trip. The next
//! request then waits for that, and is *enlarged*.
//!
//! A fetch that leaves a backlog counts as all the bytes that were requested, because some brokers
//! apply the limit before compression. A throttle resets the windows, because one large fetch can
//! cause a throttle of several seconds. The prefetch limit does not grow with the window, so a
//! reader that slows down does not accumulate large fetches.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use actor_kit::RoundTrip;

use super::link::LinkLimit;

/// The round trips in a horizon. The link is then in use for three quarters of the time.
const ROUND_TRIPS: u32 = 4;
/// The horizon exceeds a round trip by at most this time. A quiet partition's record can wait for
/// two such transfers.
const MAX_TRANSFER: Duration = Duration::from_millis(300);
/// A window exceeds the configured size only as far as this many bytes per second need. Near the
/// broker, larger fetches would only miss the CPU's cache.
const SUFFICIENT_RATE: f64 = (256 << 20) as f64;
/// How long a throttle matters. A broker counts a burst against the quota for 11 s by default, so a
/// consumer that keeps exceeding its quota is throttled again within this time, and its windows do
/// not grow.
const QUOTA_MEMORY: Duration = Duration::from_secs(30);

/// No request is enlarged for this long after the reader has been too slow for that.
const READER_MEMORY: Duration = Duration::from_secs(10);

/// How a response has arrived.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Arrival {
    /// The time from the request to the response's last bytes.
    pub response_time: Duration,
    /// The time from the response's first bytes to its last.
    pub read_time: Duration,
    /// The response's throttle time.
    pub throttle: Duration,
}

/// What the settings and the budget allow each window of one response, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Bounds {
    /// The size of a window that has not grown.
    pub(super) first: u32,
    /// `max.partition.fetch.bytes`.
    pub(super) configured: u32,
    pub(super) most: u32,
}

/// The most bytes to request from one partition.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Window {
    /// The size to which the window has grown, or 0 while it has its first size.
    grown: u32,
    /// The sizes of the partition's latest two fetches.
    earlier: [u32; 2],
    served_at: Option<Instant>,
}

impl Window {
    #[inline]
    pub(super) fn bytes(self, first: u32) -> u32 {
        self.grown.max(first)
    }

    /// Whether it has grown so far that a cut-off batch of `size` bytes wastes little of it.
    pub(super) const fn holds_several(self, size: u32) -> bool {
        self.grown / 3 > size
    }
}

/// What has limited a partition when its records arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bottleneck {
    /// The reader is waiting for the records, and the broker has more.
    Fetches,
    /// The reader still has earlier records, or the broker has no more.
    Elsewhere,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Sizer {
    pub(super) link: LinkLimit,
    /// The time until the first bytes of a response with records.
    round_trip: RoundTrip,
    throttled_at: Option<Instant>,
    /// When a throttle last ended the growth of a window.
    burst_at: Option<Instant>,
    is_enlarged: bool,
    reader_late_at: Option<Instant>,
    /// The largest grown window in the latest response with records.
    largest: u32,
}

impl Sizer {
    /// Limits the requests to `link_limit` bytes until a response has shown the link's rate.
    pub(super) fn new(link_limit: u64) -> Self {
        Self {
            link: LinkLimit::new(link_limit),
            round_trip: RoundTrip::default(),
            throttled_at: None,
            burst_at: None,
            is_enlarged: false,
            reader_late_at: None,
            largest: 0,
        }
    }

    /// The most bytes of a whole response.
    pub(super) fn response_bytes(&self) -> u32 {
        u32::try_from(self.link.bytes()).unwrap_or(u32::MAX)
    }

    /// The largest grown window that the next request is expected to have, or 0.
    pub(super) const fn largest_window(&self) -> u32 {
        self.largest
    }

    /// Notes a response of `bytes` that has records. Then [resize](Self::resize) the windows of its
    /// partitions.
    #[inline]
    pub(super) fn received(&mut self, bytes: u64, arrival: Arrival) {
        self.link.observe(bytes, arrival.read_time, Duration::MAX);
        self.round_trip
            .observe(arrival.response_time.saturating_sub(arrival.read_time));
        self.largest = 0;
        self.is_enlarged = false;
    }

    pub(super) const fn is_enlarged(&self) -> bool {
        self.is_enlarged
    }

    /// Enlarges the next request if that pays, after a response that has filled `share` and found
    /// the reader waiting. Returns until when the request waits for its memory. A longer wait would
    /// cost more than half as many bytes again gain.
    pub(super) fn enlarge(
        &mut self,
        share: u64,
        arrival: Arrival,
        now: Instant,
    ) -> Option<Instant> {
        self.is_enlarged = u64::from(self.useful_bytes(now)) >= share / 2
            && arrival.read_time <= MAX_TRANSFER
            && self
                .reader_late_at
                .is_none_or(|at| now >= at + READER_MEMORY);
        self.is_enlarged
            .then(|| now + MAX_TRANSFER.min(self.round_trip.recent() / 2))
    }

    /// The reader has not freed the memory for an enlarged request in time.
    pub(super) const fn reader_was_late(&mut self, now: Instant) {
        self.is_enlarged = false;
        self.reader_late_at = Some(now);
    }

    /// The bytes per round trip up to which larger fetches gain something.
    fn useful_bytes(&self, now: Instant) -> u32 {
        match self.throttled_at {
            Some(at) if now < at + QUOTA_MEMORY => 0,
            _ => (self.round_trip.recent().as_secs_f64() * SUFFICIENT_RATE) as u32,
        }
    }

    /// Notes a throttle. Returns whether grown windows have used up the quota, in which case the
    /// caller resets them.
    pub(super) fn throttled(&mut self, now: Instant) -> bool {
        self.throttled_at = Some(now);
        if (std::mem::take(&mut self.largest) > 0) | std::mem::take(&mut self.is_enlarged) {
            self.burst_at = Some(now);
        }
        self.burst_at.is_some_and(|at| now < at + QUOTA_MEMORY)
    }

    /// Sizes the next fetch of a partition that has just used `bytes` of its window.
    pub(super) fn resize(
        &mut self,
        window: &mut Window,
        bytes: u32,
        bottleneck: Bottleneck,
        bounds: Bounds,
        now: Instant,
    ) {
        let recent = bytes.max(window.earlier[0]).max(window.earlier[1]);
        window.earlier = [window.earlier[1], bytes];
        let Some(previous) = window.served_at.replace(now) else {
            return;
        };
        let latency = self.round_trip.recent();
        let horizon = latency + MAX_TRANSFER.min(latency * (ROUND_TRIPS - 1));
        let interval = (now - previous).max(latency).max(Duration::from_nanos(1));
        let per_horizon = |bytes| (f64::from(bytes) * horizon.div_duration_f64(interval)) as u32;
        let current = window.bytes(bounds.first);
        // Rates vary from one response to the next, so only a clear fall shrinks the window. A slow
        // reader has spent the interval on an earlier fetch. If that was larger, the latest one
        // understates its rate, and the window would oscillate.
        let next = match bottleneck {
            _ if per_horizon(recent) < current - current / 5 => per_horizon(recent),
            Bottleneck::Fetches => per_horizon(bytes).max(current),
            Bottleneck::Elsewhere => current,
        };
        let useful = self.useful_bytes(now);
        let next = next.min(useful.max(bounds.configured)).min(bounds.most);
        window.grown = if next > bounds.first { next } else { 0 };
        self.largest = self.largest.max(window.grown);
    }
}
