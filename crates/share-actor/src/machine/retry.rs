//! Backoff after consecutive failures, and when a poll reports them.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, Streak};
use metadata_actor::report_interval;

use super::context::{Context, Effect};
use crate::ShareError;

/// The backoff after an error that needs an operator. Each one fails a poll, so the configuration
/// cannot shorten it.
const REJECTED_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Retry {
    /// The number of failures since the last success, with which the backoff grows.
    failures: u32,
    /// The end of the backoff.
    not_before: Option<Instant>,
    outage: Option<Outage>,
}

/// Consecutive failures, which polls and health checks report.
#[derive(Debug)]
struct Outage {
    streak: Streak<ShareError>,
    /// Whether the next poll should return the latest error.
    is_reportable: bool,
}

impl Retry {
    /// Starts the backoff after the failure of the attempt that began at `started`. Only the first
    /// failure of an outage is logged.
    pub(super) fn fail(
        &mut self,
        error: ShareError,
        started: Instant,
        backoff: Backoff,
        cx: &mut Context,
    ) {
        let interval = report_interval(cx.config.api_timeout);
        let outage = self.outage.get_or_insert_with(|| {
            cx.effects.push(Effect::Retrying(error.clone()));
            Outage {
                streak: Streak::new(error.clone(), started, interval),
                is_reportable: false,
            }
        });
        let mut delay = backoff.delay(self.failures, cx.jitter.next());
        if !error.is_retriable() {
            delay = delay.max(REJECTED_BACKOFF);
        }
        // A poll returns an error that needs an operator at once. Retries hide any other until it
        // has lasted for `interval`, and a poll then returns it once per interval.
        if !error.is_retriable() || outage.streak.next_report() <= cx.now {
            outage.is_reportable = true;
            outage.streak.reported(cx.now);
        }
        outage.streak.record(error, cx.now);
        self.failures = self.failures.saturating_add(1);
        // Even with a backoff of zero, the retry waits for a timer.
        self.not_before = Some(cx.now + delay.max(Duration::from_millis(1)));
    }

    pub(super) fn succeed(&mut self) {
        *self = Self::default();
    }

    /// Stops reporting the failure, but keeps the backoff growing.
    pub(super) fn end_outage(&mut self) {
        self.outage = None;
    }

    pub(super) const fn skip_backoff(&mut self) {
        self.not_before = None;
    }

    /// Whether the backoff has ended. If not, this sets the timer for its end.
    pub(super) fn is_due(&self, cx: &mut Context) -> bool {
        self.not_before.is_none_or(|at| cx.is_due(at))
    }

    pub(super) const fn not_before(&self) -> Option<Instant> {
        self.not_before
    }

    /// Whether the last attempt has failed.
    pub(super) const fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// The error that the next poll should return, if one is due.
    pub(super) fn take_report(&mut self) -> Option<ShareError> {
        let outage = self.outage.as_mut()?;
        if !outage.is_reportable {
            return None;
        }
        outage.is_reportable = false;
        Some(outage.streak.cause().clone())
    }

    /// The latest error of the current outage and the outage's duration, for health checks.
    pub(super) fn failure(&self) -> Option<(ShareError, Duration)> {
        self.outage
            .as_ref()
            .map(|outage| (outage.streak.cause().clone(), outage.streak.lasted()))
    }
}
