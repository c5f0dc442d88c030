//! The shell around [`SessionMachine`] for one lane. It passes socket and mailbox events to the
//! machine and performs its effects.
//!
//! Reads and writes are futures of the actor. A read is outstanding even on an idle connection, so
//! that the lane notices when the broker closes it. At most one write is outstanding.

mod authentication;
mod closing;
mod link;
mod reading;
pub(crate) mod report;
mod silence;

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::{Actor, Addr, AsyncContext, Context, Handler, Recipient};
use actor_kit::{Alarm, Spare, earlier};
use buffer_actor::messages::{FetchDone, MemoryDecision, NeedMemory, Throttled};
use buffer_actor::{FetchedRecords, Lane, Memory, Outcome, PartitionReply, Ticket};
use kafka_types::{NodeId, Peer};
use kafka_wire::WireError;
use kafka_wire::connect::Connect;
use kafka_wire::fetch::{FetchDecoder, IsolationLevel};
use metadata_actor::messages::{FetchStalled, LeadersTold, NodeReached, RefreshMetadata};
use tracing::{debug, warn};

use self::closing::Closing;
use self::link::Link;
use self::silence::Silence;
use crate::fetch_session::FetchSession;
use crate::machine::{AnswerPartition, Effect, Job, SessionConfig, SessionMachine};
use crate::messages::{LaneIdle, LaneJob, LaneLost, LaneUnavailable, StartJob};
use crate::stalls::Stalls;
use crate::stats::FetchStats;

/// The settings and resources that all lanes of a consumer share.
#[derive(Clone)]
pub struct LaneOptions {
    /// The timeouts and the reconnect backoff.
    pub config: SessionConfig,
    /// `client.id`.
    pub client_id: Arc<str>,
    /// `client.rack`.
    pub client_rack: Arc<str>,
    /// `fetch.min.bytes`.
    pub fetch_min_bytes: i32,
    /// `isolation.level`.
    pub isolation_level: IsolationLevel,
    /// `socket.connection.setup.timeout.ms`: the time limit for opening a connection, including the
    /// initial ApiVersions exchange.
    pub setup_timeout: Duration,
    /// Opens the connections to brokers, including TLS and SASL if they are configured.
    pub connector: Arc<dyn Connect>,
    /// Allocates the byte buffers that Fetch responses are read into.
    pub memory: Memory,
    /// The counters that the lanes update.
    pub stats: Arc<FetchStats>,
}

/// The recipients of a lane's messages.
#[doc(alias = "recipients")]
#[derive(Debug, Clone)]
pub struct LaneNeighbours {
    /// The buffer's address, to which the lane sends the result of each granted Fetch request.
    pub done: Recipient<FetchDone>,
    /// The buffer's address, at which the lane requests more memory when a response is larger than
    /// the bytes reserved for it.
    pub need_memory: Recipient<NeedMemory>,
    /// The planner's address, which the lane notifies when it can take its next request.
    pub idle: Recipient<LaneIdle>,
    /// The planner's address, which the lane notifies when it begins a backoff after a failure.
    pub unavailable: Recipient<LaneUnavailable>,
    /// The planner's address, which is notified when the lane's actor stops unexpectedly.
    pub lost: Recipient<LaneLost>,
    /// The metadata actor's address, at which the lane requests a refresh when leaders or topic ids
    /// may have changed.
    pub refresh: Recipient<RefreshMetadata>,
    /// The metadata actor's address, to which the lane sends the new leaders that a Fetch response
    /// reports (KIP-951).
    pub leaders: Recipient<LeadersTold>,
    /// The metadata actor's address, to which the lane reports each new connection and each
    /// failure.
    pub reached: Recipient<NodeReached>,
}

/// The actor that owns one fetch connection. See the [crate documentation](crate).
pub struct SessionActor {
    node: NodeId,
    lane: Lane,
    peer: Peer,
    options: LaneOptions,
    neighbours: LaneNeighbours,
    throttles: Option<Recipient<Throttled>>,
    stalls: Option<(Stalls, Recipient<FetchStalled>)>,
    machine: SessionMachine,
    decoder: FetchDecoder,
    spare_partitions: Spare<AnswerPartition<FetchedRecords>>,
    /// The ticket of the Fetch request in flight. It is `None` when no request is in flight, and
    /// during a touch, which needs no ticket.
    ticket: Option<Ticket>,
    link: Option<Link>,
    is_connecting: bool,
    silence: Silence,
    effects: Vec<Effect<FetchedRecords>>,
    alarm: Alarm,
    /// The connection error that the state machine is currently handling. The machine receives only
    /// a reason text, so the actor keeps the error for the log and for its report to the metadata
    /// actor.
    error: Option<WireError>,
    /// Whether a failure was logged since the last successful connection.
    warned: bool,
    /// Notifies the planner if the actor stops for any reason other than
    /// [`CloseLane`](crate::messages::CloseLane).
    watch: LaneLossGuard,
    closing: Option<Closing>,
    is_consumer_closing: Box<dyn Fn() -> bool + Send + Sync>,
}

struct LaneLossGuard {
    node: NodeId,
    lane: Lane,
    lost: Recipient<LaneLost>,
    armed: bool,
}

