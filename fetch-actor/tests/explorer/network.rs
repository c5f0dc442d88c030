//! Drives the session machines, their connections and the brokers.

use std::time::Instant;

use buffer_actor::{Fetched, Flaw, Outcome, TicketId};
use session_actor::fetch_session::Plan;
use session_actor::machine::{Answer, AnswerPartition, Effect, Opened, Request, SessionMachine};
use session_actor::wire::fetch::TopicKey;

use crate::broker::{Pending, Received, Reply, ReplyPart, Wanted};
use crate::data::{Data, Held};
use crate::events::Allowance;
use crate::lane::{Body, LaneActor, Wire, Work, lane_of, response_length};
use crate::notes::Seen;
use crate::world::{FETCH_MAX_WAIT, Fault, Place, ToBuffer, ToPlanner, World, node_id};

const OPENED: Opened = Opened {
    ids_allowed: true,
    authenticate_at: None,
};

impl World {
    /// Passes one input to the session state machine of the lane with this index, and performs its
    /// effects.
    pub(crate) fn session(
        &mut self,
        index: usize,
        event: impl FnOnce(&mut SessionMachine, Instant, &mut Vec<Effect<Data>>),
    ) {
        let mut effects = Vec::new();
        let now = self.now;
        let Some(actor) = &mut self.lanes[index] else {
            return;
        };
        event(&mut actor.get_mut().machine, now, &mut effects);
        if self.frame.fault == Some(Fault::IdleBeforeDone)
            && let Some(done) = effects
                .iter()
                .position(|effect| matches!(effect, Effect::Done(..)))
        {
            let done = effects.remove(done);
            effects.push(done);
        }
        for effect in effects {
            self.perform_session(index, effect);
        }
    }

    fn lane_mut(&mut self, index: usize) -> Option<&mut LaneActor> {
        self.lanes[index].as_mut().map(|actor| actor.get_mut())
    }

    fn set_wire(&mut self, index: usize, wire: Wire) {
        if let Some(actor) = self.lane_mut(index) {
            actor.wire = wire;
        }
    }

    fn perform_session(&mut self, index: usize, effect: Effect<Data>) {
        let (node, lane) = lane_of(index);
        let id = node_id(node);
        match effect {
            // If the scenario has no connection failures, the connection opens within this same
            // step. A separate step would add states to the search without testing anything more.
            Effect::Connect if !self.frame.scenario.allowances.has(Allowance::Lose) => {
                self.set_wire(index, Wire::Open);
                self.session(index, |machine, now, effects| {
                    machine.connected(now, OPENED, effects);
                });
            }
            Effect::Connect => self.set_wire(index, Wire::Connecting),
            Effect::Authenticate => self.session(index, |machine, now, effects| {
                machine.authenticated(now, None, effects);
            }),
            Effect::Send(request) => {
                self.log(|| format!("lane {node}/{lane} sends {request:?}"));
                self.set_wire(index, Wire::Request(request));
            }
            Effect::Read => self.body(index, Body::Read),
            Effect::Skip => self.body(index, Body::Skip),
            Effect::Disconnect => self.set_wire(index, Wire::Closed),
            Effect::NeedMore(ticket, more) => {
                self.to_buffer.push_back(ToBuffer::NeedMore(ticket, more));
            }
            Effect::Done(ticket, outcome, received) => {
                if let Some(actor) = self.lane_mut(index) {
                    actor.work = None;
                }
                if outcome == Outcome::Failed {
                    self.notes.see(Seen::Failed);
                }
                self.place(ticket, Place::ToBuffer);
                self.to_buffer
                    .push_back(ToBuffer::Done(ticket, outcome, received));
            }
            Effect::Idle(session) => {
                self.end_work(index);
                self.to_planner
                    .push_back(ToPlanner::Idle(id, lane, session));
            }
            Effect::Unavailable => {
                self.end_work(index);
                self.to_planner.push_back(ToPlanner::Unavailable(id, lane));
            }
            Effect::RefreshMetadata => self.refresh_wanted = true,
            Effect::LeadersTold(_) => unreachable!("no broker here names a leader"),
            Effect::SessionTrouble(_) => {}
        }
    }

    /// Marks the lane's request as finished when the lane reports to the planner that it is idle or
    /// backing off. Only a touch may end this way. A Fetch request's result must be sent to the
    /// buffer first, so an unfinished one is reported as a violation of I7.
    fn end_work(&mut self, index: usize) {
        let Some(actor) = self.lane_mut(index) else {
            return;
        };
        if let Some(work) = actor.work.take()
            && let Some(ticket) = work.ticket
        {
            self.violated(format!(
                "I7: a lane is reported idle before the buffer receives {ticket:?}"
            ));
        }
    }

    fn body(&mut self, index: usize, to_do: Body) {
        if let Some(actor) = self.lane_mut(index)
            && let Wire::Body(_, body) = &mut actor.wire
        {
            *body = to_do;
        }
    }

