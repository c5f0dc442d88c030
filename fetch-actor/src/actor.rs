//! The shell around [`PlannerMachine`]. It passes each message to the machine and sends the effects
//! as one-way messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use actix::{Actor, ActorContext, AsyncContext, Context, Handler, Recipient};
use actor_kit::{Alarm, Vital};
use buffer_actor::messages::{
    AssignmentChanged, Granted, LeadersChanged, ReadFrom, Reserve, Withdraw,
};
use buffer_actor::{Lane, Ticket};
use kafka_types::{Address, NodeId};
use metadata_actor::messages::{LeaderUnknown, SnapshotChanged};
use session_actor::PartitionTable;
use session_actor::machine::Job;
use session_actor::messages::{CloseLane, LaneIdle, LaneJob, LaneLost, LaneUnavailable, StartJob};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tracing::debug;

use crate::machine::{Effect, PlannerMachine};
use crate::messages::CloseAll;

/// The actix addresses of one open lane's session actor. The planner uses them to start requests on
/// the lane and to close it.
#[derive(Debug, Clone)]
pub struct LaneHandle {
    /// The address to which the planner sends each request that the lane is to make.
    pub start: Recipient<StartJob>,
    /// The address to which the planner sends the command to close the lane.
    pub close: Recipient<CloseLane>,
}

/// The function that the planner calls to open a lane. It starts a session actor, or a stand-in
/// actor in tests.
pub type OpenLane = Box<dyn FnMut(NodeId, Lane, Address, LaneReports) -> LaneHandle>;

/// The planner's own actix addresses. The planner passes them to each lane that it opens, and the
/// lane uses them to report that it is idle, has failed or has stopped.
#[derive(Debug, Clone)]
pub struct LaneReports {
    /// The address at which the lane reports to the planner that it is ready to send another
    /// request.
    pub idle: Recipient<LaneIdle>,
    /// The address at which the lane reports to the planner that a request failed and that the lane
    /// is backing off.
    pub unavailable: Recipient<LaneUnavailable>,
    /// The address at which the planner is notified when the lane's session actor stops
    /// unexpectedly.
    pub lost: Recipient<LaneLost>,
}

/// The addresses of the buffer and of the metadata actor to which the planner sends its messages.
#[doc(alias = "recipients")]
#[derive(Debug, Clone)]
pub struct Neighbours {
    /// The buffer's address, at which the planner offers each idle lane for a Fetch request.
    pub reserve: Recipient<Reserve>,
    /// The buffer's address, at which the planner withdraws its offer of a lane that can no longer
    /// be used.
    pub withdraw: Recipient<Withdraw>,
    /// The buffer's address, to which the planner reports the partitions whose leader changed.
    pub leaders_changed: Recipient<LeadersChanged>,
    /// The metadata actor's address, which the planner notifies when an assigned partition has no
    /// known leader.
    pub leader_unknown: Recipient<LeaderUnknown>,
}

/// When a broker's session lane opens.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Opening {
    AtFirstGrant,
    AtAssignment,
}

/// The planner's actor. See the [crate documentation](crate).
pub struct FetchActor {
    machine: PlannerMachine,
    neighbours: Neighbours,
    open: OpenLane,
    opening: Opening,
    lanes: BTreeMap<(NodeId, Lane), LaneHandle>,
    /// One receiver for each lane that the planner has ordered to close; it completes when the lane
    /// has closed its fetch session. [`CloseAll`] waits for these as well as for the open lanes.
    /// That matters when a group member shuts down: its partitions are revoked first, so its lanes
    /// are already closing when `CloseAll` arrives.
    closing: Vec<oneshot::Receiver<()>>,
    /// The tickets that the planner has received from the buffer and not yet passed to a lane. A
    /// ticket normally stays only while its grant is handled. It stays longer if the lane must
    /// first finish a keep-alive touch.
    tickets: Vec<Ticket>,
    effects: Vec<Effect>,
    alarm: Alarm,
    vital: Vital,
    messages: u64,
}

