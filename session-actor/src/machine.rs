//! One lane of a node as a pure machine: connects when there is something to ask, asks, judges the answer, and says when it
//! is idle again. `now` is an argument; what the shell must do is returned as [`Effect`]s, in order.
//!
//! A lane has at most one request in flight. It is [idle](Effect::Idle) when it may be given the next one: after an answer,
//! when a throttle ends, when a reconnect pause ends. It connects only for a request, so an idle lane may have no connection.

mod io;
#[cfg(test)]
mod tests;

pub use io::{Answer, AnswerPartition, Effect, Job, Opened, Request};

use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use buffer_actor::{MaxWait, Outcome, PartitionReply, TicketId};

use crate::fetch_session::{AnswerHead, FetchSession, Plan, Verdict, Watermarks};
use crate::table::PartitionTable;

/// What a lane needs to know of the configuration. Names are those of the Java client's keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SessionConfig {
    /// `fetch.max.wait.ms`: how long a long poll may take.
    pub fetch_max_wait: Duration,
    /// `request.timeout.ms`: from the request to the length of its answer, and again for the body.
    pub request_timeout: Duration,
    /// `reconnect.backoff.ms` and `reconnect.backoff.max.ms`.
    pub reconnect: Backoff,
    /// `connections.max.idle.ms`: a connection that carries nothing is closed after this time, before something on the way
    /// drops it silently. The session at the broker outlives it. `None`: never.
    pub max_idle: Option<Duration>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Work {
    job: Job,
    table: Arc<PartitionTable>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum State {
    /// May be given a request.
    Idle,
    /// Connecting for this request.
    Connecting(Work),
    /// Authenticating anew before this request.
    Authenticating { work: Work, deadline: Instant },
    /// The request is out, its answer has not begun.
    Waiting {
        work: Work,
        deadline: Instant,
        /// The answer is late from then on, though not given up: somebody else may lead the partitions by now. A second later it
        /// is late again, since a cluster takes some seconds to notice that a broker is gone.
        late_at: Instant,
    },
    /// The answer's length is known and waits for memory. Its deadline is the buffer's.
    WaitingForMemory { work: Work },
    /// The answer's body is being read.
    Reading {
        work: Work,
        deadline: Instant,
        /// As for an answer that has not begun.
        late_at: Instant,
        kept: bool,
    },
    /// Throttled, after a failure, or after answers that could not be used.
    Resting { until: Instant },
    /// For good.
    Closed,
}

/// See the [module's documentation](self).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SessionMachine {
    config: SessionConfig,
    session: FetchSession,
    connection: Option<Opened>,
    state: State,
    /// When it last carried something.
    used: Option<Instant>,
    /// Failures in a row.
    failures: u32,
    /// Answers in a row that could not be used.
    rejections: u32,
    jitter: Jitter,
}

/// What becomes fetchable while a node's two lanes are out waits so long at most, and a node is asked 20 times a second at most
/// for what its long poll does not name.
const SHORT_WAIT: Duration = Duration::from_millis(50);

/// An answer that takes so much longer than the broker may wait is late.
const GRACE: Duration = Duration::from_secs(1);

/// A body that takes longer is late: a slow line needs some seconds for a large one.
const BODY_GRACE: Duration = Duration::from_secs(5);

/// How long a broker that refused a session may wait for data where nothing else depends on it. A twentieth of the requests at the
/// default `fetch.max.wait.ms`, and a broker that hangs is still noticed well within `request.timeout.ms`.
const PATIENCE: Duration = Duration::from_secs(10);

/// An answer to a touch that is longer than this is not even looked at.
const LONGEST_TOUCH_ANSWER: u64 = 64 * 1024;

impl SessionMachine {
    /// An idle lane without a connection. `seed` is for jitter.
    pub const fn new(config: SessionConfig, session: FetchSession, seed: u64) -> Self {
        Self {
            config,
            session,
            connection: None,
            state: State::Idle,
            used: None,
            failures: 0,
            rejections: 0,
            jitter: Jitter::new(seed),
        }
    }

    /// The session, for resolving an answer.
    pub const fn session(&self) -> &FetchSession {
        &self.session
    }

    /// How often a request came to nothing since the last answer of use.
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// The end of the throttle time or backoff.
    pub(crate) const fn resting_until(&self) -> Option<Instant> {
        match self.state {
            State::Resting { until } => Some(until),
            _ => None,
        }
    }

