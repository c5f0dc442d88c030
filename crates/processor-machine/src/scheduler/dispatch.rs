//! Starts and ends the calls that have records of one partition. They start as soon as they have a
//! slot, unlike a [sink](super::batches)'s writes.
//!
//! A failed batch is narrowed down by the same [search](crate::batching) as a write.
//!
//! A *permit* is the retry budget's consent to one call that is likely to fail. A *slot* is the
//! right to run one of a route's concurrent handler calls. A *route* is a set of partitions that
//! share a handler and its limits. In a *long turn*, one partition has its route to itself while
//! its calls return at once. A batch's *search* retries it in parts, to find the bad record.

use std::time::Instant;

use super::drain::SchedulerPhase;
use super::rounds::Backlog;
use super::turns::half;
use super::work::{CallEnd, Purpose};
use super::{Outcome, Scheduler, Work};
use crate::queue::{Batch, Dispatch};

impl<T> Scheduler<T> {
    /// Takes a slot and the partition's next records.
    #[inline]
    pub(super) fn start_call(&mut self, id: usize, now: Instant) -> Option<Work<T>> {
        let partition = &mut self.partitions[id];
        let route = partition.route;
        let waiting = partition.queue.len();
        let state = &self.routes[route.0];
        let has_rate = state.limiter.is_some() || self.limiter.is_some();
        let (batch, purpose) = partition.pop(state.batch_size, has_rate)?;
        // A retry, or a first attempt that follows a failed one, is no sign that the partition
        // advances.
        if batch.first.retries() == 0 && !partition.retries.is_failing() {
            partition.advanced_at = Some(now);
        }
        self.note_caught_up(id, now);
        let mut call = self.begin_call(route, purpose, batch.len(), now);
        let owner = self.run(id, &batch);
        // The retry budget limits the retries instead.
        if batch.first.is_timed_out_suspect() && purpose != Purpose::Retry {
            call.repeats_timeout = true;
            self.timed_out_part_started(route);
        }
        let state = &mut self.routes[route.0];
        let records = waiting.max(state.fresh);
        call.turn_place = state.long_turn.call_started(id, call.number, records, now);
        // The later calls of a long turn leave the derived state to the end of the turn.
        if call.turn_place <= 1 {
            self.derive(id);
        }
        Some(Work::new(call, owner, batch))
    }

    /// Follows up on one partition's records of a call that has finished them.
    pub(super) fn finished(&mut self, id: usize, end: CallEnd<'_>) {
        match self.routes[end.call.route.0].dispatch {
            Dispatch::Single => {}
            // The records may be a part of a search. The rest of this function limits a partition's
            // slots, which does not apply to a sink's shared writes.
            Dispatch::Batch => self.write_finished(id, end),
            Dispatch::Sink => return self.write_finished(id, end),
        }
        let partition = &self.partitions[id];
        let route = &mut self.routes[end.call.route.0];
        // While others have traffic, a partition may use more than half of the slots only after a
        // success at that load. The `+ 1` is the call that has just ended.
        if end.outcome != Outcome::Succeeded {
            route.slot_claims.failed(id);
        } else if partition.running - partition.detached + 1 >= half(route.limits.concurrency) {
            route.slot_claims.succeeded_at_half(id, end.now);
        }
        self.note_caught_up(id, end.now);
    }

    /// Schedules another call for one partition's records of a call that has not finished them.
    pub(super) fn retry(&mut self, id: usize, batch: Batch<T>, end: CallEnd<'_>) {
        if self.route_of(id).is_sink() {
            return self.write_again(id, batch, end);
        }
        let route = &mut self.routes[end.call.route.0];
        route.slot_claims.failed(id);
        // A divided call is one whose records have had different results.
        let may_have_bad_record = end.outcome == Outcome::Failed || end.call.is_divided();
        if route.dispatch == Dispatch::Batch && may_have_bad_record {
            return self.write_again(id, batch, end);
        }
        self.back_off(id, batch, end);
        // A share group's record has spent a delivery attempt, so its first call needs no permit.
        let is_first = end.call.purpose != Purpose::Retry && self.acquisition.is_none();
        if end.outcome == Outcome::Outage && is_first {
            self.partitions[id]
                .retries
                .first_attempts_failed(end.call.size);
        }
    }

    /// Keeps slots free for a partition that has no further record to start.
    #[inline]
    fn note_caught_up(&mut self, id: usize, now: Instant) {
        let partition = &self.partitions[id];
        if partition.queue.len() == 0
            && (partition.assigned.backlog == Backlog::None || partition.is_delayed())
            && self.phase == SchedulerPhase::Running
        {
            self.routes[partition.route.0]
                .slot_claims
                .caught_up(id, now);
        }
    }
}