impl Drop for LaneLossGuard {
    fn drop(&mut self) {
        if self.armed {
            self.lost.do_send(LaneLost {
                node: self.node,
                lane: self.lane,
            });
        }
    }
}

impl SessionActor {
    /// Creates an idle lane to the broker `peer`. The lane connects only when it has its first
    /// request to send.
    pub fn new(
        node: NodeId,
        lane: Lane,
        peer: Peer,
        options: LaneOptions,
        neighbours: LaneNeighbours,
    ) -> Self {
        let session = match lane {
            Lane::Session => FetchSession::incremental(),
            Lane::Quick => FetchSession::sessionless(),
        };
        let session = session.isolated(options.isolation_level);
        let watch = LaneLossGuard {
            node,
            lane,
            lost: neighbours.lost.clone(),
            armed: true,
        };
        Self {
            node,
            lane,
            peer,
            machine: SessionMachine::new(options.config.clone(), session, fastrand::u64(..)),
            options,
            neighbours,
            decoder: FetchDecoder::default(),
            spare_partitions: Spare::new(),
            throttles: None,
            stalls: None,
            ticket: None,
            link: None,
            is_connecting: false,
            silence: Silence::default(),
            effects: Vec::new(),
            alarm: Alarm::default(),
            error: None,
            warned: false,
            watch,
            closing: None,
            is_consumer_closing: Box::new(|| false),
        }
    }

    /// Starts the actor, which connects without waiting for its first request. If that fails, the
    /// request makes another attempt.
    #[doc(hidden)]
    pub fn start_connecting(mut self) -> Addr<Self> {
        Self::create(|ctx| {
            self.connect(ctx);
            self
        })
    }

    /// Keeps the lane's close from waiting for a long poll, once `is_consumer_closing` returns
    /// `true`.
    #[doc(hidden)]
    #[must_use]
    pub fn closing_promptly(
        mut self,
        is_consumer_closing: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        self.is_consumer_closing = Box::new(is_consumer_closing);
        self
    }

    /// Reports to `recipient` each response that carries a throttle time.
    #[must_use]
    pub fn reporting_throttles(mut self, recipient: Recipient<Throttled>) -> Self {
        self.throttles = Some(recipient);
        self
    }

    /// Makes the lane notify `recipient` once its Fetch requests have kept failing for `interval`,
    /// and again after each further `interval`. `max_backoff` is the longest backoff between two
    /// retries. The lane uses it to recognize when a failed request is no longer being retried.
    #[must_use]
    pub fn reporting_stalls(
        mut self,
        recipient: Recipient<FetchStalled>,
        interval: Duration,
        max_backoff: Duration,
    ) -> Self {
        let stalls = Stalls::new(self.peer.clone(), self.lane, interval, max_backoff);
        self.stalls = Some((stalls, recipient));
        self
    }

    /// Calls `event` on `Stalls`, which tracks how long Fetch requests have been failing. If
    /// `event` returns a report of a failure or a recovery, the report is sent to the metadata
    /// actor.
    fn detect_stall(&mut self, event: impl FnOnce(&mut Stalls, Instant) -> Option<FetchStalled>) {
        if let Some((stalls, recipient)) = &mut self.stalls
            && let Some(report) = event(stalls, actor_kit::now())
        {
            recipient.do_send(report);
        }
    }

    /// Records in `Stalls` that the lane begins to wait for the broker, which may take `max_wait`.
    fn begin_waiting(&mut self, now: Instant, max_wait: Duration) {
        if let Some((stalls, _)) = &mut self.stalls {
            stalls.waiting(now, max_wait);
        }
    }

    const fn begin_reading(&mut self) {
        if let Some((stalls, _)) = &mut self.stalls {
            stalls.reading();
        }
    }

    /// Records an accepted response in `Stalls`, and reports recoveries and stalled partitions to
    /// the metadata actor.
    fn track_response(&mut self, now: Instant, replies: &[PartitionReply<FetchedRecords>]) {
        let Some((stalls, recipient)) = &mut self.stalls else {
            return;
        };
        if let Some(report) = stalls.succeeded() {
            recipient.do_send(report);
        }
        let was_requested = |partition| self.machine.session().asked(partition).is_some();
        if let Some(report) = stalls.responded(now, replies, was_requested) {
            recipient.do_send(report);
        }
    }

    fn run(
        &mut self,
        ctx: &mut Context<Self>,
        event: impl FnOnce(&mut SessionMachine, Instant, &mut Vec<Effect<FetchedRecords>>),
    ) {
        let now = actor_kit::now();
        event(&mut self.machine, now, &mut self.effects);
        self.conclude(now, ctx);
    }

