//! Decides which calls still start while a partition is handed back, or while the processor stops.
//!
//! A call that is cancelled at the deadline may already have had its effect, which the next owner
//! then repeats. A drain therefore starts no call that might not end in time, and waits for none
//! that cannot start.
//!
//! A *drain* is the time in which a partition's calls may end before it is released. A *slot* is
//! the right to run one of a route's concurrent handler calls. A *route* is a set of partitions
//! that share a handler and its limits. A *sink* is a handler that stores batches with records of
//! any partitions, and its calls are *writes*. A *job* is a processor that stops at the end of its
//! topics. A partition is *open* while it may start calls.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::route::Route;
use super::{Outcome, RouteId, Scheduler, Source, Wait, Work};

/// A call starts only if this many times the route's recent calls fit into the rest of the drain.
const SAFETY_FACTOR: u32 = 2;

/// Why the processor stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// The application has requested the stop, or a job is done.
    Requested,
    /// An error has occurred, and the handler still works.
    Error,
    /// No further call is possible.
    NoHandler,
}

/// How far a shutdown has come. A scheduler only moves to later variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SchedulerPhase {
    Running,
    /// Only a drain starts calls.
    Stopping,
    /// Records still start, because each has spent a delivery attempt.
    UsingUpAcquired,
    /// No call starts.
    Halted,
}

/// Which waiting records a drain starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Drain {
    /// No waiting record; the drain only waits for the running calls.
    Running,
    /// The records that a sink has collected.
    Collected,
    /// All waiting records, including retries, because the commit cannot list the records that have
    /// overtaken them.
    All,
}

/// The time in which a draining partition may start calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Closing {
    deadline: Instant,
    /// No call starts this close to the deadline, however short the recent ones were. The longest
    /// margin closes first.
    margin: Reverse<Duration>,
}

impl Closing {
    /// The latest time at which a call may start and still be expected to end by the deadline.
    fn last_start(self, route: &Route, phase: SchedulerPhase) -> Option<Instant> {
        // A share group's record that does not start has wasted its attempt, so a call that just
        // fits is worth the risk.
        let factor = match phase {
            SchedulerPhase::UsingUpAcquired => 1,
            _ => SAFETY_FACTOR,
        };
        let needed = route.recent_call_time().saturating_mul(factor);
        self.deadline.checked_sub(needed.max(self.margin.0))
    }
}

impl<T> Scheduler<T> {
    /// Begins a shutdown, or makes one that has begun stricter.
    pub fn stop(&mut self, cause: Stop) {
        let requested = match (cause, self.limits.source) {
            // A consumer group's drain may still start calls, such as a sink's last write.
            (Stop::Requested, Source::Log) => SchedulerPhase::Stopping,
            // Each acquired record has spent a delivery attempt, so it gets its call for as long as
            // the handler works.
            (Stop::Requested | Stop::Error, Source::ShareGroup) => SchedulerPhase::UsingUpAcquired,
            // After an error, a consumer group leaves its waiting records to the next owner, which
            // reads them again at no cost. Without a handler, no call is possible.
            (Stop::Error, Source::Log) | (Stop::NoHandler, _) => SchedulerPhase::Halted,
        };
        self.phase = self.phase.max(requested);
        // No more records come from the consumer. No partition may therefore keep its turn to take
        // records, and no slot needs to stay free for records that have yet to arrive.
        self.interrupt_rounds();
        for route in &mut self.routes {
            route.slot_claims.expect_no_traffic();
        }

        // The partitions start no further call, unless `drain` opens them again. A share group's
        // partitions stay open for their acquired records.
        if self.phase != SchedulerPhase::UsingUpAcquired {
            for id in Vec::from_iter(self.by_name.values().copied()) {
                self.shut(id);
            }
        }
    }

    /// Whether no further call starts, not even in a drain.
    pub fn is_halted(&self) -> bool {
        self.phase == SchedulerPhase::Halted
    }

    /// Ends a call that has no result. Its records are retried, unless a share group is stopping,
    /// whose close releases them.
    pub fn abandon(&mut self, work: Work<T>, now: Instant) {
        // A record that was taken back after its handler had returned is not called again, because
        // later records of its key may have run.
        if let Some(work) = self.abandon_recalled(work, now) {
            self.settle(work, self.abandonment(), now);
        }
    }

    /// The outcome of a call that has ended without a result.
    pub(super) const fn abandonment(&self) -> Outcome {
        match self.phase {
            SchedulerPhase::UsingUpAcquired => Outcome::GivenUp,
            SchedulerPhase::Running | SchedulerPhase::Stopping | SchedulerPhase::Halted => {
                Outcome::Abandoned
            }
        }
    }

