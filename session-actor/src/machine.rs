//! The state machine of one lane. It connects when it has a request, sends the request, validates
//! the response and reports when it is idle again. It has no clock and does no I/O.
//!
//! A lane has at most one request in flight. It is [idle](Effect::Idle) when it can take the next
//! one: after a response, a throttle time or a backoff. It connects only for a request, so an idle
//! lane may have no connection.
//!
//! # Inputs
//!
//! Each input is a method of [`SessionMachine`] that appends to a list of effects.
//!
//! - From the planner: `start` and `close`.
//! - From the connection: `connected`, `authenticated`, `length`, `arriving`, `answer`, `skipped`
//!   and `failed`.
//! - From the buffer: `memory`.
//! - From the timer: `timeout`.
//!
//! # Effects
//!
//! An [`Effect`] is an operation on the connection or a message for another actor. Every granted
//! request ends in exactly one [`Effect::Done`], before the lane is idle again (I7).
//!
//! # The caller must
//!
//! - Call `start` only while the lane is idle (I2), and perform the effects in order.
//! - Report the result of each operation: `connected` after `Connect`, `authenticated` after
//!   `Authenticate`, `length` after `Send`, `answer` after `Read`, `skipped` after `Skip` and
//!   `memory` after `NeedMore`. Call `failed` instead if the connection fails.
//! - Limit the time for `Connect` and `NeedMore`, for which the machine sets no timer.
//! - Read [`SessionMachine::poll_timeout`] after each input, and call [`SessionMachine::timeout`]
//!   at that time.

mod io;
mod response;
#[cfg(test)]
mod tests;

pub use io::{Answer, AnswerPartition, Effect, Job, Opened, Request};

use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use buffer_actor::{MaxWait, Outcome, TicketId};

use crate::fetch_session::{FetchSession, Plan};
use crate::table::PartitionTable;

/// The settings of a lane, with the Java client's keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SessionConfig {
    /// `fetch.max.wait.ms`: how long a long poll may take.
    pub fetch_max_wait: Duration,
    /// `request.timeout.ms`. It limits the time from sending a request until the response's length
    /// prefix arrives, and then each wait for more of the body.
    pub request_timeout: Duration,
    /// `reconnect.backoff.ms` and `reconnect.backoff.max.ms`.
    pub reconnect: Backoff,
    /// `connections.max.idle.ms`: an unused connection is closed after this time, before a firewall
    /// or proxy drops it silently. The fetch session outlives the connection. `None` keeps it open.
    pub max_idle: Option<Duration>,
}

