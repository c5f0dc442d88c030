//! Checks the invariants I1 to I9 of `ARCHITECTURE.md`: some in every state, and the others when the system is at rest.

use buffer_actor::machine::Reason;
use buffer_actor::{Lane, TakeId, TakeRequest};

use crate::broker::PARTITIONS;
use crate::events::Event;
use crate::lane::{Body, Wire, lane_index};
use crate::world::{FETCH_MAX_WAIT, Place, World, node_of};

/// An upper bound on the bytes that the buffer reserves for the non-record fields of a Fetch response with both of the
/// model's partitions.
const FRAMING: u64 = 1_000;

impl World {
    /// Checks the invariants that hold in every state.
    pub(crate) fn check(&self) -> Result<(), String> {
        if let Some(text) = &self.violation {
            return Err(text.clone());
        }
        if let Err(violation) = self.buffer.get().check_invariants() {
            return Err(violation.to_string());
        }
        self.check_take()?;
        self.check_custody()
    }

    /// Checks part of I8. The buffer can signal that it has nothing to deliver, so that the reader need not send a
    /// take. This check sends a take to a copy of the buffer in that state, and fails if the take has any effect.
    fn check_take(&self) -> Result<(), String> {
        if !self.buffer.is_new() || !self.buffer.get().take_would_wait() {
            return Ok(());
        }
        let mut buffer = self.buffer.get().clone();
        let mut effects = Vec::new();
        let take = TakeRequest {
            id: TakeId(u64::MAX),
            received: u64::MAX,
            holding: Vec::new(),
            returned: Vec::new(),
            until: Some(self.now + FETCH_MAX_WAIT),
        };
        buffer.take(self.now, take, &mut effects);
        match effects.first() {
            None => Ok(()),
            Some(effect) => Err(format!(
                "I8: a take need not be sent and would bring {effect:?}{}",
                self.describe()
            )),
        }
    }

