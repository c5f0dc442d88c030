//! Drives the state machines of the buffer and the planner as their actors would: this module
//! delivers each message to a machine and performs the resulting effects.

use std::time::Instant;

use buffer_actor::machine::{BufferMachine, Reason};
use buffer_actor::{
    Arrival, Effect, Grant, Item, Lane, Lease, MaxWait, Outcome, Start, TakeRequest,
};
use fetch_actor::machine::{Effect as PlannerEffect, PlannerMachine};
use session_actor::machine::Job;

use crate::broker::PARTITIONS;
use crate::data::{Data, collect};
use crate::lane::{Work, lane_index};
use crate::notes::Seen;
use crate::reader::{Entry, Take};
use crate::world::{LiveTicket, Place, ToBuffer, ToPlanner, World, node_of};
use crate::{fingerprint::Shared, world::Fault};

type Effects = Vec<Effect<Data>>;

impl World {
    /// Passes one input to the buffer's state machine and performs its effects. Before that, it
    /// returns the memory of Fetch responses that have been freed to the buffer's budget.
    pub(crate) fn buffer<R>(
        &mut self,
        event: impl FnOnce(&mut BufferMachine<Data>, Instant, &mut Effects) -> R,
    ) -> R {
        let mut effects = Effects::new();
        self.notice_drops();
        self.account(&mut effects);
        // Returning freed memory to the budget may have made the buffer grant Fetch requests. The
        // model checks those grants before it applies the input, because the input could change
        // which partitions a grant may omit (I5), for example by resuming a paused one.
        for effect in std::mem::take(&mut effects) {
            self.perform(effect);
        }
        let now = self.now;
        let before = self.buffer.get().counters();
        let result = event(self.buffer.get_mut(), now, &mut effects);
        loop {
            self.notice_drops();
            self.wanted = self.buffer.get().waits_for_memory();
            if !self.wanted || self.released == 0 {
                break;
            }
            self.account(&mut effects);
        }
        let after = self.buffer.get().counters();
        self.notes.counters(before, after);
        for effect in effects {
            self.perform(effect);
        }
        result
    }

    fn account(&mut self, effects: &mut Effects) {
        if self.released > 0 {
            let bytes = std::mem::take(&mut self.released);
            self.buffer.get_mut().release(bytes, effects);
        }
    }

    /// Updates the model's memory accounting for the fetched records that were freed (by Rust's
    /// `Drop`) since the last call. When the last records of a Fetch response are freed, the
    /// response's memory is released, and the buffer is woken if it waits for memory.
    pub(crate) fn notice_drops(&mut self) {
        for dropped in collect() {
            self.alive[dropped.partition] -= u64::from(dropped.bytes);
            let Some(index) = self
                .held
                .iter()
                .position(|held| held.reply == dropped.reply)
            else {
                self.violated(format!("{dropped:?} was dropped twice"));
                continue;
            };
            self.held[index].parts -= 1;
            if self.held[index].parts == 0 {
                self.released += self.held.swap_remove(index).bytes;
                if std::mem::take(&mut self.wanted) {
                    self.to_buffer.push_back(ToBuffer::MemoryReleased);
                }
            }
        }
    }

    fn perform(&mut self, effect: Effect<Data>) {
        match effect {
            Effect::Granted(grant) => {
                self.note_grant(&grant);
                self.to_planner.push_back(ToPlanner::Granted(grant));
            }
            Effect::Assignment { added, removed } => {
                for id in &removed {
                    if let Some(partition) = self.partition_of(*id) {
                        self.table.entries[partition] = None;
                        self.table.retired[partition] = Some(*id);
                    }
                }
                for (id, name) in &added {
                    let partition = name.partition() as usize;
                    self.newly_fetchable[partition] = true;
                    self.last_failed[partition] = false;
                    self.table.entries[partition] = Some(Entry {
                        id: *id,
                        data_epoch: buffer_actor::FetchEpoch(0),
                        fetched_since: buffer_actor::FetchEpoch(0),
                        next_offset: None,
                        paused: false,
                    });
                }
                self.to_planner
                    .push_back(ToPlanner::Assignment(added, removed));
            }
            Effect::Answer(id, Lease { items }) => {
                // Like the real buffer actor, the model removes the records of unassigned
                // partitions from a lease.
                let assigned = |item: &Item<Data>| match item {
                    Item::Data(completed) => self.table.entry(completed.partition).is_some(),
                    Item::Error(_) => true,
                };
                let items = items.into_iter().filter(assigned).collect();
                let items = self.join(items);
                if !self.reader.store_response(id.0, items) {
                    self.violated(format!("{id:?} got a response that no take awaits"));
                }
            }
            Effect::Lookup(lookup) => {
                self.lookups
                    .push((lookup.partition, lookup.epoch, lookup.sought));
            }
            Effect::ReadFrom(..) | Effect::Truncated { .. } => {
                unreachable!("no broker here names a replica or loses records")
            }
            Effect::LookupCommitted(lookup) => {
                self.committed.push((lookup.partition, lookup.epoch))
            }
            Effect::RefreshMetadata(..) => self.refresh_wanted = true,
            Effect::ReadReply(ticket) => self.memory(ticket, true),
            Effect::DiscardReply(ticket) => self.memory(ticket, false),
            Effect::Changed => self.table.word += 1,
            Effect::Position {
                partition,
                data_epoch,
                offset,
                ..
            } => {
                if let Some(index) = self.partition_of(partition) {
                    self.newly_fetchable[index] = true;
                    self.last_failed[index] = false;
                }
                if let Some(entry) = self.table.entry_mut(partition) {
                    entry.data_epoch = data_epoch;
                    entry.fetched_since = data_epoch;
                    entry.next_offset = offset;
                }
            }
            Effect::Paused(partition, paused) => {
                if let Some(index) = self.partition_of(partition) {
                    self.newly_fetchable[index] = !paused;
                    if let Some(poll) = &mut self.reader.poll {
                        poll.resumed[index] |= !paused;
                    }
                }
                if let Some(entry) = self.table.entry_mut(partition) {
                    entry.paused = paused;
                }
            }
            Effect::Watermarks { .. }
            | Effect::Troubled { .. }
            | Effect::Reset { .. }
            | Effect::StartedAtOldest { .. } => {}
        }
    }