    /// A response that exceeds its reserved memory waits until the buffer decides whether it is
    /// read or discarded unread. This passes that decision to the lane that holds `ticket`.
    pub(crate) fn memory(&mut self, ticket: TicketId, kept: bool) {
        let index = (0..4).find(|&index| {
            self.lane_at(index).is_some_and(|actor| {
                let work = actor.work.as_ref();
                work.is_some_and(|work| work.ticket == Some(ticket))
            })
        });
        if let Some(index) = index {
            self.session(index, |machine, now, effects| {
                machine.memory(now, ticket, kept, effects);
            });
        }
    }

    /// Advances the connection of the lane with this index by one step: it opens, its request
    /// reaches the broker, its response arrives, or the response body is read.
    pub(crate) fn advance(&mut self, index: usize) {
        let Some(actor) = self.lane_mut(index) else {
            return;
        };
        let wire = std::mem::replace(&mut actor.wire, Wire::Open);
        match wire {
            Wire::Connecting => self.session(index, |machine, now, effects| {
                machine.connected(now, OPENED, effects);
            }),
            Wire::Request(request) => self.arrive(index, &request),
            Wire::Response(reply) => {
                let length = response_length(&reply);
                self.set_wire(index, Wire::Body(reply, Body::Waits));
                self.session(index, |machine, now, effects| {
                    machine.length(now, length, effects);
                });
                if !self.frame.scenario.splits_bodies {
                    self.read_body(index);
                }
            }
            other => {
                self.set_wire(index, other);
                self.read_body(index);
            }
        }
    }

    fn read_body(&mut self, index: usize) {
        let Some(actor) = self.lane_mut(index) else {
            return;
        };
        match std::mem::replace(&mut actor.wire, Wire::Open) {
            Wire::Body(_, Body::Skip) => {
                self.session(index, |machine, now, effects| machine.skipped(now, effects));
            }
            Wire::Body(reply, Body::Read) => self.deliver_response(index, reply),
            other => self.set_wire(index, other),
        }
    }

    fn deliver_response(&mut self, index: usize, reply: Reply) {
        let received = response_length(&reply);
        self.replies += 1;
        let token = self.replies;
        let Some(actor) = self.lane_at(index) else {
            return;
        };
        let mut alive = self.alive;
        let mut parts = 0;
        let mut partitions = Vec::with_capacity(reply.parts.len());
        let session = actor.machine.session();
        let topic = self.frame.topic_id();
        for part in reply.parts {
            let partition = session
                .topic(TopicKey::Id(topic))
                .and_then(|indices| indices.get(&(part.partition as i32)))
                .copied();
            let fetched = partition.and_then(|id| {
                Some(fetched(
                    &part,
                    token,
                    session.asked(id)?,
                    session.asked_offset(id)?,
                ))
            });
            let fetched = fetched.flatten();
            if part.records.is_some() && fetched.is_none() {
                self.notes.see(Seen::Stray);
            }
            if let Some(fetched) = &fetched {
                parts += 1;
                alive[part.partition] += u64::from(fetched.bytes);
            }
            partitions.push(AnswerPartition {
                partition,
                error_code: part.error_code,
                high_watermark: part.high_watermark,
                last_stable_offset: part.high_watermark,
                log_start_offset: if part.error_code == 0 { 0 } else { -1 },
                preferred_replica: None,
                diverging: None,
                fetched,
            });
        }
        self.alive = alive;
        let received = if parts > 0 {
            self.held.push(Held {
                reply: token,
                parts,
                bytes: received,
            });
            received
        } else {
            0
        };
        let response = Answer {
            error_code: reply.error_code,
            session_id: reply.session_id,
            throttle: std::time::Duration::ZERO,
            partitions,
            leaders: Vec::new(),
        };
        self.session(index, |machine, now, effects| {
            machine.answer(now, response, received, effects);
        });
    }

    /// Delivers a request to its broker.
    fn arrive(&mut self, index: usize, request: &Request) {
        let (node, _) = lane_of(index);
        let forgotten_not_sent = self.frame.fault == Some(Fault::ForgottenNotSent);
        let mut plan = request.plan.clone();
        if forgotten_not_sent {
            plan.forgotten.clear();
        }
        self.check_plan(index, &request.plan);
        if request.max_wait > FETCH_MAX_WAIT {
            self.notes.see(Seen::ExtendedWait);
            let work = self.lane_mut(index).and_then(|actor| actor.work.as_mut());
            if let Some(work) = work {
                work.has_extended_wait = true;
            }
        }
        let received = self.brokers[node].receive(
            node,
            &self.logs,
            &plan,
            request.max_bytes,
            !request.max_wait.is_zero(),
        );
        let wire = match received {
            Received::Response(reply) => {
                if reply.error_code != 0 {
                    self.notes.see(Seen::SessionRefused);
                }
                Wire::Response(reply)
            }
            Received::Wait(pending) => Wire::Polling(pending),
        };
        self.set_wire(index, wire);
        if plan.session_epoch > 0 {
            self.check_session(index, plan.session_id);
        }
    }