impl FetchActor {
    /// Creates a planner with no assignment and no metadata. `uses_quick_lane` enables each
    /// broker's second, sessionless fetch connection; see [`Policy`](buffer_actor::Policy).
    pub fn new(uses_quick_lane: bool, neighbours: Neighbours, open: OpenLane) -> Self {
        Self {
            machine: PlannerMachine::new(uses_quick_lane),
            neighbours,
            open,
            opening: Opening::AtFirstGrant,
            lanes: BTreeMap::new(),
            closing: Vec::new(),
            tickets: Vec::new(),
            effects: Vec::new(),
            alarm: Alarm::default(),
            vital: Vital::default(),
            messages: 0,
        }
    }

    /// Sets the handle through which the actor notifies the facade if it panics.
    #[must_use]
    pub fn watched(mut self, vital: Vital) -> Self {
        self.vital = vital;
        self
    }

    /// Opens each session lane as soon as its broker has a partition, so that the lane can connect
    /// while the positions are looked up.
    #[doc(hidden)]
    #[must_use]
    pub const fn opening_early(mut self) -> Self {
        self.opening = Opening::AtAssignment;
        self
    }

    /// Like [`run`](Self::run), for an event that can add brokers.
    fn replan(
        &mut self,
        ctx: &mut Context<Self>,
        event: impl FnOnce(&mut PlannerMachine, Instant, &mut Vec<Effect>),
    ) {
        let opening = self.opening;
        self.run(ctx, |machine, now, effects| {
            event(machine, now, effects);
            if opening == Opening::AtAssignment {
                machine.open_sessions(effects);
            }
        });
    }

    fn run(
        &mut self,
        ctx: &mut Context<Self>,
        event: impl FnOnce(&mut PlannerMachine, Instant, &mut Vec<Effect>),
    ) {
        self.messages += 1;
        let now = actor_kit::now();
        let mut effects = std::mem::take(&mut self.effects);
        event(&mut self.machine, now, &mut effects);
        for effect in effects.drain(..) {
            self.perform(effect, ctx);
        }
        self.effects = effects;
        self.alarm
            .set(self.machine.poll_timeout(), ctx, Self::on_alarm);
    }

    fn on_alarm(&mut self, ctx: &mut Context<Self>) {
        self.alarm.rang();
        self.run(ctx, |machine, now, effects| machine.timeout(now, effects));
    }

    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        match effect {
            Effect::Reserve {
                node,
                lane,
                plan,
                candidates,
                refused,
            } => self.neighbours.reserve.do_send(Reserve {
                node,
                lane,
                plan,
                candidates,
                refused,
            }),
            Effect::Withdraw(node, lane) => {
                self.neighbours.withdraw.do_send(Withdraw { node, lane });
            }
            Effect::LeadersChanged(moved) => {
                self.neighbours
                    .leaders_changed
                    .do_send(LeadersChanged(moved));
            }
            // The planner cannot use this grant. Dropping its ticket notifies the buffer, which can
            // then grant the partitions to another request (I4).
            Effect::Abandon(id) => self.tickets.retain(|ticket| ticket.id() != id),
            Effect::Open(node, lane, address) => {
                debug!(%node, %lane, %address, "starting a session actor");
                let address_of_self = ctx.address();
                let reports = LaneReports {
                    idle: address_of_self.clone().recipient(),
                    unavailable: address_of_self.clone().recipient(),
                    lost: address_of_self.recipient(),
                };
                let handle = (self.open)(node, lane, address, reports);
                self.lanes.insert((node, lane), handle);
            }
            Effect::Close(node, lane) => {
                if let Some(handle) = self.lanes.remove(&(node, lane)) {
                    debug!(%node, %lane, "stopping a session actor");
                    let (done, closed) = oneshot::channel();
                    handle.close.do_send(CloseLane { done });
                    self.closing
                        .retain_mut(|lane| lane.try_recv() == Err(TryRecvError::Empty));
                    self.closing.push(closed);
                }
            }
            Effect::Start(node, lane, job, table) => self.start(node, lane, job, table),
            Effect::RefreshMetadata => self.neighbours.leader_unknown.do_send(LeaderUnknown),
        }
    }

    fn start(&mut self, node: NodeId, lane: Lane, job: Job, table: Arc<PartitionTable>) {
        let job = match job {
            Job::Fetch(grant) => {
                let index = self
                    .tickets
                    .iter()
                    .position(|ticket| ticket.id() == grant.ticket);
                let Some(index) = index else {
                    return;
                };
                let ticket = self.tickets.swap_remove(index);
                LaneJob::Fetch { grant, ticket }
            }
            Job::Touch => LaneJob::Touch,
        };
        if let Some(handle) = self.lanes.get(&(node, lane)) {
            handle.start.do_send(StartJob { job, table });
        }
    }
}

