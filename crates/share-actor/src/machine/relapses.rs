//! Notices a session that keeps failing although it works in between.
//!
//! Each failure can end its locks, so the records that it acquires next are the same ones again,
//! and the later ones wait.
//!
//! A *relapse* is a failure that follows a success, within `RECOVERY` of the previous failure.

use std::time::{Duration, Instant};

use actor_kit::Streak;

use crate::ShareError;

/// A session that has worked for this long has recovered.
pub(super) const RECOVERY: Duration = Duration::from_secs(30);

/// The number of failures, and the time over which they must recur, before they are reported. Fewer
/// or briefer ones occur whenever a broker restarts.
const FAILURES: u32 = 3;
const LASTING: Duration = Duration::from_secs(20);

/// A single outage of this length is reported after its end too. With the wait for each partition
/// to be fetched again, it becomes a stall of 30 s.
const LONG_OUTAGE: Duration = Duration::from_secs(25);
/// For how long after the latest failure the failures are reported. That also holds for a single
/// [`LONG_OUTAGE`], because its partitions are stalled until each has had a response and a handler
/// call.
const RECENT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Every request since the first failure has failed. That is one outage, which ends with the
    /// next success.
    Outage,
    /// A request has succeeded since the outage, and none has failed.
    Recovered,
    /// A request has failed again after a success.
    Relapsed,
}

/// A series of failures, none of which began `RECOVERY` or more after the previous one.
#[derive(Debug)]
struct Failures {
    streak: Streak<ShareError>,
    count: u32,
    phase: Phase,
}

#[derive(Debug, Default)]
pub(super) struct Relapses(Option<Failures>);

impl Relapses {
    /// The attempt that began at `started` has failed.
    pub(super) fn fail(&mut self, error: &ShareError, started: Instant, now: Instant) {
        self.0
            .take_if(|failures| failures.streak.last_failure() + RECOVERY <= started);
        let failures = self.0.get_or_insert_with(|| Failures {
            streak: Streak::new(error.clone(), started, RECOVERY),
            count: 0,
            phase: Phase::Outage,
        });
        failures.streak.record(error.clone(), now);
        failures.count = failures.count.saturating_add(1);
        if failures.phase == Phase::Recovered {
            failures.phase = Phase::Relapsed;
        }
    }

    /// Notes a successful request. The failures stay on record, because another may follow.
    pub(super) fn succeed(&mut self) {
        if let Some(failures) = &mut self.0
            && failures.phase == Phase::Outage
        {
            failures.phase = Phase::Recovered;
        }
    }

    /// The latest failure and the time for which the failures have recurred, if they are numerous,
    /// lasting and recent enough for a health check. `worked_until` is the time up to which the
    /// session has worked. A response that `is_overdue` counts as a relapse before its timeout.
    pub(super) fn report(
        &self,
        worked_until: Instant,
        is_overdue: bool,
    ) -> Option<(ShareError, Duration)> {
        let Failures {
            streak,
            count,
            phase,
        } = self.0.as_ref()?;
        let lasting = match phase {
            // The session's `Retry` reports an outage while it lasts.
            Phase::Outage => return None,
            Phase::Recovered if !is_overdue => LONG_OUTAGE,
            Phase::Recovered | Phase::Relapsed => LASTING,
        };
        let is_recent = worked_until < streak.last_failure() + RECENT;
        if !is_recent || *count < FAILURES || streak.lasted() < lasting {
            return None;
        }
        Some((streak.cause().clone(), streak.lasted()))
    }
}
