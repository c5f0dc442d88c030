//! Keeps a session's fetches below a quota that the broker does not reveal.
//!
//! Kafka checks quotas after it has acquired a ShareFetch's records, and empties a throttled
//! response. Those records spend a delivery attempt and return when their locks expire. The
//! throttle time is too short to prevent the next throttle, so the session:
//!
//! 1. acquires nothing until the broker's measurement has forgotten the burst;
//! 2. probes with a fetch of no records, then with one of a single record;
//! 3. fetches below the rate that passed, until the discarded records have returned;
//! 4. raises the rate, slowly near the old limit and then ever faster, until there is none.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use kafka_wire::share::FetchLimits;

/// How long a response counts against a quota: by default 11 samples of one second, and the current
/// one.
const WINDOW: Duration = Duration::from_secs(12);
/// The period whose bytes are summed in one sample.
const SAMPLE: Duration = Duration::from_secs(1);

/// The longest wait after a throttle. The wait doubles while throttles follow each other.
const LONGEST_BACKOFF: Duration = Duration::from_secs(48);

/// The part of the measured rate that is used.
const MARGIN: f64 = 0.8;

/// The lowest rate after a session's first throttle, in bytes per second. The session may have
/// received next to nothing before it.
const LOWEST_FIRST_RATE: f64 = 4096.0;

/// A paced fetch requests the bytes of this interval, so that a throttle discards few records.
const FETCH_INTERVAL: Duration = Duration::from_millis(250);

/// The unit of time in which the rate grows. After `n` steps it has doubled `n * n` times.
const GROWTH_STEP: Duration = Duration::from_secs(45);
/// After this many steps, the session has no limit.
const GROWTH_STEPS: u32 = 4;

/// The next fetch that tests whether the broker still throttles. Each risks fewer records than a
/// full fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Probe {
    NoRecord,
    OneRecord,
}

/// The limit that a session observes after a throttle.
#[derive(Debug)]
struct Slowdown {
    /// Bytes per second, before any growth.
    rate: f64,
    /// The wait after the latest throttle, unless the broker's throttle time was longer.
    backoff: Duration,
    /// `None` once a response has had records again.
    probe: Option<Probe>,
    /// The earliest time of the next ShareFetch.
    next_fetch: Instant,
    /// When the rate begins to grow: one window after the backoff has ended and the locks of the
    /// discarded records have expired.
    grows_from: Instant,
}

impl Slowdown {
    /// The bytes per second at `now`, including the growth; see `GROWTH_STEP`.
    fn rate(&self, now: Instant) -> f64 {
        let growing = now.saturating_duration_since(self.grows_from);
        self.rate * growing.div_duration_f64(GROWTH_STEP).powi(2).exp2()
    }

    fn has_ended(&self, now: Instant) -> bool {
        self.grows_from + GROWTH_STEP * GROWTH_STEPS <= now
    }
}

#[derive(Debug, Default)]
pub(super) struct Quota {
    /// The start and the bytes of each sample within the last `WINDOW`.
    received: VecDeque<(Instant, u64)>,
    slowdown: Option<Slowdown>,
}

impl Quota {
    fn active(&self, now: Instant) -> Option<&Slowdown> {
        self.slowdown
            .as_ref()
            .filter(|slowdown| !slowdown.has_ended(now))
    }

    /// The limit in bytes per second, if there is one.
    pub(super) fn rate(&self, now: Instant) -> Option<u64> {
        Some(self.active(now)?.rate(now) as u64)
    }

    pub(super) fn next_fetch(&self) -> Option<Instant> {
        self.slowdown.as_ref().map(|slowdown| slowdown.next_fetch)
    }

    /// Lowers the limits of the next ShareFetch, while the session is slowed down.
    pub(super) fn restrict(&self, limits: &mut FetchLimits, now: Instant) {
        let Some(slowdown) = self.active(now) else {
            return;
        };
        let bytes = (slowdown.rate(now) * FETCH_INTERVAL.as_secs_f64()) as u64;
        limits.max_bytes = limits.max_bytes.min(bytes.max(1));
        match slowdown.probe {
            // The default limits acquire nothing.
            Some(Probe::NoRecord) => *limits = FetchLimits::default(),
            Some(Probe::OneRecord) => {
                limits.max_records = 1;
                // The broker could otherwise acquire the record's whole batch.
                limits.is_exact = true;
            }
            None => {}
        }
    }

    /// Counts the bytes of a ShareFetch that was not throttled. During a slowdown, it delays the
    /// next one by the time that these bytes take at the allowed rate.
    pub(super) fn passed(&mut self, bytes: u64, now: Instant) {
        self.forget_samples(now);
        match self.received.back_mut() {
            Some((start, total)) if now < *start + SAMPLE => *total += bytes,
            _ => self.received.push_back((now, bytes)),
        }
        self.slowdown.take_if(|slowdown| slowdown.has_ended(now));
        if let Some(slowdown) = &mut self.slowdown {
            // The probes end with the first response that has records.
            slowdown.probe = match slowdown.probe {
                Some(_) if bytes == 0 => Some(Probe::OneRecord),
                _ => None,
            };
            // The wait is at most the backoff, because a response that passed fits into the
            // broker's window, however low the estimate is.
            let seconds = (bytes as f64 / slowdown.rate(now)).min(slowdown.backoff.as_secs_f64());
            slowdown.next_fetch = slowdown
                .next_fetch
                .max(now + Duration::from_secs_f64(seconds));
        }
    }

    /// Begins or tightens the slowdown, because a ShareFetch was throttled for `throttle`. The
    /// records that it has discarded return after `lock_timeout`.
    pub(super) fn exceeded(&mut self, throttle: Duration, lock_timeout: Duration, now: Instant) {
        self.forget_samples(now);
        let bytes: u64 = self.received.iter().map(|(_, bytes)| bytes).sum();
        // The broker chooses the throttle time so that its count, spread over the window and that
        // time, equals the quota.
        let measured = MARGIN * bytes as f64 / (WINDOW + throttle).as_secs_f64();
        let (rate, backoff) = match self.active(now) {
            None => (measured.max(LOWEST_FIRST_RATE), WINDOW),
            // The previous rate has held until it began to grow, so at least half of it is kept.
            Some(last) if last.grows_from < now => (measured.max(last.rate / 2.0), WINDOW),
            // The last reduction was too small, for example because other clients share the quota.
            Some(last) => (last.rate / 2.0, LONGEST_BACKOFF.min(last.backoff * 2)),
        };
        let next_fetch = now + backoff.max(throttle);
        self.slowdown = Some(Slowdown {
            // `passed` divides by the rate.
            rate: rate.max(1.0),
            backoff,
            probe: Some(Probe::NoRecord),
            next_fetch,
            grows_from: next_fetch.max(now + lock_timeout) + WINDOW,
        });
    }

    fn forget_samples(&mut self, now: Instant) {
        self.received.retain(|(start, _)| now < *start + WINDOW);
    }
}
