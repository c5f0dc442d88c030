//! Limits the size of transactions to what the brokers can take within the timeout.
//!
//! The limit starts small, because the first backlog would otherwise meet a quota or a slow broker
//! with all its size. Whenever the limit has held records back, it follows the measured rate. That
//! rate mistakes a broker's fixed delay for an effect of size, so a limit that the rate does not
//! raise is raised on trial. A trial fails if the writes then take longer, and makes the next one
//! wait four times as long.

use std::time::{Duration, Instant};

use producer_actor::WriteReport;

/// The least limit after a timeout that shows no rate, because no write has succeeded or a
/// partition is unavailable.
const LEAST_GUESS: u64 = 64 * 1024;

const FIRST_LIMIT: u64 = 256 * 1024;

/// The most that one transaction multiplies the limit by.
const MAX_GROWTH: u64 = 8;

/// The highest limit. It is below the [weight](crate::Taken::weight) of a record that must stay
/// alone.
const MAX_LIMIT: u64 = u64::MAX / 4;

/// The most commits between two trials.
const MAX_TRIAL_WAIT: u32 = 64;

/// A broker measures a quota over this time by default, so an unthrottled transaction within it
/// does not show that the quota has room.
const QUOTA_WINDOW: Duration = Duration::from_secs(11);

#[derive(Debug)]
pub(super) struct SizeLimit {
    /// The limit, in the memory that the staged records and their outputs take.
    bytes: u64,
    /// The commits that must still fill the limit before the next trial.
    commits_until_trial: u32,
    /// The number of commits that the latest failed trial has imposed as a wait.
    trial_wait: u32,
    /// The limit and the write time before the current trial.
    trial: Option<(u64, Duration)>,
    /// Until this time, a broker's quota counts as limiting the rate.
    quota_until: Option<Instant>,
}

impl SizeLimit {
    pub(super) const fn new() -> Self {
        Self {
            bytes: FIRST_LIMIT,
            commits_until_trial: 0,
            trial_wait: 0,
            trial: None,
            quota_until: None,
        }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Notes whether a broker has throttled the transaction. Call it for every transaction, before
    /// reporting the outcome.
    pub(super) fn note_throttle(&mut self, report: &WriteReport, now: Instant) {
        if !report.throttle_time.is_zero() {
            self.quota_until = Some(now + report.throttle_left + QUOTA_WINDOW);
        }
    }

    /// Adapts the limit after a transaction whose `bytes` were all written in time, and which the
    /// limit has kept from taking more.
    pub(super) fn filled(&mut self, bytes: u64, report: &WriteReport, now: Instant) {
        // A small transaction beside one large record does not test the limit.
        let is_full = bytes >= self.bytes / 4;

        let write_time = report.write_time.unwrap_or_default();
        // The time of the transaction's other steps, such as its commit.
        let others = report.total_time.saturating_sub(write_time);
        let budget = (report.timeout * 3 / 4).saturating_sub(others);
        // The bytes that could be written in three quarters of the timeout, at the measured rate.
        let fit = scale(bytes, budget, write_time + report.throttle_left);
        let limit = self.bytes.max(bytes);
        let trial = if is_full { self.trial } else { None };
        // A trial has passed if the writes took at most an eighth longer than before it.
        let has_passed = trial.is_some_and(|(_, before)| write_time <= before + before / 8);
        if let Some((before, _)) = trial {
            // Slower writes undo the trial only if they also exceed their part of the timeout.
            if !has_passed && fit < bytes {
                return self.lower_to(before);
            }
            self.trial = None;
            self.commits_until_trial = 0;
            self.trial_wait = 0;
        }
        let next = if !report.throttle_time.is_zero() && fit < bytes && report.requests > 1 {
            // A quota has made the writes too slow, so the limit falls to what fits.
            fit.max(one_request(bytes, report))
        } else if self.quota_until > Some(now) {
            // The quota sets the rate, so a larger transaction would only risk more.
            limit.max(fit.min(limit * 2).min(FIRST_LIMIT))
        } else if fit > limit + limit / 4 {
            // The measured rate allows clearly more.
            fit.min(limit.saturating_mul(MAX_GROWTH))
        } else if !is_full {
            limit
        } else if self.commits_until_trial > 0 {
            self.commits_until_trial -= 1;
            limit
        } else {
            self.trial = Some((limit, write_time));
            // If the brokers serve the requests one at a time, twice as many would time out.
            if has_passed || report.requests <= 1 {
                limit.saturating_mul(2)
            } else {
                limit + limit / 4
            }
        };
        self.bytes = next.clamp(1, MAX_LIMIT);
    }

    /// Like `filled`, for a transaction in which the producer has written all outputs to find the
    /// rejected ones. The producer limits the time for that, so the limit doubles only if the
    /// writes were quick.
    pub(super) fn searched(&mut self, report: &WriteReport) {
        if report.write_time < Some(report.timeout / 8) {
            self.bytes = (self.bytes * 2).min(MAX_LIMIT);
        }
    }

    /// Lowers the limit after a transaction of `bytes` has timed out with only `written` of them
    /// written.
    pub(super) fn timed_out(&mut self, bytes: u64, written: u64, report: &WriteReport) {
        // If the writes never began, or were quick, a coordinator or a lookup has taken the time.
        let Some(write_time) = report.write_time else {
            return;
        };
        if report.unwritten.is_empty() && write_time < report.timeout / 4 {
            return;
        }
        // Without a measured rate, the size is halved. Otherwise it is at least halved, and falls
        // to what could be written in half of the timeout, or under a quota to one request.
        let limit = if written == 0 || !report.unavailable.is_empty() {
            (bytes / 2).max(LEAST_GUESS)
        } else if report.throttle_time.is_zero() {
            scale(written, report.timeout / 2, write_time).min(bytes / 2)
        } else {
            one_request(written, report).min(bytes / 2)
        };
        self.lower_to(limit);
    }

    /// Lowers the limit. If a trial was running, it has failed.
    pub(super) fn lower_to(&mut self, limit: u64) {
        if self.trial.take().is_some() {
            self.trial_wait = (self.trial_wait * 4).clamp(4, MAX_TRIAL_WAIT);
            self.commits_until_trial = self.trial_wait;
        }
        self.bytes = limit.clamp(1, self.bytes);
    }
}

/// What one request has carried, with a margin. The throttle after a transaction's only request
/// passes before the next one begins.
fn one_request(written: u64, report: &WriteReport) -> u64 {
    written / u64::from(report.requests.max(1)) * 3 / 4
}

/// The bytes that fit into `budget`, if `bytes` take `time`.
fn scale(bytes: u64, budget: Duration, time: Duration) -> u64 {
    let scaled = u128::from(bytes) * budget.as_micros() / time.as_micros().max(1);
    scaled.try_into().unwrap_or(u64::MAX)
}
