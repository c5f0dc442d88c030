//! Measures the median call time at one limit.
//!
//! A round samples the first calls that *start* in it. Earlier calls would reflect the previous
//! limit, and the first calls to end would be the fast ones.
//!
//! The *limit* is the number of concurrent handler calls, and a *slot* is the right to run one. The
//! *dependency* is the service that the handler calls. The *target* is the highest median that the
//! application accepts. A call's *number* gives the order of its start.

use std::collections::BTreeMap;
use std::time::Duration;

/// A round samples as many calls as the limit, but at least this many, so that one outlier is not
/// its median.
const FEWEST_SAMPLES: usize = 10;

/// Two call times count as equal unless one exceeds the other by this factor. It is small, since
/// one of many members has only a small effect on their common queue.
const MARGIN: f64 = 1.05;

/// A round's median, and its confidence interval of about 95 %. Varying call times must not pass
/// for an effect of the limit.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Median {
    pub(super) time: Duration,
    pub(super) low: Duration,
    pub(super) high: Duration,
}

impl Median {
    /// Finds the median of `times`, which must not be empty.
    fn of(times: &mut [Duration]) -> Self {
        times.sort_unstable();
        let middle = times.len() / 2;
        // Of n samples, the number below the true median has a standard deviation of √n / 2.
        let spread = times.len().isqrt();
        Self {
            time: times[middle],
            low: times[middle.saturating_sub(spread)],
            high: times[(middle + spread).min(times.len() - 1)],
        }
    }

    /// Whether this whole interval is below the `earlier` median, by the margin.
    pub(super) fn is_shorter_than(self, earlier: Self) -> bool {
        self.high.mul_f64(MARGIN) < earlier.time
    }

    /// Whether this whole interval is above the `earlier` interval, by the margin.
    pub(super) fn is_longer_than(self, earlier: Self) -> bool {
        self.low > earlier.high.mul_f64(MARGIN)
    }
}

#[derive(Debug, Default)]
struct OpenCall {
    is_sampled: bool,
    /// The handler's time; zero until it has returned.
    time: Duration,
}

/// What has happened since the round began.
#[derive(Debug, Default)]
struct Counts {
    /// The sampled calls that are running or have been measured.
    sampled: usize,
    /// The measured calls within the target.
    fast: usize,
    /// The calls that the dependency has served, whenever they started.
    served: usize,
    /// The successful calls that did without the dependency.
    bypassed: usize,
    /// The rejected retries that were blamed on their records.
    excused: usize,
    /// The most slots that were in use.
    busiest: usize,
}

#[derive(Debug, Default)]
pub(super) struct Round {
    /// The calls that have not ended, by their numbers. This includes those of earlier rounds.
    open: BTreeMap<u64, OpenCall>,
    /// The open calls whose handlers have not returned.
    in_handler: usize,
    /// The number of the latest call that has started.
    latest: u64,
    /// The latest call that started before this round.
    stale: u64,
    limit: usize,
    /// The times of the sampled calls that the dependency has served.
    times: Vec<Duration>,
    counts: Counts,
}

impl Round {
    pub(super) fn restart(&mut self, limit: usize) {
        self.limit = limit;
        self.stale = self.latest;
        self.counts = Counts::default();
        self.times.clear();
    }

    /// The number of calls to sample.
    fn size(&self) -> usize {
        self.limit.max(FEWEST_SAMPLES)
    }

    /// The number of the latest call that has started.
    pub(super) const fn latest(&self) -> u64 {
        self.latest
    }

    pub(super) const fn in_handler(&self) -> usize {
        self.in_handler
    }

    /// The most slots that were in use.
    pub(super) const fn busiest(&self) -> usize {
        self.counts.busiest
    }

    pub(super) fn start(&mut self, number: u64) {
        let is_sampled = self.counts.sampled < self.size();
        if is_sampled {
            self.counts.sampled += 1;
        }
        self.open.entry(number).or_default().is_sampled = is_sampled;
        self.latest = number;
        self.in_handler += 1;
    }

    pub(super) fn returned(&mut self, number: u64, time: Duration) {
        self.open.entry(number).and_modify(|call| call.time = time);
        self.in_handler -= 1;
    }

    pub(super) fn time_of(&self, number: u64) -> Duration {
        self.open
            .get(&number)
            .map_or(Duration::ZERO, |call| call.time)
    }

    /// Ends a call, and returns its time if this round has sampled it.
    fn end(&mut self, number: u64) -> Option<Duration> {
        let call = self.open.remove(&number)?;
        (call.is_sampled && number > self.stale).then_some(call.time)
    }

    /// Ends a call without measuring it. The next call to start is sampled in its place.
    pub(super) fn discard(&mut self, number: u64) {
        let was_sampled = self.end(number).is_some();
        if was_sampled {
            self.counts.sampled -= 1;
        }
    }

    /// Ends a call that has succeeded without the dependency. `running` is the slots in use,
    /// including its own.
    pub(super) fn bypass(&mut self, number: u64, running: usize) {
        self.discard(number);
        self.counts.bypassed += 1;
        self.counts.busiest = self.counts.busiest.max(running);
    }

    /// Ends a call that the dependency has served. `running` is the slots in use, including its
    /// own.
    pub(super) fn measure(&mut self, number: u64, target: Duration, running: usize) {
        if let Some(time) = self.end(number) {
            self.times.push(time);
            if time <= target {
                self.counts.fast += 1;
            }
        }
        self.counts.served += 1;
        self.counts.busiest = self.counts.busiest.max(running);
    }

    /// Counts a rejected retry. Returns whether such retries are still few enough to blame their
    /// records.
    pub(super) fn excuse(&mut self) -> bool {
        self.counts.excused += 1;
        self.counts.excused <= self.size() / 2
    }

    /// The median, once the round is over. `is_searching` means that the dependency's capacity is
    /// unknown. Fewer calls then suffice if all of them are fast.
    pub(super) fn median(&mut self, is_searching: bool) -> Option<Median> {
        let Counts { fast, served, .. } = self.counts;
        let size = self.size();
        let measured = self.times.len();
        // A handler that needs no dependency at present must not stay at a low limit. Once the
        // calls of earlier rounds have ended, it gets a median of zero.
        let is_bypassed = served == 0 && self.counts.bypassed >= size;
        if is_bypassed && self.open.range(..=self.stale).next().is_none() {
            return Some(Median::default());
        }
        let is_brief = is_searching && fast == measured;
        let sample_size = if is_brief { self.limit } else { size };
        // Once most of the sample has met the target, the other calls cannot make the median miss
        // it.
        let is_fast = 2 * fast > sample_size;
        // Sampled calls that hang must not keep the round open.
        let is_overdue = served >= 3 * size;
        if is_overdue && measured == 0 {
            self.restart(self.limit);
            return None;
        }
        (is_fast || is_overdue || measured == size).then(|| Median::of(&mut self.times))
    }
}