    /// Performs the effects of an event, and sets the timer.
    fn conclude(&mut self, now: Instant, ctx: &mut Context<Self>) {
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            self.perform(now, effect, ctx);
        }
        self.effects = effects;
        let stall = self
            .stalls
            .as_ref()
            .and_then(|(stalls, _)| stalls.poll_timeout());
        let next = earlier(self.machine.poll_timeout(), stall);
        self.alarm.set(next, ctx, Self::on_alarm);
    }

    fn on_alarm(&mut self, ctx: &mut Context<Self>) {
        self.alarm.rang();
        self.detect_stall(Stalls::timeout);
        self.run(ctx, |machine, now, effects| machine.timeout(now, effects));
        self.check_silence(ctx);
        self.check_transfer(ctx);
    }

    #[inline(never)]
    fn perform(&mut self, now: Instant, effect: Effect<FetchedRecords>, ctx: &mut Context<Self>) {
        match effect {
            Effect::Connect => {
                self.begin_waiting(now, Duration::ZERO);
                self.connect(ctx);
            }
            Effect::Authenticate => {
                self.begin_waiting(now, Duration::ZERO);
                self.authenticate(ctx);
            }
            Effect::Send(request) => {
                self.begin_waiting(now, request.max_wait);
                self.silence.max_wait = request.max_wait;
                self.send(now, &request, ctx);
                self.machine.recycle(request.plan);
            }
            Effect::Read => {
                self.begin_reading();
                self.read_body(ctx);
            }
            Effect::Skip => {
                self.begin_reading();
                self.skip_body(ctx);
            }
            Effect::Disconnect => self.disconnect(ctx),
            Effect::NeedMore(ticket, more) => {
                self.begin_reading();
                self.neighbours.need_memory.do_send(NeedMemory {
                    ticket,
                    more,
                    session: ctx.address().recipient(),
                });
            }
            Effect::Done(id, outcome, received) => {
                if let Outcome::Reply(replies) = &outcome {
                    self.track_response(now, replies);
                }
                if let Some(ticket) = self.ticket.take_if(|ticket| ticket.id() == id) {
                    self.neighbours.done.do_send(FetchDone {
                        ticket,
                        outcome,
                        received,
                    });
                }
            }
            Effect::Idle(session) => {
                if let Some((stalls, _)) = &mut self.stalls {
                    stalls.stop_waiting();
                }
                self.neighbours.idle.do_send(LaneIdle {
                    node: self.node,
                    lane: self.lane,
                    session,
                });
            }
            Effect::Unavailable => {
                self.report_failure();
                self.neighbours.unavailable.do_send(LaneUnavailable {
                    node: self.node,
                    lane: self.lane,
                });
            }
            Effect::RefreshMetadata => {
                let node = self.node;
                self.neighbours.refresh.do_send(RefreshMetadata { node });
            }
            Effect::LeadersTold(leaders) => {
                debug!(peer = %self.peer, ?leaders, "the broker reported new leaders");
                self.neighbours.leaders.do_send(LeadersTold(leaders));
            }
            Effect::SessionTrouble(reason) => {
                self.options.stats.session_lost();
                debug!(peer = %self.peer, lane = %self.lane, reason, "fetch session reset");
            }
        }
    }

    /// Passes a connection failure to the machine.
    fn failed(&mut self, error: WireError, reason: &'static str, ctx: &mut Context<Self>) {
        debug!(peer = %self.peer, lane = %self.lane, %error, "{reason}");
        self.error = Some(error);
        self.run(ctx, |machine, now, effects| {
            machine.failed(now, reason, effects)
        });
        self.error = None;
    }

    /// Records a failed request in `Stalls`, which tracks how long requests have been failing, and
    /// reports it to the metadata actor. Only the first failure since the lane last connected is
    /// logged as a warning.
    fn report_failure(&mut self) {
        // If no connection error was stored, the failure is a timeout that the state machine
        // detected.
        let error = self.error.take().unwrap_or_else(|| WireError::Timeout {
            peer: self.peer.clone(),
            what: "Fetch",
            after: self.options.config.request_timeout,
        });
        self.detect_stall(|stalls, now| stalls.failed(now, error.clone()));
        let is_first = !std::mem::replace(&mut self.warned, true);
        // The lane does not log a failure to connect, because the metadata actor logs it once for
        // all connections to that broker.
        if is_first && !matches!(error, WireError::Connect { .. }) {
            warn!(lane = %self.lane, %error, "Fetch failed; retrying with backoff");
        }
        self.neighbours.reached.do_send(NodeReached {
            node: self.node,
            failure: Some(error),
            failures: self.machine.failures(),
        });
    }
}

impl Actor for SessionActor {
    type Context = Context<Self>;
}

impl Handler<StartJob> for SessionActor {
    type Result = ();

    fn handle(&mut self, message: StartJob, ctx: &mut Context<Self>) {
        self.options.stats.message();
        let job = match message.job {
            LaneJob::Fetch { grant, ticket } => {
                self.ticket = Some(ticket);
                Job::Fetch(grant)
            }
            LaneJob::Touch => Job::Touch,
        };
        self.run(ctx, |machine, now, effects| {
            machine.start(now, job, message.table, effects);
        });
    }
}

impl Handler<MemoryDecision> for SessionActor {
    type Result = ();

    fn handle(&mut self, message: MemoryDecision, ctx: &mut Context<Self>) {
        self.options.stats.message();
        self.run(ctx, |machine, now, effects| {
            machine.memory(now, message.ticket, message.keep, effects);
        });
    }
}