    /// The planner gives an idle lane something to do.
    pub fn start<D>(
        &mut self,
        now: Instant,
        job: Job,
        table: Arc<PartitionTable>,
        effects: &mut Vec<Effect<D>>,
    ) {
        let work = Work { job, table };
        if self.state != State::Idle {
            // I2 makes this impossible; custody must not be lost all the same
            debug_assert!(false, "a Fetch request was submitted on a busy connection");
            if let Job::Fetch(grant) = work.job {
                effects.push(Effect::Done(grant.ticket, Outcome::Failed, 0));
            }
            return;
        }
        match self.connection {
            // also long after the time was over: a broker closes a connection for what else is asked on it then, not before
            Some(open) if open.authenticate_at.is_some_and(|at| at <= now) => {
                let deadline = now + self.config.request_timeout;
                self.state = State::Authenticating { work, deadline };
                effects.push(Effect::Authenticate);
            }
            Some(open) => self.send(now, work, open.ids_allowed, effects),
            None => {
                self.state = State::Connecting(work);
                effects.push(Effect::Connect);
            }
        }
    }

    /// The connection is open.
    pub fn connected<D>(&mut self, now: Instant, open: Opened, effects: &mut Vec<Effect<D>>) {
        self.connection = Some(open);
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Connecting(work) => self.send(now, work, open.ids_allowed, effects),
            other => self.state = other,
        }
    }

    /// The broker knows who we are, `until` it is to be told again.
    pub fn authenticated<D>(
        &mut self,
        now: Instant,
        until: Option<Instant>,
        effects: &mut Vec<Effect<D>>,
    ) {
        match (
            &mut self.connection,
            std::mem::replace(&mut self.state, State::Idle),
        ) {
            (Some(open), State::Authenticating { work, .. }) => {
                open.authenticate_at = until;
                let ids_allowed = open.ids_allowed;
                self.send(now, work, ids_allowed, effects);
            }
            (_, other) => self.state = other,
        }
    }

    fn send<D>(
        &mut self,
        now: Instant,
        work: Work,
        ids_allowed: bool,
        effects: &mut Vec<Effect<D>>,
    ) {
        let (plan, max_wait, max_bytes) = match &work.job {
            Job::Fetch(grant) => {
                let plan = self.session.build(now, grant, &work.table, ids_allowed);
                (plan, self.max_wait(now, grant.max_wait), grant.max_bytes)
            }
            Job::Touch => {
                let Some(plan) = self.session.touch() else {
                    self.rest(now, effects);
                    return;
                };
                (plan, Duration::ZERO, 1)
            }
        };
        effects.push(Effect::Send(Request {
            plan,
            max_wait,
            max_bytes,
        }));
        // Java's deadline is request.timeout.ms alone; a longer fetch.max.wait.ms would then end every quiet long poll
        self.state = State::Waiting {
            work,
            deadline: now + self.config.request_timeout.max(max_wait + max_wait / 4),
            late_at: now + max_wait + GRACE,
        };
        self.used = Some(now);
    }

    /// Of the request that was planned last.
    fn max_wait(&self, now: Instant, granted: MaxWait) -> Duration {
        let usual = self.config.fetch_max_wait;
        match (granted, self.session.asks_again_at()) {
            (MaxWait::Zero, _) => Duration::ZERO,
            (MaxWait::Short, _) => usual.min(SHORT_WAIT),
            // up to the next attempt at a session, which is then not put off
            (MaxWait::Patient, Some(next_attempt)) => next_attempt
                .saturating_duration_since(now)
                .min(PATIENCE)
                .min(self.config.request_timeout / 2)
                .max(usual),
            (MaxWait::Full | MaxWait::Patient, _) => usual,
        }
    }

    /// The length of the answer came. Its deadline is over; the body has one of its own.
    pub fn length<D>(&mut self, now: Instant, length: u64, effects: &mut Vec<Effect<D>>) {
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Waiting { work, .. } => match &work.job {
                Job::Fetch(grant) if length > grant.reserved => {
                    effects.push(Effect::NeedMore(grant.ticket, length - grant.reserved));
                    self.state = State::WaitingForMemory { work };
                }
                Job::Touch if length > LONGEST_TOUCH_ANSWER => {
                    self.read(now, work, false, effects);
                }
                Job::Fetch(_) | Job::Touch => self.read(now, work, true, effects),
            },
            other => {
                self.state = other;
                self.failed(now, "unsolicited response", effects);
            }
        }
    }

    fn read<D>(&mut self, now: Instant, work: Work, kept: bool, effects: &mut Vec<Effect<D>>) {
        effects.push(if kept { Effect::Read } else { Effect::Skip });
        self.state = State::Reading {
            work,
            deadline: now + self.config.request_timeout,
            late_at: now + BODY_GRACE,
            kept,
        };
    }

    /// The buffer has memory for the answer that waits, or (`kept` false) wants it thrown away.
    pub fn memory<D>(
        &mut self,
        now: Instant,
        ticket: TicketId,
        kept: bool,
        effects: &mut Vec<Effect<D>>,
    ) {
        match std::mem::replace(&mut self.state, State::Idle) {
            State::WaitingForMemory { work } if matches!(&work.job, Job::Fetch(grant) if grant.ticket == ticket) =>
            {
                self.read(now, work, kept, effects);
            }
            // the connection was lost meanwhile; the buffer has heard of it
            other => self.state = other,
        }
    }

    /// The body was read without being kept.
    pub fn skipped<D>(&mut self, now: Instant, effects: &mut Vec<Effect<D>>) {
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Reading { work, .. } => {
                match work.job {
                    Job::Fetch(grant) => {
                        self.session.lost();
                        effects.push(Effect::Done(grant.ticket, Outcome::Discarded, 0));
                    }
                    Job::Touch => self.session.skipped(),
                }
                self.rest(now, effects);
            }
            other => {
                self.state = other;
                self.failed(now, "unsolicited response", effects);
            }
        }
    }

    /// The answer was read and decoded; `received` bytes of it are alive.
    pub fn answer<D>(
        &mut self,
        now: Instant,
        answer: Answer<D>,
        received: u64,
        effects: &mut Vec<Effect<D>>,
    ) {
        let work = match std::mem::replace(&mut self.state, State::Idle) {
            State::Reading { work, .. } => work,
            other => {
                self.state = other;
                self.failed(now, "unsolicited response", effects);
                return;
            }
        };
        self.failures = 0;
        let head = AnswerHead {
            error_code: answer.error_code,
            session_id: answer.session_id,
            throttled: !answer.throttle.is_zero(),
        };
        let mentioned = answer.partitions.iter().map(|part| part.partition);
        let verdict = self.session.receive(now, head, mentioned);
        let mut pause = answer.throttle;
        let outcome = match verdict {
            Verdict::Accepted => {
                self.rejections = 0;
                // before the buffer hears of it, which asks metadata to look around
                if !answer.leaders.is_empty() {
                    effects.push(Effect::LeadersTold(answer.leaders));
                }
                // An empty throttled response does not confirm that the watermarks are unchanged (KIP-219).
                if answer.partitions.is_empty() && !answer.throttle.is_zero() {
                    Outcome::Reply(Vec::new())
                } else {
                    Outcome::Reply(self.replies(answer.partitions))
                }
            }
            Verdict::Rejected {
                reason,
                refresh_metadata,
            } => {
                // an evicted session is begun anew at once; a broker that refuses that too would be asked without end
                if let Some(before) = self.rejections.checked_sub(1) {
                    let random = self.jitter.next();
                    pause = pause.max(self.config.reconnect.delay(before, random));
                }
                self.rejections = self.rejections.saturating_add(1);
                effects.push(Effect::SessionTrouble(reason));
                if refresh_metadata {
                    effects.push(Effect::RefreshMetadata);
                }
                Outcome::Failed
            }
        };
        if let Job::Fetch(grant) = work.job {
            effects.push(Effect::Done(grant.ticket, outcome, received));
        }
        if pause.is_zero() {
            self.rest(now, effects);
        } else {
            self.state = State::Resting { until: now + pause };
        }
    }

    fn replies<D>(&mut self, partitions: Vec<AnswerPartition<D>>) -> Vec<PartitionReply<D>> {
        let mut replies = Vec::with_capacity(partitions.len());
        for part in partitions {
            let Some(partition) = part.partition else {
                continue;
            };
            if part.error_code == 0 && part.high_watermark >= 0 {
                let told = Watermarks {
                    high: part.high_watermark,
                    last_stable: part.last_stable_offset,
                    log_start: part.log_start_offset,
                };
                self.session.observe(partition, told);
            }
            // what comes for a parked partition is the other lane's affair
            let Some(epoch) = self.session.asked(partition) else {
                continue;
            };
            replies.push(PartitionReply {
                partition,
                epoch,
                error_code: part.error_code,
                high_watermark: part.high_watermark,
                last_stable_offset: part.last_stable_offset,
                log_start_offset: part.log_start_offset,
                preferred_replica: part.preferred_replica,
                diverging: part.diverging,
                fetched: part.fetched,
            });
        }
        for (partition, epoch, told) in self.session.untold() {
            replies.push(PartitionReply {
                partition,
                epoch,
                error_code: 0,
                high_watermark: told.high,
                last_stable_offset: told.last_stable,
                log_start_offset: told.log_start,
                preferred_replica: None,
                diverging: None,
                fetched: None,
            });
        }
        replies
    }

    /// The connection could not be made, was lost, or is of no use any more.
    pub fn failed<D>(&mut self, now: Instant, reason: &'static str, effects: &mut Vec<Effect<D>>) {
        let was_connected = self.connection.take().is_some();
        if was_connected {
            effects.push(Effect::Disconnect);
        }
        let work = match std::mem::replace(&mut self.state, State::Idle) {
            // a broker closes idle connections, and nothing is lost by it
            State::Idle => return,
            resting @ (State::Resting { .. } | State::Closed) => {
                self.state = resting;
                return;
            }
            State::Connecting(work) | State::Authenticating { work, .. } => work,
            State::Waiting { work, .. }
            | State::WaitingForMemory { work }
            | State::Reading { work, .. } => {
                self.session.lost();
                effects.push(Effect::SessionTrouble(reason));
                work
            }
        };
        if let Job::Fetch(grant) = work.job {
            effects.push(Effect::Done(grant.ticket, Outcome::Failed, 0));
        }
        effects.push(Effect::RefreshMetadata);
        effects.push(Effect::Unavailable);
        let delay = self
            .config
            .reconnect
            .delay(self.failures, self.jitter.next());
        self.failures = self.failures.saturating_add(1);
        self.state = State::Resting { until: now + delay };
    }

    /// The next moment at which [`timeout`](Self::timeout) has something to do.
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.state {
            State::Waiting {
                deadline, late_at, ..
            }
            | State::Reading {
                deadline, late_at, ..
            } => Some(*late_at.min(deadline)),
            State::Authenticating { deadline, .. } => Some(*deadline),
            State::Resting { until } => Some(*until),
            State::Idle => self.idle_until(),
            State::Connecting(_) | State::WaitingForMemory { .. } | State::Closed => None,
        }
    }

    /// When an idle connection is closed.
    fn idle_until(&self) -> Option<Instant> {
        self.connection?;
        self.used?.checked_add(self.config.max_idle?)
    }

    /// Time has passed.
    pub fn timeout<D>(&mut self, now: Instant, effects: &mut Vec<Effect<D>>) {
        let idle_until = self.idle_until();
        match &mut self.state {
            State::Waiting { deadline, .. } if *deadline <= now => {
                self.failed(now, "no response within request.timeout.ms", effects);
            }
            State::Waiting { late_at, .. } if *late_at <= now => {
                *late_at = now + GRACE;
                effects.push(Effect::RefreshMetadata);
            }
            State::Authenticating { deadline, .. } if *deadline <= now => {
                self.failed(now, "authentication timed out", effects);
            }
            State::Reading { deadline, .. } if *deadline <= now => {
                self.failed(now, "the response body stalled", effects);
            }
            State::Reading { late_at, .. } if *late_at <= now => {
                *late_at = now + BODY_GRACE;
                effects.push(Effect::RefreshMetadata);
            }
            State::Resting { until } if *until <= now => self.rest(now, effects),
            State::Idle if idle_until.is_some_and(|until| until <= now) => {
                self.connection = None;
                effects.push(Effect::Disconnect);
            }
            _ => {}
        }
    }

    /// The lane will not be used again. The plan that ends the session, if there is one and a connection to send it on.
    pub fn close<D>(&mut self, effects: &mut Vec<Effect<D>>) -> Option<Plan> {
        let state = std::mem::replace(&mut self.state, State::Closed);
        let mid_answer = matches!(
            state,
            State::WaitingForMemory { .. } | State::Reading { .. } | State::Authenticating { .. }
        );
        match state {
            State::Connecting(work)
            | State::Authenticating { work, .. }
            | State::Waiting { work, .. }
            | State::WaitingForMemory { work }
            | State::Reading { work, .. } => {
                if let Job::Fetch(grant) = work.job {
                    effects.push(Effect::Done(grant.ticket, Outcome::Failed, 0));
                }
            }
            State::Idle | State::Resting { .. } | State::Closed => {}
        }
        let plan = self.session.close();
        // behind a request in flight it is answered in turn; in the middle of an answer it would wait for the body
        self.connection.take().filter(|_| !mid_answer)?;
        plan
    }

    fn rest<D>(&mut self, now: Instant, effects: &mut Vec<Effect<D>>) {
        self.state = State::Idle;
        self.used = Some(now);
        effects.push(Effect::Idle(self.session.state()));
    }
}