impl SessionConfig {
    /// Returns the `max_wait_ms` of a Fetch request. `granted` is the buffer's choice, and
    /// `next_attempt` the time at which the lane tries again to create a fetch session that the
    /// broker has refused.
    fn max_wait(&self, now: Instant, granted: MaxWait, next_attempt: Option<Instant>) -> Duration {
        let usual = self.fetch_max_wait;
        match (granted, next_attempt) {
            (MaxWait::Zero, _) => Duration::ZERO,
            (MaxWait::Short, _) => usual.min(SHORT_WAIT),
            // The broker has refused to create a fetch session, so every request lists all
            // partitions. A longer poll means fewer of these large requests. The poll ends when the
            // next attempt to create a session is due, so that it does not delay that attempt.
            (MaxWait::Patient, Some(next_attempt)) => next_attempt
                .saturating_duration_since(now)
                .min(MAX_SESSIONLESS_WAIT)
                .min(self.request_timeout / 2)
                .max(usual),
            (MaxWait::Full | MaxWait::Patient, _) => usual,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Work {
    job: Job,
    table: Arc<PartitionTable>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum State {
    /// The lane can take a request.
    Idle,
    /// The lane has a request, which stays in place while the step changes.
    Busy(Work, RequestStep),
    /// The lane sends nothing until `until`. It waits for a broker's throttle time, or backs off
    /// after a connection failure, repeated unusable responses or a parked partition's error.
    Resting { until: Instant },
    /// The lane is closed permanently.
    Closed,
}

/// How far a lane's request has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum RequestStep {
    /// The lane is connecting in order to send the request.
    Connecting,
    /// The lane is re-authenticating before it sends the request.
    Authenticating { deadline: Instant },
    /// The request was sent, and no part of its response has arrived.
    Waiting {
        deadline: Instant,
        /// When the response counts as late. A late response triggers a metadata refresh, because
        /// the leader may have changed. The refresh repeats every second, since a cluster takes
        /// some seconds to notice that a broker is gone.
        late_at: Instant,
    },
    /// The response is larger than the memory reserved for it, so the lane waits for the buffer to
    /// decide whether the body is read or discarded. The buffer limits the duration of this wait.
    WaitingForMemory,
    /// The response body is being read or discarded.
    Reading {
        deadline: Instant,
        /// When the body counts as late, which triggers a metadata refresh.
        late_at: Instant,
    },
}

impl RequestStep {
    /// Begins to read a response's body if it is `kept`, and otherwise to discard it.
    fn read<D>(
        now: Instant,
        config: &SessionConfig,
        kept: bool,
        effects: &mut Vec<Effect<D>>,
    ) -> Self {
        effects.push(if kept { Effect::Read } else { Effect::Skip });
        Self::Reading {
            deadline: now + config.request_timeout,
            late_at: now + BODY_GRACE,
        }
    }
}

/// The state machine of one lane. The [module documentation](self) states its contract.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SessionMachine {
    config: SessionConfig,
    session: FetchSession,
    connection: Option<Opened>,
    state: State,
    /// When the lane last sent a request or became idle.
    used: Option<Instant>,
    /// The number of consecutive failures of the connection or of a request, which sets the
    /// reconnect backoff.
    failures: u32,
    /// The number of consecutive responses that were unusable, because of a top-level error or a
    /// mismatch with the request.
    rejections: u32,
    jitter: Jitter,
}

/// The `max_wait_ms` of a Fetch request for which the buffer chose a short long poll
/// (`MaxWait::Short`). A partition that becomes fetchable while both lanes are busy waits at most
/// this long for a lane. When there is no data, at most 20 such requests are sent per second. It
/// is also the backoff after a parked partition's error.
const SHORT_WAIT: Duration = Duration::from_millis(50);

/// A response counts as late, and triggers a metadata refresh, once it has taken this much longer
/// than the request's `max_wait_ms`.
const GRACE: Duration = Duration::from_secs(1);

/// A response body counts as late, and triggers a metadata refresh, once reading it has taken this
/// long. A large body needs some seconds on a slow network.
const BODY_GRACE: Duration = Duration::from_secs(5);

/// The upper limit of `max_wait_ms` while a broker refuses to create a fetch session. Every request
/// then lists all partitions, so the lane may poll for longer than `fetch.max.wait.ms` to send
/// fewer of them. This limit cuts idle requests to a twentieth of the default rate, and still
/// reveals a hung broker well within `request.timeout.ms`.
const MAX_SESSIONLESS_WAIT: Duration = Duration::from_secs(10);

/// The size in bytes above which the response to a touch is discarded unread.
const MAX_TOUCH_RESPONSE: u64 = 64 * 1024;

impl SessionMachine {
    /// Creates an idle lane without a connection. `seed` seeds the jitter.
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

    /// Returns the fetch session, which the decoder needs to identify a response's partitions.
    pub const fn session(&self) -> &FetchSession {
        &self.session
    }

    /// Returns the number of failures since the last response was decoded.
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Whether a request was sent, and no part of its response has arrived.
    pub(crate) const fn is_waiting(&self) -> bool {
        matches!(self.state, State::Busy(_, RequestStep::Waiting { .. }))
    }

    /// Returns when the lane's current throttle time or backoff ends, or `None` if it is waiting
    /// for neither.
    pub(crate) const fn resting_until(&self) -> Option<Instant> {
        match self.state {
            State::Resting { until } => Some(until),
            _ => None,
        }
    }

    /// Starts the Fetch request or touch that the planner sent. The lane must be idle.
    pub fn start<D>(
        &mut self,
        now: Instant,
        job: Job,
        table: Arc<PartitionTable>,
        effects: &mut Vec<Effect<D>>,
    ) {
        if !matches!(self.state, State::Idle) {
            // The planner never starts a request on a busy lane (I2). If it does so anyway, the
            // grant is failed, so that custody of its partitions returns to the buffer.
            debug_assert!(false, "a Fetch request was submitted on a busy connection");
            if let Job::Fetch(grant) = job {
                effects.push(Effect::Done(grant.ticket, Outcome::Failed, 0));
            }
            return;
        }
        let work = Work { job, table };
        match self.connection {
            // Re-authentication can wait until there is a request to send, even long after the SASL
            // session has expired: the broker closes the connection only when it receives a request
            // other than SASL.
            Some(open) if open.authenticate_at.is_some_and(|at| at <= now) => {
                let deadline = now + self.config.request_timeout;
                self.state = State::Busy(work, RequestStep::Authenticating { deadline });
                effects.push(Effect::Authenticate);
            }
            connection => {
                self.state = State::Busy(work, RequestStep::Connecting);
                match connection {
                    Some(open) => self.send(now, open.ids_allowed, effects),
                    None => effects.push(Effect::Connect),
                }
            }
        }
    }

    /// Handles a new connection, and sends the request that waited for it.
    pub fn connected<D>(&mut self, now: Instant, open: Opened, effects: &mut Vec<Effect<D>>) {
        self.connection = Some(open);
        self.used.get_or_insert(now);
        if let State::Busy(_, RequestStep::Connecting) = self.state {
            self.send(now, open.ids_allowed, effects);
        }
    }

    /// Handles a successful re-authentication, and sends the Fetch request that waited for it. The
    /// next re-authentication is due at `until`.
    pub fn authenticated<D>(
        &mut self,
        now: Instant,
        until: Option<Instant>,
        effects: &mut Vec<Effect<D>>,
    ) {
        if let Some(open) = &mut self.connection
            && let State::Busy(_, RequestStep::Authenticating { .. }) = self.state
        {
            open.authenticate_at = until;
            let ids_allowed = open.ids_allowed;
            self.send(now, ids_allowed, effects);
        }
    }

    /// Sends the request of a busy lane.
    fn send<D>(&mut self, now: Instant, ids_allowed: bool, effects: &mut Vec<Effect<D>>) {
        let State::Busy(work, step) = &mut self.state else {
            return;
        };
        let (plan, max_wait, max_bytes) = match &work.job {
            Job::Fetch(grant) => {
                let plan = self.session.build(now, grant, &work.table, ids_allowed);
                let next_attempt = self.session.asks_again_at();
                let max_wait = self.config.max_wait(now, grant.max_wait, next_attempt);
                (plan, max_wait, grant.max_bytes)
            }
            Job::Touch => {
                let Some(plan) = self.session.touch() else {
                    self.become_idle(now, effects);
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
        // The response deadline is at least 1.25 times the request's maximum wait. The Java client
        // uses `request.timeout.ms` alone, which fails every empty long poll if `fetch.max.wait.ms`
        // is longer.
        *step = RequestStep::Waiting {
            deadline: now + self.config.request_timeout.max(max_wait + max_wait / 4),
            late_at: now + (max_wait + GRACE),
        };
        self.used = Some(now);
    }

    /// Handles the length prefix of a response. Its arrival ends the request's timeout, and starts
    /// a separate timeout for reading the body.
    pub fn length<D>(&mut self, now: Instant, length: u64, effects: &mut Vec<Effect<D>>) {
        let State::Busy(work, step @ RequestStep::Waiting { .. }) = &mut self.state else {
            return self.failed(now, "unsolicited response", effects);
        };
        *step = match &work.job {
            Job::Fetch(grant) if length > grant.reserved => {
                effects.push(Effect::NeedMore(grant.ticket, length - grant.reserved));
                RequestStep::WaitingForMemory
            }
            Job::Fetch(_) => RequestStep::read(now, &self.config, true, effects),
            Job::Touch => {
                RequestStep::read(now, &self.config, length <= MAX_TOUCH_RESPONSE, effects)
            }
        };
    }

    /// Handles the buffer's decision on a response that is larger than the memory reserved for it.
    /// The body is read if `kept` is true, and discarded otherwise.
    pub fn memory<D>(
        &mut self,
        now: Instant,
        ticket: TicketId,
        kept: bool,
        effects: &mut Vec<Effect<D>>,
    ) {
        // The decision is ignored if its request has already ended, as when the connection was lost
        // meanwhile.
        if let State::Busy(work, step @ RequestStep::WaitingForMemory) = &mut self.state
            && matches!(&work.job, Job::Fetch(grant) if grant.ticket == ticket)
        {
            *step = RequestStep::read(now, &self.config, kept, effects);
        }
    }

    /// Handles the arrival of a part of the body, which restarts its timeout.
    pub(crate) fn arriving(&mut self, now: Instant) {
        if let State::Busy(_, RequestStep::Reading { deadline, .. }) = &mut self.state {
            *deadline = now + self.config.request_timeout;
        }
    }

    /// Handles the shell's notice that it has finished discarding a response body without decoding
    /// it.
    pub fn skipped<D>(&mut self, now: Instant, effects: &mut Vec<Effect<D>>) {
        let State::Busy(work, RequestStep::Reading { .. }) = &self.state else {
            return self.failed(now, "unsolicited response", effects);
        };
        match &work.job {
            Job::Fetch(grant) => {
                self.session.lost();
                effects.push(Effect::Done(grant.ticket, Outcome::Discarded, 0));
            }
            Job::Touch => self.session.skipped(),
        }
        self.become_idle(now, effects);
    }

    /// Keeps the list of a request that was written, for the next one.
    pub(crate) fn recycle(&mut self, plan: Plan) {
        self.session.spare_named.put(plan.named);
    }

    /// Handles a connection that could not be opened, was lost or became unusable.
    pub fn failed<D>(&mut self, now: Instant, reason: &'static str, effects: &mut Vec<Effect<D>>) {
        let was_connected = self.connection.take().is_some();
        if was_connected {
            effects.push(Effect::Disconnect);
        }
        let work = match std::mem::replace(&mut self.state, State::Idle) {
            // Brokers close idle connections routinely, and no request is affected.
            State::Idle => return,
            resting @ (State::Resting { .. } | State::Closed) => {
                self.state = resting;
                return;
            }
            State::Busy(work, RequestStep::Connecting | RequestStep::Authenticating { .. }) => work,
            State::Busy(work, _) => {
                if self.session.id().is_some() {
                    effects.push(Effect::SessionTrouble(reason));
                }
                self.session.lost();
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

    /// Returns when [`timeout`](Self::timeout) must be called next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.state {
            State::Busy(_, step) => match step {
                RequestStep::Waiting { deadline, late_at }
                | RequestStep::Reading { deadline, late_at } => Some(late_at.min(deadline)),
                RequestStep::Authenticating { deadline } => Some(deadline),
                RequestStep::Connecting | RequestStep::WaitingForMemory => None,
            },
            State::Resting { until } => Some(until),
            State::Idle => self.idle_until(),
            State::Closed => None,
        }
    }

    /// Returns when an idle connection is due to be closed.
    fn idle_until(&self) -> Option<Instant> {
        self.connection?;
        self.used?.checked_add(self.config.max_idle?)
    }

    /// Handles a deadline that has passed.
    pub fn timeout<D>(&mut self, now: Instant, effects: &mut Vec<Effect<D>>) {
        let idle_until = self.idle_until();
        match &mut self.state {
            State::Busy(_, RequestStep::Waiting { deadline, .. }) if *deadline <= now => {
                self.failed(now, "no response within request.timeout.ms", effects);
            }
            State::Busy(_, RequestStep::Waiting { late_at, .. }) if *late_at <= now => {
                *late_at = now + GRACE;
                effects.push(Effect::RefreshMetadata);
            }
            State::Busy(_, RequestStep::Authenticating { deadline }) if *deadline <= now => {
                self.failed(now, "authentication timed out", effects);
            }
            State::Busy(_, RequestStep::Reading { deadline, .. }) if *deadline <= now => {
                self.failed(now, "the response body stalled", effects);
            }
            State::Busy(_, RequestStep::Reading { late_at, .. }) if *late_at <= now => {
                *late_at = now + BODY_GRACE;
                effects.push(Effect::RefreshMetadata);
            }
            State::Resting { until } if *until <= now => self.become_idle(now, effects),
            State::Idle if idle_until.is_some_and(|until| until <= now) => {
                self.connection = None;
                effects.push(Effect::Disconnect);
            }
            _ => {}
        }
    }

    /// Closes the lane permanently. Returns the request that closes the fetch session, if there is
    /// a session and the connection can send that request now.
    pub fn close<D>(&mut self, effects: &mut Vec<Effect<D>>) -> Option<Plan> {
        let state = std::mem::replace(&mut self.state, State::Closed);
        let mid_exchange = matches!(
            state,
            State::Busy(
                _,
                RequestStep::WaitingForMemory
                    | RequestStep::Reading { .. }
                    | RequestStep::Authenticating { .. }
            )
        );
        if let State::Busy(work, _) = state
            && let Job::Fetch(grant) = work.job
        {
            effects.push(Effect::Done(grant.ticket, Outcome::Failed, 0));
        }
        let plan = self.session.close();
        let was_connected = self.connection.take().is_some();
        // The request that closes the fetch session can be sent while a Fetch request awaits its
        // response. It is omitted if a response is partly read or a re-authentication is in
        // progress, because those would have to finish first.
        if !was_connected || mid_exchange {
            return None;
        }
        plan
    }

    fn become_idle<D>(&mut self, now: Instant, effects: &mut Vec<Effect<D>>) {
        self.state = State::Idle;
        self.used = Some(now);
        effects.push(Effect::Idle(self.session.state()));
    }
}