    /// Checks that every partition in a request's forgotten list has a valid reason to leave the
    /// fetch session (I5).
    fn check_plan(&mut self, index: usize, plan: &Plan) {
        let Some(work) = self.lane_at(index).and_then(|actor| actor.work.clone()) else {
            self.violated("a request without a grant is in transit".into());
            return;
        };
        for gone in &plan.forgotten {
            self.notes.see(Seen::Forgotten);
            if !work.excused[gone.index as usize] {
                self.violated(format!(
                    "I5: partition {} leaves its session without a valid reason",
                    gone.index
                ));
            }
        }
    }

    /// Checks I5 after the broker has applied an incremental Fetch request: the broker's fetch
    /// session may contain only partitions that the buffer granted, with the granted offsets and
    /// byte limits. After a touch, every byte limit must be 0.
    fn check_session(&mut self, index: usize, session: i32) {
        let (node, _) = lane_of(index);
        let Some(work) = self.lane_at(index).and_then(|actor| actor.work.as_ref()) else {
            return;
        };
        let mismatch = self.brokers[node]
            .parts_of(session)
            .find_map(|held| mismatch(work, held));
        if let Some(text) = mismatch {
            self.violated(text);
        }
    }

    /// Makes the brokers respond to the long polls that can now complete, because a batch was
    /// produced or a leader changed.
    pub(crate) fn wake(&mut self) {
        for index in 0..4 {
            let (node, _) = lane_of(index);
            let due = match self.lane_at(index).map(|actor| &actor.wire) {
                Some(Wire::Polling(pending)) => {
                    self.brokers[node].is_due(node, &self.logs, pending, false)
                }
                _ => false,
            };
            if due {
                self.expire(index);
            }
        }
    }

    /// Completes a long poll with the data that is available.
    pub(crate) fn expire(&mut self, index: usize) {
        let (node, _) = lane_of(index);
        let Some(pending) = self.pending(index).cloned() else {
            return;
        };
        let reply = self.brokers[node].respond(node, &self.logs, &pending);
        self.set_wire(index, Wire::Response(reply));
    }

    pub(crate) fn pending(&self, index: usize) -> Option<&Pending> {
        match self.lane_at(index).map(|actor| &actor.wire) {
            Some(Wire::Polling(pending)) => Some(pending),
            _ => None,
        }
    }

    /// Simulates a broken connection for the lane with this index. Any request or response in
    /// transit is lost, and the lane's session machine is notified of the failure.
    pub(crate) fn lose(&mut self, index: usize) {
        self.set_wire(index, Wire::Closed);
        self.session(index, |machine, now, effects| {
            machine.failed(now, "the connection was lost", effects);
        });
    }

    /// Closes a lane and its fetch session, as the planner has requested.
    pub(crate) fn close_lane(&mut self, index: usize) {
        let (node, _) = lane_of(index);
        let mut plan = None;
        self.session(index, |machine, _, effects| plan = machine.close(effects));
        if let Some(plan) = plan {
            self.brokers[node].close(plan.session_id);
        }
        if self.lanes[index].take().is_none() {
            self.violated("a lane is closed that is not open".into());
        }
    }
}

fn fetched(
    part: &ReplyPart,
    reply: u64,
    epoch: buffer_actor::FetchEpoch,
    requested: i64,
) -> Option<Fetched<Data>> {
    let (first, next) = part.records?;
    Some(Fetched {
        bytes: part.bytes,
        next_offset: next,
        // The value of the leader epoch is irrelevant, because the model's logs are never
        // truncated.
        leader_epoch: Some(0),
        largest_batch: part.largest_batch,
        flaw: Flaw::None,
        data: Data {
            partition: part.partition,
            reply,
            bytes: part.bytes,
            epoch,
            requested,
            first,
            next,
        },
    })
}

fn mismatch(work: &Work, held: Wanted) -> Option<String> {
    let p = held.partition;
    let fits = match &work.asks[p] {
        _ if work.ticket.is_none() => held.max_bytes == 0,
        None => {
            return Some(format!(
                "I5: the session still asks for partition {p} at {}, which was not granted",
                held.offset
            ));
        }
        Some(ask) if ask.parked => held.max_bytes == 0 && held.offset >= ask.offset,
        Some(ask) => held.offset == ask.offset && held.max_bytes == ask.max_bytes,
    };
    (!fits).then(|| {
        format!(
            "I5: the session asks for partition {p} as {held:?}, granted was {:?}",
            work.asks[p]
        )
    })
}
