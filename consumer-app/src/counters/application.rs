//! Timings on the application's side: its polls and the calls of its listener.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use actor_kit::{Sampled, Samples};
use coordinator_actor::RebalanceEvent;

/// Shared timings, which the reader writes twice per poll and the handles read. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct ApplicationStats(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// When the last poll began, and how long it took. A poll in progress has its timeout here.
    last_poll: Option<(Instant, Duration)>,
    time_between: Samples,
    idle_ratio: Samples,
    assigned: Samples,
    revoked: Samples,
    lost: Samples,
}

/// Poll timing over the last minute.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct PollMetrics {
    /// Time since the last poll began, if any.
    pub since_last: Option<Duration>,
    /// Milliseconds between the starts of consecutive polls.
    pub time_between: Sampled,
    /// The fraction of that time spent in `poll`: near 1 when waiting for records, near 0 when
    /// processing is the bottleneck.
    pub idle_ratio: Sampled,
}

/// Rebalance listener latency over the last minute, in milliseconds.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct ListenerMetrics {
    /// `assigned`.
    pub assigned: Sampled,
    /// `revoked`.
    pub revoked: Sampled,
    /// `lost`.
    pub lost: Sampled,
}

impl ApplicationStats {
    /// Records the start of a poll, which lasts until the returned guard is dropped.
    pub(crate) fn enter(&self, now: Instant, timeout: Duration) -> InPoll {
        let mut inner = self.lock();
        if let Some((began, took)) = inner.last_poll {
            let between = now.saturating_duration_since(began);
            inner.time_between.record_time(now, between);
            if !between.is_zero() {
                let idle = took.as_secs_f64() / between.as_secs_f64();
                inner.idle_ratio.record(now, idle.min(1.0));
            }
        }
        inner.last_poll = Some((now, timeout));
        InPoll {
            stats: self.clone(),
            began: now,
            at: now,
            is_waiting: false,
        }
    }

    /// Records the duration of a listener call.
    pub(crate) fn called(&self, kind: Callback, took: Duration) {
        let now = actor_kit::now();
        let mut inner = self.lock();
        let samples = match kind {
            Callback::Assigned => &mut inner.assigned,
            Callback::Revoked => &mut inner.revoked,
            Callback::Lost => &mut inner.lost,
        };
        samples.record_time(now, took);
    }

    pub(crate) fn polls(&self, now: Instant) -> PollMetrics {
        let inner = self.lock();
        let since = |(began, _)| now.saturating_duration_since(began);
        PollMetrics {
            since_last: inner.last_poll.map(since),
            time_between: inner.time_between.read(now),
            idle_ratio: inner.idle_ratio.read(now),
        }
    }

    /// The time since the last poll ended. A poll that is no longer driven ends at its timeout.
    pub(crate) fn idle(&self, now: Instant) -> Option<Duration> {
        let (began, took) = self.lock().last_poll?;
        Some(now.saturating_duration_since(began).saturating_sub(took))
    }

    pub(crate) fn listener(&self, now: Instant) -> ListenerMetrics {
        let inner = self.lock();
        ListenerMetrics {
            assigned: inner.assigned.read(now),
            revoked: inner.revoked.read(now),
            lost: inner.lost.read(now),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A method of the rebalance listener.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Callback {
    Assigned,
    Revoked,
    Lost,
}

impl Callback {
    /// The method that handles `event`, if any.
    pub(crate) const fn of(event: &RebalanceEvent) -> Option<Self> {
        match event {
            RebalanceEvent::Checkpoint => None,
            RebalanceEvent::Assigned(_) => Some(Self::Assigned),
            RebalanceEvent::Revoked(_) => Some(Self::Revoked),
            RebalanceEvent::Lost(_) => Some(Self::Lost),
        }
    }
}

/// A guard for a poll in progress. Dropping it records the poll's duration.
#[derive(Debug)]
pub(crate) struct InPoll {
    stats: ApplicationStats,
    began: Instant,
    at: Instant,
    is_waiting: bool,
}

impl InPoll {
    /// Marks the start of a wait, during which the poll may be dropped.
    pub(crate) const fn begin_wait(&mut self) {
        self.is_waiting = true;
    }

    /// Marks the end of a wait at `now`.
    pub(crate) const fn end_wait(&mut self, now: Instant) {
        self.at = now;
        self.is_waiting = false;
    }
}

impl Drop for InPoll {
    fn drop(&mut self) {
        // The clock is read only if the poll was dropped during a wait.
        let end = if self.is_waiting {
            actor_kit::now()
        } else {
            self.at
        };
        let took = end.saturating_duration_since(self.began);
        if let Some((_, last)) = &mut self.stats.lock().last_poll {
            *last = took;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_ratio_is_the_share_of_time_spent_in_polls() {
        let stats = ApplicationStats::default();
        let start = actor_kit::now();
        let at = |millis| start + Duration::from_millis(millis);
        assert_eq!(stats.polls(start).since_last, None);
        let mut polling = stats.enter(at(0), Duration::MAX);
        polling.begin_wait();
        polling.end_wait(at(300));
        drop(polling);
        drop(stats.enter(at(400), Duration::MAX));
        drop(stats.enter(at(600), Duration::MAX));
        let polls = stats.polls(at(700));
        assert_eq!(polls.since_last, Some(Duration::from_millis(100)));
        assert_eq!(polls.time_between.avg(), Some(300.0));
        assert_eq!(polls.time_between.max, Some(400.0));
        let idle = polls.idle_ratio.avg().unwrap();
        assert!((idle - 0.375).abs() < 1e-9, "{idle}");
    }
}