    /// Checks that the lane of a new grant has no other outstanding ticket (I2). It also records
    /// which partitions have a valid reason, such as a pause, to be left out of the fetch session.
    /// That is used to check I5 when the request reaches its broker.
    fn note_grant(&mut self, grant: &Grant) {
        let rival = self
            .tickets
            .iter()
            .find(|live| live.node == grant.node && live.lane == grant.lane);
        if let Some(rival) = rival {
            let text = format!(
                "I2: {:?} is granted while {:?} is live",
                grant.ticket, rival.id
            );
            self.violated(text);
        }
        let mut excused = [false; PARTITIONS];
        for (partition, excused) in excused.iter_mut().enumerate() {
            *excused = self.may_be_left_out(partition, node_of(grant.node));
        }
        self.log(|| format!("granted: {:?}, may be left out: {excused:?}", grant.ticket));
        if grant.asks.iter().any(|ask| ask.parked) {
            self.notes.see(Seen::Parked);
        }
        match (grant.lane, grant.max_wait) {
            (Lane::Session, MaxWait::Full | MaxWait::Zero | MaxWait::Patient) => {}
            (Lane::Session, MaxWait::Short) => self.notes.see(Seen::Settles),
            (Lane::Quick, MaxWait::Zero) => self.notes.see(Seen::QuickEvent),
            (Lane::Quick, MaxWait::Short) => self.notes.see(Seen::QuickPoll),
            (Lane::Quick, MaxWait::Full | MaxWait::Patient) => self.notes.see(Seen::QuickRest),
        }
        let mut asks = [None; PARTITIONS];
        for ask in grant.asks.iter() {
            match self.partition_of(ask.partition) {
                Some(partition) => {
                    asks[partition] = Some(*ask);
                    let scenario = &self.frame.scenario;
                    self.has_grown[partition] = scenario.sizes_automatically
                        && u64::try_from(ask.max_bytes)
                            .is_ok_and(|it| it > scenario.first_window());
                    if self.has_grown[partition] {
                        self.notes.see(Seen::Grown);
                    }
                    let next_offset =
                        self.table.entries[partition].and_then(|entry| entry.next_offset);
                    if !ask.parked
                        && next_offset.is_some_and(|next_offset| next_offset < ask.offset)
                    {
                        self.notes.see(Seen::Ahead);
                    }
                }
                None => self.violated(format!("{ask:?} is granted, and is not assigned")),
            }
        }
        self.tickets.push(LiveTicket {
            id: grant.ticket,
            place: Place::ToPlanner,
            node: grant.node,
            lane: grant.lane,
            asks,
            excused,
        });
    }

    /// Whether invariant I5 allows a Fetch request to this broker to omit the partition, for
    /// example because it is paused or has moved. Having buffered records is not a valid reason.
    fn may_be_left_out(&self, partition: usize, node: usize) -> bool {
        let Some(entry) = self.table.entries[partition] else {
            return true;
        };
        let moved =
            self.logs.leaders[partition] != node || self.published_leaders[partition] != Some(node);
        let reason = self.buffer.get().reason(entry.id);
        moved
            || self.last_failed[partition]
            || matches!(
                reason,
                Some(
                    Reason::Paused
                        | Reason::NoPosition
                        | Reason::Validation
                        | Reason::Blocked
                        | Reason::Backoff
                )
            )
    }

