//! Tracks the load on a route's dependency and slots: the calls that the dependency rejects, and
//! the time that failed calls take.
//!
//! A call is *rejected for load* if the handler reports that the dependency is overloaded. An
//! *adaptive limit* then lowers the route's number of slots.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::{EndedCall, PROBE_INTERVAL};

/// Rejections without a success are an outage after this time, by which a quota per second has been
/// renewed.
pub(crate) const QUOTA_PERIOD: Duration = Duration::from_secs(2);

/// The rejections for load that no success has followed.
#[derive(Debug, Clone, Copy)]
struct Rejections {
    since: Instant,
    /// The number of the call that was rejected last. Only a later call's success ends the
    /// rejections.
    latest_call: u64,
}

#[derive(Debug, Default)]
pub(super) struct Load {
    overload: Option<Rejections>,
    /// The time in which failed calls have used more than half of the slots. Each such call moves
    /// its end.
    crowded: Option<Range<Instant>>,
    /// Until when `crowded` is reported. A call counts only once it has failed, so this allows time
    /// for the running calls to fail too.
    crowded_until: Option<Instant>,
}

impl Load {
    #[inline]
    pub(super) fn succeeded(&mut self, call: &EndedCall) {
        self.overload
            .take_if(|rejected| call.needs_dependency && call.number > rejected.latest_call);
    }

    /// Notes a call that has returned an error or has timed out, for
    /// [`crowded_since`](Self::crowded_since).
    pub(super) fn failed(&mut self, call: &EndedCall, slots: usize) {
        let now = call.ended;
        let time = call.duration();
        let earlier = self.crowded.take();
        let from = earlier
            .as_ref()
            .map_or(call.started, |time| time.end.max(call.started));
        // The failed calls are laid end to end, as if they shared half of the slots. If they then
        // reach beyond the present, they have used more than that half.
        let end = from + time.mul_f64(2.0 / slots as f64);
        // The period continues if this call began within it. Otherwise a new one begins.
        let start = earlier
            .filter(|time| time.end >= call.started)
            .map_or(now, |time| time.start);
        let next_failure = now + time + PROBE_INTERVAL;
        self.crowded = Some(start..end.min(next_failure));
        if now < end {
            self.crowded_until = Some(next_failure);
        }
    }

    /// Since when failed calls have been using more than half of the slots.
    pub(super) fn crowded_since(&self, now: Instant) -> Option<Instant> {
        let crowded = self.crowded.as_ref()?;
        let until = self.crowded_until?;
        (now < until).then_some(crowded.start)
    }

    /// Notes a call that was rejected for load. Returns until when the route should start no call;
    /// `None` if the rejections have lasted for [`QUOTA_PERIOD`], and so count as an outage. The
    /// caller uses the result only if fewer slots are no remedy, because the adaptive limit is 1 or
    /// no other call is running.
    pub(super) fn rejected(&mut self, call: &EndedCall) -> Option<Instant> {
        let now = call.ended;
        let since = self.overload.map_or(now, |overload| overload.since);
        let latest_call = call.number;
        self.overload = Some(Rejections { since, latest_call });
        // The first wait is much shorter than the time between probes, because a quota that refills
        // continuously soon allows the next call. The wait grows while the rejections last, to
        // spare the dependency. Its upper bound keeps the route from idling long after a quota is
        // renewed.
        let wait = (2 * (now - since)).clamp(PROBE_INTERVAL / 10, PROBE_INTERVAL * 2);
        (now < since + QUOTA_PERIOD).then_some(now + wait)
    }
}
