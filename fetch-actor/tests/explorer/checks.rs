//! Checks the invariants I1 to I9 of `ARCHITECTURE.md`. Some are checked in every state of the
//! model, and the others only when it is at rest, with no message or network step pending.

use buffer_actor::machine::Reason;
use buffer_actor::{Lane, TakeId, TakeRequest};

use crate::broker::PARTITIONS;
use crate::events::Event;
use crate::lane::{Body, Wire, lane_index};
use crate::notes::Seen;
use crate::world::{FETCH_MAX_WAIT, Place, World, node_of};

/// An upper bound on the memory that the buffer reserves for the headers of one Fetch response
/// (everything except records), if the response has both of the model's partitions.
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

    /// Checks an optimization for missed wake-ups (I8). When the buffer reports that a take (the
    /// reader's request for records) would only wait, the reader need not wake the buffer's actor
    /// for it. This check sends a take to a copy of such a buffer, and fails if that returns
    /// records or has any other effect.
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

    /// Checks invariant I1 on the requests that the lanes have in flight, independently of the
    /// buffer's own records: no two of them fetch the same partition under the same fetch epoch.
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

    /// Whether the model is at rest: no message or network step is pending, and the planner has
    /// been sent the current leaders. Only the application, an offset lookup's result, the clock or
    /// the end of a long poll can then cause the next event.
    pub(crate) fn is_quiescent(&self) -> bool {
        let mut steps = Vec::new();
        self.steps(&mut steps);
        steps
            .iter()
            .all(|step| matches!(step, Event::Continue | Event::Found | Event::Committed))
            && !self.refresh_wanted
            && self.leaders_are_published()
    }

    /// Checks the invariants that hold only when no message or network step is pending: no ticket
    /// has leaked (I4), and no poll or partition waits without a valid reason (I8).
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

    /// Checks that no ticket has leaked (I4): every ticket that has not returned to the buffer
    /// belongs to a Fetch request that is in flight, or that will be sent when its lane's touch
    /// ends.
    fn check_tickets(&self) -> Result<(), String> {
        for live in &self.tickets {
            let actor = self.lane_at(lane_index(node_of(live.node), live.lane));
            let work = actor.and_then(|actor| actor.work.as_ref());
            let worked_on = match live.place {
                Place::Session => work.is_some_and(|work| work.ticket == Some(live.id)),
                // A ticket at the planner has not leaked if its lane is busy with a keep-alive
                // touch, because the planner holds the Fetch request back until the touch ends.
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

    /// Checks I8 for one partition: either it is in a request in flight, or the reason that the
    /// buffer states for not fetching it really holds in the model.
    fn check_liveness(&self, p: usize) -> Result<(), String> {
        let Some(entry) = self.table.entries[p] else {
            return Ok(());
        };
        let Some(reason) = self.buffer.get().reason(entry.id) else {
            return Err(format!("I8: partition {p} is assigned and has no reason"));
        };
        if reason == Reason::Budget && self.has_grown[p] {
            self.notes.see(Seen::GrownAndShortOfMemory);
        }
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
            // `NoNode` means that the planner has offered the buffer no lane for the partition.
            // That is legitimate in three cases:
            // - Lane 1 is backing off after a failure.
            // - The partition's last response was an error, and lane 2, which retries such
            //   partitions, is backing off.
            // - Lane 1 is busy, and lane 2 is busy or backing off, so the planner has had no idle
            //   lane to offer.
            Reason::NoNode => {
                is_backing_off(session)
                    || (self.last_failed[p] && is_backing_off(quick))
                    || (busy(session) && (busy(quick) || is_backing_off(quick)))
            }
            // The only other reason for not fetching is an unreadable record batch (`Blocked`). The
            // simulated brokers never send one, so that reason is always wrong.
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
        // Lane 1's long poll may last a long time. A fetchable partition that is not part of that
        // request must therefore be fetched on lane 2, and must not wait for the long poll to end.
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

    /// Whether the buffer is right to withhold a Fetch request for lack of memory. It is right if a
    /// response is waiting for memory, if about half of the budget or more is in use, or if the
    /// free memory is too small to fetch again a response that was discarded unread.
    fn memory_is_short(&self) -> bool {
        let limit = self.frame.scenario.memory;
        let free = limit.saturating_sub(self.buffer.get().memory_used());
        let waits = (0..4).any(|index| {
            let wire = self.lane_at(index).map(|actor| &actor.wire);
            matches!(wire, Some(Wire::Body(_, Body::Waits)))
        });
        let sizes = self.frame.scenario.sizes.into_iter().flatten();
        let largest = sizes.max().map_or(0, u64::from);
        // A response that did not fit in memory was discarded unread and must be fetched again. The
        // buffer may wait for room for the largest batch plus twice a response's header bytes. They
        // count twice because the discarded response's size includes them, and the new request
        // reserves them again.
        let holds_room =
            self.buffer.get().counters().discarded_replies > 0 && free < largest + 2 * FRAMING;
        waits || holds_room || free < limit / 2 + FRAMING
    }

    /// Whether the partition has used up its credit (its prefetch limit, twice its fetch size).
    /// That is so when more than one fetch size of its records is buffered, not counting the
    /// records that the reader holds.
    fn is_at_credit(&self, p: usize) -> bool {
        let Some(entry) = self.table.entries[p].filter(|entry| !entry.paused) else {
            return false;
        };
        let buffered = self.alive[p].saturating_sub(self.reader.bytes_of(p));
        let buffer = self.buffer.get();
        // The buffer may lower a partition's fetch size below `max.partition.fetch.bytes`, which
        // also lowers its prefetch limit. This check accepts the lower size only if the buffer has
        // evicted a paused partition's records to free memory.
        let reduced = buffer
            .fetch_bytes(entry.id)
            .filter(|_| buffer.counters().dropped_paused > 0);
        if reduced.is_some() && buffer.is_on_demand(entry.id) {
            // The buffer learns only from the reader's next take that a lease has been delivered.
            return self.alive[p] > 0 || !self.reader.is_waiting();
        }
        buffered > reduced.unwrap_or(self.frame.scenario.first_window())
    }

    /// Whether the application has received every record of the assigned partitions that are not
    /// paused.
    pub(crate) fn all_is_delivered(&self) -> bool {
        (0..PARTITIONS).all(|p| {
            self.table.entries[p]
                .is_none_or(|entry| entry.paused || entry.next_offset == Some(self.logs.end(p)))
        })
    }
}