impl Actor for FetchActor {
    type Context = Context<Self>;
}

impl Drop for FetchActor {
    fn drop(&mut self) {
        self.vital.dropped(&self.machine);
    }
}

impl Handler<AssignmentChanged> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: AssignmentChanged, ctx: &mut Context<Self>) {
        self.replan(ctx, |machine, now, effects| {
            machine.assignment(now, message.added, &message.removed, effects);
        });
    }
}

impl Handler<ReadFrom> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: ReadFrom, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.read_from(now, &message.0, effects);
        });
    }
}

impl Handler<SnapshotChanged> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: SnapshotChanged, ctx: &mut Context<Self>) {
        self.replan(ctx, |machine, now, effects| {
            machine.snapshot(now, message.0, effects);
        });
    }
}

impl Handler<Granted> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: Granted, ctx: &mut Context<Self>) {
        self.tickets.push(message.ticket);
        self.run(ctx, |machine, now, effects| {
            machine.granted(now, message.grant, effects);
        });
    }
}

impl Handler<LaneIdle> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: LaneIdle, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.idle(now, message.node, message.lane, message.session, effects);
        });
    }
}

impl Handler<LaneUnavailable> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: LaneUnavailable, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, _, effects| {
            machine.unavailable(message.node, message.lane, effects);
        });
    }
}

impl Handler<LaneLost> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: LaneLost, ctx: &mut Context<Self>) {
        self.lanes.remove(&(message.node, message.lane));
        self.run(ctx, |machine, _, effects| {
            machine.lost(message.node, message.lane, effects);
        });
    }
}

impl Handler<CloseAll> for FetchActor {
    type Result = ();

    fn handle(&mut self, message: CloseAll, ctx: &mut Context<Self>) {
        let open = std::mem::take(&mut self.lanes).into_values();
        let closed: Vec<oneshot::Receiver<()>> = open
            .map(|handle| {
                let (done, closed) = oneshot::channel();
                handle.close.do_send(CloseLane { done });
                closed
            })
            .chain(std::mem::take(&mut self.closing))
            .collect();
        let all = async move {
            for lane in closed {
                // A lane signals that it has closed by dropping its oneshot sender, so the
                // receiver's error is expected and ignored.
                let _ = lane.await;
            }
            drop(message.done);
        };
        ctx.spawn(actix::fut::wrap_future(all));
    }
}

/// Requests the number of messages that the planner has handled so far.
#[derive(Debug, actix::Message)]
#[rtype(result = "u64")]
pub struct CountMessages;

impl Handler<CountMessages> for FetchActor {
    type Result = u64;

    fn handle(&mut self, _: CountMessages, _: &mut Context<Self>) -> u64 {
        self.messages
    }
}

impl Handler<buffer_actor::Stop> for FetchActor {
    type Result = ();

    fn handle(&mut self, _: buffer_actor::Stop, ctx: &mut Context<Self>) {
        self.vital.stopped();
        ctx.stop();
    }
}