    pub(crate) fn place(&mut self, ticket: buffer_actor::TicketId, place: Place) {
        match self.tickets.iter_mut().find(|live| live.id == ticket) {
            Some(live) => live.place = place,
            None => self.violated(format!("I4: {ticket:?} moves to {place:?} and is not live")),
        }
    }

    /// Delivers the first message in the buffer's mailbox.
    pub(crate) fn deliver_to_buffer(&mut self) {
        let Some(message) = self.to_buffer.pop_front() else {
            return;
        };
        self.log(|| format!("buffer <- {message:?}"));
        match message {
            ToBuffer::Reserve(node, lane, plan, candidates, refused) => {
                self.buffer(|machine, _, effects| {
                    machine.reserve(node, lane, plan, candidates, refused, effects);
                });
            }
            ToBuffer::Withdraw(node, lane) => {
                self.buffer(|machine, _, effects| machine.withdraw(node, lane, effects));
            }
            ToBuffer::LeadersChanged(moved) => {
                for id in &moved {
                    if let Some(partition) = self.partition_of(*id) {
                        self.newly_fetchable[partition] = true;
                        self.last_failed[partition] = false;
                    }
                }
                self.buffer(|machine, _, effects| machine.leaders_changed(moved, effects));
            }
            ToBuffer::Done(ticket, outcome, received) => {
                if matches!(outcome, Outcome::Failed) {
                    self.note_failure(ticket);
                }
                // The buffer may grant a request as soon as it learns of freed memory. The model
                // reports freed memory in a separate step, so that such a grant is checked against
                // the state from before this Fetch result.
                self.buffer(|_, _, _| ());
                self.tickets.retain(|live| live.id != ticket);
                self.note_replies(&outcome);
                let mut arrival = Arrival::default();
                arrival.response_time = self.frame.scenario.round_trip;
                self.buffer(|machine, now, effects| {
                    if let Outcome::Reply(replies) = &outcome {
                        machine.measured(now, ticket, replies, received, arrival);
                    }
                    machine.done(now, ticket, outcome, received, effects);
                });
            }
            ToBuffer::Abandoned(ticket) => {
                self.tickets.retain(|live| live.id != ticket);
                self.notes.see(Seen::Abandoned);
                self.buffer(|machine, now, effects| {
                    machine.done(now, ticket, Outcome::Abandoned, 0, effects);
                });
            }
            ToBuffer::NeedMore(ticket, more) => {
                self.notes.see(Seen::LargerThanReserved);
                self.buffer(|machine, now, effects| {
                    machine.need_more(now, ticket, more, effects);
                });
            }
            ToBuffer::Take(request) => {
                self.buffer(|machine, now, effects| machine.take(now, request, effects));
            }
            ToBuffer::MemoryReleased => self.buffer(|_, _, _| ()),
        }
    }

    /// If the failed Fetch request was on lane 2, marks its partitions as allowed to wait for lane
    /// 1's next request. The liveness check (I8) then does not require lane 2 to fetch them during
    /// lane 1's long poll.
    fn note_failure(&mut self, ticket: buffer_actor::TicketId) {
        let mut live = self.tickets.iter();
        if let Some(live) = live.find(|live| live.id == ticket && live.lane == Lane::Quick) {
            for (ask, left) in live.asks.iter().zip(&mut self.left_to_lane_1) {
                *left |= ask.is_some();
            }
        }
    }

    fn note_replies(&mut self, outcome: &Outcome<Data>) {
        let Outcome::Reply(replies) = outcome else {
            return;
        };
        for reply in replies {
            if let Some(partition) = self.partition_of(reply.partition) {
                self.last_failed[partition] = reply.error_code != 0;
            }
            if reply.error_code != 0 {
                self.notes.see(Seen::PartitionError);
            }
        }
    }

    /// Passes one input to the planner's state machine and performs its effects.
    pub(crate) fn planner(
        &mut self,
        event: impl FnOnce(&mut PlannerMachine, Instant, &mut Vec<PlannerEffect>),
    ) {
        let mut effects = Vec::new();
        let now = self.now;
        event(self.planner.get_mut(), now, &mut effects);
        for effect in effects {
            self.plan(effect);
        }
    }

