//! The actor's side of the intake. In each round it takes the parcels, lets the writer advance, and brings the results back.

use std::sync::Arc;
use std::time::Instant;

use super::{ActorCall, Gate, Intake};
use crate::intake::{Status, Tally, lock};
use crate::machine::{CallId, Route, Sealed, Settled, Writer};
use crate::{Cause, Failure, Outcome};

impl Intake {
    /// Returns all parcels, oldest first. Partition counts change only here, while no parcel is open. Otherwise a partition could have
    /// two open parcels, and their records would lose their order.
    pub(crate) fn begin_round(&mut self, now: Instant, writer: &mut Writer) -> Vec<Sealed> {
        self.seal_all();
        (self.call, writer.urgent_below) = (ActorCall::Needless, self.urgent_below);
        self.round += 1;
        self.waiters
            .expire(now, self.config.max_block, &mut self.woken);
        self.topics.retain(|name, topic| {
            let count = writer.partition_count(name);
            if std::mem::replace(&mut topic.count, count) != count {
                topic.spread.0 = writer.spread(now, name, 0).unwrap_or(0);
                self.waiters.regroup(name, topic);
                self.waiters.wake_first_of_each_line(&mut self.woken);
            }
            count.is_some() || topic.lanes.values().any(|lane| lane.held > 0)
        });
        self.sealed.sort_unstable_by_key(|parcel| parcel.call);
        std::mem::take(&mut self.sealed)
    }

    /// `taken` has the partitions of this round's parcels.
    pub(crate) fn end_round(&mut self, now: Instant, writer: &mut Writer, taken: &[Route]) {
        writer
            .settled
            .drain(..)
            .for_each(|settled| self.resolve(settled));
        let mut has_changed = false;
        for live in Vec::from_iter(
            self.lingering
                .extract_if(.., |live| live.list.strong_count() == 0),
        ) {
            if let Some(lane) = self.lane(&live.route) {
                lane.held -= live.cost;
            }
            self.held -= live.cost;
            has_changed = true;
        }
        for route in taken {
            let slack = (writer.slack(route), self.round);
            if let Some(lane) = self.lane(route) {
                lane.slack = slack;
            }
        }
        for (name, topic) in &mut self.topics {
            let next = writer.spread(now, name, topic.spread.1).unwrap_or(0);
            has_changed |= std::mem::replace(&mut topic.spread, (next, 0)).0 != next;
        }
        if has_changed {
            self.waiters.wake_first_of_each_line(&mut self.woken);
        }
    }

    fn resolve(
        &mut self,
        Settled {
            call,
            mut indices,
            result,
        }: Settled,
    ) {
        let Some(live) = self.live.get_mut(&call) else {
            return;
        };
        let result = result.map_err(|(cause, outcome)| Failure {
            topic: Arc::clone(&live.route.topic),
            cause,
            outcome,
        });
        *match result.as_ref().map_err(|failure| failure.outcome) {
            Ok(_) => &mut self.counts.written,
            Err(Outcome::NotWritten) => &mut self.counts.not_written,
            Err(Outcome::Unknown) => &mut self.counts.unknown,
        } += indices.len() as u64;
        if let (Err(failure), true) = (&result, self.tallies_failures) {
            lock(&self.unreported).add(call, failure, indices.len());
        }
        live.results
            .publish(indices.make_contiguous(), &result, &mut self.woken);
        live.unresolved -= indices.len();
        if live.unresolved == 0 {
            self.lingering.extend(self.live.remove(&call));
        }
    }

    /// All parcels before this one have their results.
    pub(crate) fn resolved(&self) -> CallId {
        let open = self.filling.iter().filter_map(|route| {
            Some(
                self.topics
                    .get(&route.topic)?
                    .lanes
                    .get(&route.partition)?
                    .open
                    .as_ref()?
                    .id,
            )
        });
        open.chain(self.live.keys().next().copied())
            .min()
            .unwrap_or(self.next_id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.resolved() == self.next_id
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.waiters.oldest()?.checked_add(self.config.max_block)
    }

    /// Fails every record that has no result, because the actor has gone. Returns the failures that no flush has reported.
    pub(crate) fn stop(&mut self) -> Tally {
        self.set_gate(Gate::Closed);
        self.seal_all();
        let untaken = self
            .sealed
            .drain(..)
            .map(|parcel| (parcel.call, Outcome::NotWritten));
        for (call, outcome) in
            Vec::from_iter(untaken.chain(self.live.keys().map(|call| (*call, Outcome::Unknown))))
        {
            if let Some(indices) = self
                .live
                .get(&call)
                .map(|live| live.results.missing(live.records))
            {
                self.resolve(Settled {
                    call,
                    indices,
                    result: Err((Cause::Closed, outcome)),
                });
            }
        }
        lock(&self.unreported).rest()
    }

    pub(crate) fn describe(&self, now: Instant, status: &mut Status) {
        (status.counts, status.held_bytes, status.is_closing) =
            (self.counts, self.held, self.gate == Gate::Closed);
        status.blocked = self
            .waiters
            .oldest()
            .map(|since| now.saturating_duration_since(since));
    }
}