    /// Starts no further record of the partition.
    pub fn close(&mut self, name: &TopicPartition) {
        if let Some(&id) = self.by_name.get(name) {
            self.shut(id);
        }
    }

    /// Lets the partition start no further call.
    fn shut(&mut self, id: usize) {
        self.revision += 1;
        self.partitions[id].assigned.is_open = false;
        self.refresh(id);
    }

    /// Lets the partition start the records of `drain` for as long as their calls can end within
    /// `period`. Returns whether a call or a write is running, or a call is still to come. Call it
    /// after each change, until it returns `false`.
    pub fn drain(
        &mut self,
        name: &TopicPartition,
        drain: Drain,
        period: &Range<Instant>,
        now: Instant,
    ) -> bool {
        let Some(&id) = self.by_name.get(name) else {
            return false;
        };
        let route = self.route_of(id);
        let has_backlog = route.fresh > route.batch_size.saturating_mul(2);

        let half = (period.end - period.start) / 2;
        let write_time = self.partitions[id].stage.write_time.expected(now);
        // No call starts within `margin` of the deadline. With `None`, no call starts at all.
        let margin = match drain {
            Drain::Running => None,
            // The intake of all partitions waits for a revocation, and the next owner reads a
            // backlog just as well.
            Drain::Collected if self.phase == SchedulerPhase::Running && has_backlog => None,
            // Writes start only in the first half of a drain, which leaves time for a slow one.
            Drain::Collected => route.is_sink().then_some(half),
            // A record whose outputs or letter are unacknowledged at the deadline is repeated like
            // one whose call is cancelled.
            Drain::All if !write_time.is_zero() => {
                let needed = (route.recent_call_time() + write_time).saturating_mul(SAFETY_FACTOR);
                // The latest write may have waited for an election. The writes in the first half of
                // the drain show how long a write takes now.
                Some(needed.min(half))
            }
            Drain::All => Some(Duration::ZERO),
        };
        // A shutdown can overtake a revocation. Both then drain the partition, and the earlier
        // deadline cancels its calls.
        let deadline = self.partitions[id]
            .closing
            .map_or(period.end, |other| other.deadline.min(period.end));
        let closing = margin.map(|margin| Closing {
            deadline,
            margin: Reverse(margin),
        });
        let last_start = closing.and_then(|closing| closing.last_start(route, self.phase));
        let last_start = last_start.filter(|last| now <= *last && !self.is_halted());
        let partition = &mut self.partitions[id];
        partition.assigned.is_draining = true;
        if let Some(old) = partition.closing {
            self.closing.remove(&(old, id));
        }
        partition.closing = closing;
        if let Some(closing) = closing {
            self.closing.insert((closing, id));
        }
        // The revision stays the same. Otherwise a shutdown and a revocation that drain one
        // partition could keep waking each other.
        self.partitions[id].assigned.is_open = last_start.is_some();
        self.refresh(id);
        let will_start = last_start.is_some_and(|last| match self.wait_of(id) {
            // `Drain::All` includes the retries, so it also waits through backoffs and outages.
            Some(Wait::Backoff | Wait::Outage | Wait::StoreDown(_)) if drain == Drain::All => true,
            wait => wait.is_none_or(|wait| wait.ends_by(last)),
        });
        will_start || self.partitions[id].is_busy()
    }

    /// Closes the draining partitions whose time is up. A worker takes its next call before the
    /// drain can look again.
    pub(super) fn close_late_partitions(&mut self, now: Instant) {
        while let Some(&(closing, id)) = self.closing.first()
            && closing.last_start(self.route_of(id), self.phase) < Some(now)
        {
            self.closing.pop_first();
            self.shut(id);
        }
    }

    /// Lets a stopping share group start only the calls that can end by `deadline`.
    pub fn close_by(&mut self, deadline: Instant) {
        let closing = Closing {
            deadline,
            margin: Reverse(Duration::ZERO),
        };
        for (id, partition) in &mut self.partitions {
            let closing = *partition.closing.get_or_insert(closing);
            self.closing.insert((closing, id));
        }
    }

    /// Whether a share group has a call or a write that is running, or a call that can start by
    /// `deadline`.
    pub fn is_busy(&self, deadline: Instant) -> bool {
        // A partition without a turn has no record ready, and no drain waits for the reason.
        let mut ready = self.routes[RouteId::ONLY.0].slot_claims.partitions();
        let will_start = |id| self.wait_of(id).is_none_or(|wait| wait.ends_by(deadline));
        self.running_records + self.staging.awaited > 0 || ready.any(will_start)
    }
}