    fn plan(&mut self, effect: PlannerEffect) {
        match effect {
            PlannerEffect::Reserve {
                node,
                lane,
                plan,
                candidates,
                refused,
            } => self
                .to_buffer
                .push_back(ToBuffer::Reserve(node, lane, plan, candidates, refused)),
            PlannerEffect::Withdraw(node, lane) => {
                self.to_buffer.push_back(ToBuffer::Withdraw(node, lane));
            }
            PlannerEffect::LeadersChanged(moved) => {
                self.to_buffer.push_back(ToBuffer::LeadersChanged(moved));
            }
            PlannerEffect::Abandon(ticket) => {
                if self.frame.fault != Some(Fault::TicketLost) {
                    self.place(ticket, Place::ToBuffer);
                    self.to_buffer.push_back(ToBuffer::Abandoned(ticket));
                }
            }
            PlannerEffect::Open(node, lane, _) => {
                let index = lane_index(node_of(node), lane);
                if self.lanes[index].is_some() {
                    self.violated(format!("a {lane} lane of node {node} is opened twice"));
                }
                self.lanes[index] = Some(Shared::new(self.frame.lane(index)));
            }
            PlannerEffect::Close(node, lane) => self.close_lane(lane_index(node_of(node), lane)),
            PlannerEffect::Start(node, lane, job, table) => {
                let work = match &job {
                    Job::Fetch(grant) => self.work_of(grant),
                    Job::Touch => {
                        self.notes.see(Seen::Touched);
                        Work {
                            ticket: None,
                            asks: [None; PARTITIONS],
                            excused: [false; PARTITIONS],
                            is_long_poll: false,
                            has_extended_wait: false,
                        }
                    }
                };
                let index = lane_index(node_of(node), lane);
                match &mut self.lanes[index] {
                    Some(actor) => actor.get_mut().work = Some(work),
                    None => self.violated(format!("node {node} has no {lane} lane to start")),
                }
                self.session(index, |machine, now, effects| {
                    machine.start(now, job, table, effects);
                });
            }
            PlannerEffect::RefreshMetadata => self.refresh_wanted = true,
        }
    }

    fn work_of(&mut self, grant: &Grant) -> Work {
        self.place(grant.ticket, Place::Session);
        let mut work = Work {
            ticket: Some(grant.ticket),
            asks: [None; PARTITIONS],
            excused: [false; PARTITIONS],
            is_long_poll: matches!(grant.max_wait, MaxWait::Full | MaxWait::Patient),
            has_extended_wait: false,
        };
        if let Some(live) = self.tickets.iter().find(|live| live.id == grant.ticket) {
            work.asks = live.asks;
            work.excused = live.excused;
        }
        let marks = self
            .newly_fetchable
            .iter_mut()
            .zip(&mut self.left_to_lane_1);
        for (ask, (newly_fetchable, left)) in work.asks.iter().zip(marks) {
            let is_requested = ask.is_some_and(|ask| !ask.parked);
            *newly_fetchable &= !is_requested;
            *left &= !is_requested;
        }
        work
    }

    /// Delivers the first message in the planner's mailbox.
    pub(crate) fn deliver_to_planner(&mut self) {
        let Some(message) = self.to_planner.pop_front() else {
            return;
        };
        self.log(|| format!("planner <- {message:?}"));
        match message {
            ToPlanner::Granted(grant) => {
                self.place(grant.ticket, Place::Planner);
                self.planner(|machine, now, effects| machine.granted(now, grant, effects));
            }
            ToPlanner::Assignment(added, removed) => {
                self.planner(|machine, now, effects| {
                    machine.assignment(now, added, &removed, effects);
                });
            }
            ToPlanner::Snapshot(snapshot) => {
                self.planner(|machine, now, effects| machine.snapshot(now, snapshot, effects));
            }
            ToPlanner::Idle(node, lane, session) => {
                self.planner(|machine, now, effects| {
                    machine.idle(now, node, lane, session, effects);
                });
            }
            ToPlanner::Unavailable(node, lane) => {
                self.planner(|machine, _, effects| machine.unavailable(node, lane, effects));
            }
        }
    }

    /// Puts the reader's take in the buffer's mailbox.
    pub(crate) fn send_take(&mut self, take: Take) {
        if !take.returned.is_empty() {
            self.notes.see(Seen::LeaseReturned);
        }
        let request = TakeRequest {
            id: buffer_actor::TakeId(take.id),
            received: take.received,
            holding: take.holding,
            returned: take.returned,
            until: take.waits.then(|| self.now + LONG),
        };
        self.to_buffer.push_back(ToBuffer::Take(request));
    }

    /// Replaces the consumer's assigned partitions. `starts` has the starting position of each
    /// assigned partition, and `None` for each unassigned one.
    pub(crate) fn assign(&mut self, starts: [Option<Start>; PARTITIONS]) {
        let wanted: Vec<_> = starts
            .into_iter()
            .enumerate()
            .filter_map(|(partition, start)| Some((self.frame.name(partition).clone(), start?)))
            .collect();
        self.buffer(|machine, now, effects| machine.assign(now, wanted, effects));
    }
}

/// The timeout of the application's polls in the model. It is longer than every other timeout and
/// backoff, so those always expire before a poll times out.
const LONG: std::time::Duration = std::time::Duration::from_secs(100_000_000);