    /// Checks I1 from the network's side: no two requests in flight fetch a partition under the same fetch epoch.
    fn check_custody(&self) -> Result<(), String> {
        let lanes = || self.lanes.iter().flatten().map(|actor| actor.get());
        for p in 0..PARTITIONS {
            for (index, one) in lanes().enumerate() {
                let Some(ask) = one.ask(p) else { continue };
                let twice = lanes()
                    .skip(index + 1)
                    .filter_map(|other| other.ask(p))
                    .any(|other| other.partition == ask.partition && other.epoch == ask.epoch);
                if twice {
                    return Err(format!(
                        "I1: two requests ask for partition {p} under {:?}",
                        ask.epoch
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether the system is at rest: only the application, lookups, the clock or the end of a long poll can cause the next
    /// event.
    pub(crate) fn is_quiescent(&self) -> bool {
        let mut steps = Vec::new();
        self.steps(&mut steps);
        steps
            .iter()
            .all(|step| matches!(step, Event::Continue | Event::Found | Event::Committed))
            && !self.refresh_wanted
            && self.leaders_are_published()
    }

    /// Checks the invariants that hold when the system is at rest.
    pub(crate) fn check_at_rest(&self) -> Result<(), String> {
        self.check_tickets()?;
        if self.has_outside_event && self.reader.is_waiting() {
            return Err(format!(
                "I8: a poll waits though there is something else to see{}",
                self.describe()
            ));
        }
        for p in 0..PARTITIONS {
            self.check_liveness(p)?;
        }
        Ok(())
    }

    /// Checks that no ticket has leaked (I4): every live ticket belongs to a request that a lane is sending, or is
    /// about to send after a touch.
    fn check_tickets(&self) -> Result<(), String> {
        for live in &self.tickets {
            let actor = self.lane_at(lane_index(node_of(live.node), live.lane));
            let work = actor.and_then(|actor| actor.work.as_ref());
            let worked_on = match live.place {
                Place::Session => work.is_some_and(|work| work.ticket == Some(live.id)),
                // The planner may keep a ticket while the lane finishes a touch.
                Place::Planner => work.is_some_and(|work| work.ticket.is_none()),
                Place::ToPlanner | Place::ToBuffer => false,
            };
            if !worked_on {
                return Err(format!(
                    "I4: {:?} is live, and no lane works on it ({:?})",
                    live.id, live.place
                ));
            }
        }
        Ok(())
    }

    /// Checks I8 for one partition: either it is in a request in flight, or the reason that the buffer states for not
    /// fetching it really holds in the model.
    fn check_liveness(&self, p: usize) -> Result<(), String> {
        let Some(entry) = self.table.entries[p] else {
            return Ok(());
        };
        let Some(reason) = self.buffer.get().reason(entry.id) else {
            return Err(format!("I8: partition {p} is assigned and has no reason"));
        };
        let node = self.logs.leaders[p];
        let [session, quick] = Lane::ALL.map(|lane| self.lane_at(lane_index(node, lane)));
        let busy = |lane: Option<&crate::lane::LaneActor>| lane.is_some_and(|lane| lane.is_busy());
        let is_backing_off =
            |lane: Option<&crate::lane::LaneActor>| lane.is_some_and(|lane| lane.is_backing_off());
        let true_reason = match reason {
            Reason::InFlight => self.lanes.iter().flatten().any(|actor| {
                let ask = actor.get().ask(p);
                ask.is_some_and(|ask| ask.partition == entry.id)
            }),
            Reason::Paused => entry.paused,
            Reason::NoPosition => {
                let looked_up = self.lookups.iter().any(|&(id, ..)| id == entry.id);
                looked_up || self.committed.iter().any(|&(id, _)| id == entry.id)
            }
            Reason::Validation => self.lookups.iter().any(|&(id, ..)| id == entry.id),
            Reason::Backoff => self.last_failed[p] && self.buffer.get().poll_timeout().is_some(),
            Reason::Credit => {
                let other_is = (0..PARTITIONS)
                    .any(|other| self.logs.leaders[other] == node && self.is_at_credit(other));
                self.is_at_credit(p) || (other_is && (busy(quick) || is_backing_off(quick)))
            }
            Reason::Budget => self.memory_is_short(),
            Reason::NextRequest => busy(session) || busy(quick),
            // `NoNode` means that no lane was offered for the partition. That is valid if lane 1 is backing off; if
            // lane 2, which alone retries a partition after an error, is backing off; or if neither lane has been free
            // since this broker became the leader.
            Reason::NoNode => {
                is_backing_off(session)
                    || (self.last_failed[p] && is_backing_off(quick))
                    || (busy(session) && (busy(quick) || is_backing_off(quick)))
            }
            // The buffer's remaining reasons for not fetching cannot be true here, because this model has no invalid
            // batches.
            _ => false,
        };
        if !true_reason {
            return Err(format!(
                "I8: partition {p} is not in flight, and {reason:?} is not why{}",
                self.describe()
            ));
        }
        let hurried = self.newly_fetchable[p] && reason == Reason::NextRequest;
        if hurried && !busy(quick) && !is_backing_off(quick) && !is_backing_off(session) {
            return Err(format!(
                "I8: partition {p} became fetchable and waits for lane 1, with lane 2 idle{}",
                self.describe()
            ));
        }
        let work = session.and_then(|lane| lane.work.as_ref());
        let polls = work.is_some_and(|work| work.is_long_poll) && !self.left_to_lane_1[p];
        // A long poll on lane 1 may take a long time, so a partition that it does not include must be fetched on lane 2
        // instead of waiting.
        let has_extended_wait = work.is_some_and(|work| work.has_extended_wait);
        let waits = reason == Reason::NextRequest && (polls || has_extended_wait);
        if waits && !busy(quick) && !is_backing_off(quick) {
            return Err(format!(
                "I8: partition {p} waits for the end of a long poll that does not name it, with lane 2 idle{}",
                self.describe()
            ));
        }
        Ok(())
    }

    /// Whether a lack of memory justifies not fetching: too little of the budget is free for a new request or for the
    /// retry of a discarded response, or a response is waiting for memory.
    fn memory_is_short(&self) -> bool {
        let limit = self.frame.scenario.memory;
        let free = limit.saturating_sub(self.buffer.get().memory_used());
        let waits = (0..4).any(|index| {
            let wire = self.lane_at(index).map(|actor| &actor.wire);
            matches!(wire, Some(Wire::Body(_, Body::Waits)))
        });
        let sizes = self.frame.scenario.sizes.into_iter().flatten();
        let largest = sizes.max().map_or(0, u64::from);
        // After a response was discarded for lack of memory, its retry needs room for the largest batch plus twice the
        // non-record bytes: once as part of the discarded response's size, and once for the new request.
        let holds_room =
            self.buffer.get().counters().discarded_replies > 0 && free < largest + 2 * FRAMING;
        waits || holds_room || free < limit / 2 + FRAMING
    }

    /// Whether the partition has reached its prefetch limit: the records that the buffer holds for it, not counting
    /// those leased to the reader, leave no room for another fetch of the full size.
    fn is_at_credit(&self, p: usize) -> bool {
        let Some(entry) = self.table.entries[p].filter(|entry| !entry.paused) else {
            return false;
        };
        let buffered = self.alive[p].saturating_sub(self.reader.bytes_of(p));
        let buffer = self.buffer.get();
        // The buffer may fetch less than `max.partition.fetch.bytes` for a partition only after it has dropped a paused
        // partition's records to free memory.
        let reduced = buffer
            .fetch_bytes(entry.id)
            .filter(|_| buffer.counters().dropped_paused > 0);
        buffered > reduced.unwrap_or(self.frame.scenario.partition_max.into())
    }

    /// Whether the application has received every record of the assigned partitions that are not paused.
    pub(crate) fn all_is_delivered(&self) -> bool {
        (0..PARTITIONS).all(|p| {
            self.table.entries[p]
                .is_none_or(|entry| entry.paused || entry.next_offset == Some(self.logs.end(p)))
        })
    }
}
