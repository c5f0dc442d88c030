//! The state machine of a share group member (KIP-932). It keeps the membership and one share
//! session per leader, fetches records for polls and sends acknowledgements. It has no clock and
//! does no I/O.
//!
//! # Inputs
//!
//! [`ShareMachine::handle`] applies one [`Input`] at the current time and returns the effects.
//!
//! - From the application: `Subscribe`, `Poll`, `Acknowledge`, `Exclude`, `Unreadable`, `Interrupt`
//!   and `Close`.
//! - From the metadata actor: `Metadata`.
//! - From the shell: `Group` for the coordinator's responses, `Link` for the events of a leader's
//!   connection, and `Timer`.
//!
//! # Effects
//!
//! An [`Effect`] is a request or an operation on a connection, a message for the metadata actor, an
//! update for the polling task, or an event to log.
//!
//! # The caller must
//!
//! - Perform the effects in order. For example, a poll's records must be emitted before `PollDone`
//!   ends it.
//! - Report the result of every operation, including failures and timeouts: `FindCoordinator` and
//!   `Heartbeat` as [`Input::Group`], and `Connect` and `Send` as [`Input::Link`].
//! - Call [`ShareMachine::withdraw`] before the next input if the application has dropped its poll.
//! - Check [`ShareMachine::is_settled`] and [`ShareMachine::is_closed`] after each input, because
//!   no effect completes a commit or a close.
//! - Read [`ShareMachine::next_timeout`] after each input, and pass [`Input::Timer`] at that time.

mod context;
mod fairness;
mod independent;
mod ledger;
mod membership;
mod pace;
mod quota;
mod relapses;
mod retry;
mod round;
mod routes;
mod selection;
mod session;
mod sizing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use kafka_types::{ClusterSnapshot, NodeId, TopicPartition};
use kafka_wire::WireError;
use kafka_wire::frame::PartialBody;
use kafka_wire::share::ShareResponse;
use metadata_actor::messages::WatchTopics;

use self::context::Context;
pub(crate) use self::context::Effect;
use self::membership::Membership;
pub(crate) use self::membership::{GroupResponse, Heartbeat};
use self::retry::Retry;
use self::routes::{Change, Routes};
use self::session::{Application, Session};
use crate::{
    AcknowledgeError, Acknowledgements, Demand, Event, Leaders, PartitionReport, Scheduling,
    ShareConfig, ShareError, ShareMetrics, ShareReport,
};

/// The longest timeout of a close. A longer one could overflow `Instant`.
const LONGEST_CLOSE: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug)]
pub(crate) enum Input {
    Subscribe(BTreeSet<Arc<str>>),
    /// Queues the acknowledgements, and begins a poll in place of any pending one.
    Poll(Acknowledgements, Demand),
    Acknowledge(Acknowledgements),
    /// Replaces the set of partitions from which polls acquire nothing.
    Exclude(BTreeSet<TopicPartition>),
    /// The polling task could not decode a batch, so its partition backs off.
    Unreadable(ShareError),
    /// The poll should end after its current round.
    Interrupt,
    /// Finishes the acknowledgements, closes the sessions and leaves the group, within this time.
    Close(Duration),
    Metadata(Arc<ClusterSnapshot>),
    Group(Result<GroupResponse, WireError>),
    Link(NodeId, LinkEvent),
    Timer,
}

/// An event of the connection to a leader.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// The connection is open. ShareFetch and ShareAcknowledge both use `version`.
    Connected { version: i16 },
    /// A part of a response has arrived, and the rest has not.
    Arriving(ApiKey, PartialBody),
    /// The whole response has arrived.
    Responded(ShareResponse),
    /// The connection could not be opened, or has ended.
    Failed(WireError),
}

/// The application's pending poll.
#[derive(Debug)]
struct Poll {
    demand: Demand,
    /// Whether the poll has had a round of ShareFetch requests. Even one with a timeout of zero
    /// gets a round.
    has_fetched: bool,
    /// Whether the poll ends after its current round, because of an `Interrupt`, an error or new
    /// partitions.
    is_interrupted: bool,
}

#[derive(Debug)]
pub(crate) struct ShareMachine {
    cx: Context,
    cluster: Arc<ClusterSnapshot>,
    /// The topics that the metadata actor was last asked to keep up to date.
    watched: WatchTopics,
    member: Membership,
    routes: Routes,
    sessions: BTreeMap<NodeId, Session>,
    /// The latest [`Event::Leaders`].
    leaders: Option<Leaders>,
    poll: Option<Poll>,
    /// When the application last subscribed, polled or acknowledged; `None` after
    /// `max.poll.interval.ms`.
    active_at: Option<Instant>,
    /// The deadline of the close; `None` until the application closes the consumer.
    closes_at: Option<Instant>,
    /// When a closing member stops waiting for its acknowledgements, so that half of the timeout
    /// remains for leaving.
    leaves_at: Option<Instant>,
}

impl ShareMachine {
    pub(crate) fn new(config: Arc<ShareConfig>, now: Instant, seed: u64) -> Self {
        Self {
            cx: Context::new(config, now, seed),
            cluster: Arc::default(),
            watched: WatchTopics::default(),
            member: Membership::default(),
            routes: Routes::default(),
            sessions: BTreeMap::new(),
            leaders: None,
            poll: None,
            active_at: None,
            closes_at: None,
            leaves_at: None,
        }
    }

    /// Forgets the pending poll, which the caller has dropped.
    pub(crate) const fn withdraw(&mut self) {
        self.poll = None;
    }

    pub(crate) const fn next_timeout(&self) -> Option<Instant> {
        self.cx.wake_at
    }

    /// Whether every acknowledgement has its result.
    pub(crate) fn is_settled(&self) -> bool {
        self.sessions.values().all(Session::is_settled)
    }

    /// Whether a close has ended, because the sessions are closed and the member has left, or
    /// because its deadline has passed.
    pub(crate) fn is_closed(&self) -> bool {
        self.closes_at.is_some_and(|at| {
            at <= self.cx.now || (self.sessions.is_empty() && self.member.has_left())
        })
    }

    /// Applies one input, advances the membership, the sessions and the poll, and returns the
    /// effects.
    pub(crate) fn handle(&mut self, now: Instant, input: Input) -> Vec<Effect> {
        self.cx.now = now;
        // Each deadline that still matters sets the timer again during this step, through `is_due`.
        self.cx.wake_at = None;
        self.cx.traffic.messages += 1;
        let reroutes = matches!(input, Input::Subscribe(_) | Input::Metadata(_));
        let is_response = matches!(input, Input::Link(_, LinkEvent::Responded(_)));
        self.apply(input);
        if !self.defers_leaving() {
            let should_be_member = self.should_be_member();
            self.member
                .advance(should_be_member, &self.cluster, &mut self.cx);
        }
        let is_reassigned = std::mem::take(&mut self.member.is_reassigned);
        if is_reassigned || reroutes {
            self.reroute();
        }
        self.advance_sessions();
        // A silent coordinator must not use up the timeout of a close that has nothing else to do.
        let is_only_leaving = self.closes_at.is_some() && self.sessions.is_empty();
        if is_only_leaving && self.member.is_unanswered(&mut self.cx) {
            self.closes_at = Some(now);
        }
        if is_response {
            self.publish_leaders();
        }
        self.serve_poll();
        // The acknowledgements that no ShareFetch has taken along get a request of their own.
        for session in self.sessions.values_mut() {
            session.flush(&mut self.cx);
            session.refresh_if_late(&mut self.cx);
        }
        std::mem::take(&mut self.cx.effects)
    }

    /// Passes an input to the part of the machine that it concerns.
    fn apply(&mut self, input: Input) {
        let cx = &mut self.cx;
        let is_activity = matches!(
            input,
            Input::Subscribe(_) | Input::Poll(..) | Input::Acknowledge(_)
        );
        // The time inside a poll does not count towards `max.poll.interval.ms`.
        if is_activity || self.poll.is_some() {
            self.active_at = Some(cx.now);
        }
        match input {
            Input::Subscribe(topics) => self.member.subscribe(topics),
            Input::Poll(acknowledgements, demand) => {
                self.acknowledge(acknowledgements);
                self.poll = Some(Poll {
                    demand,
                    has_fetched: false,
                    is_interrupted: false,
                });
            }
            Input::Acknowledge(acknowledgements) => self.acknowledge(acknowledgements),
            Input::Exclude(partitions) => self.routes.exclude(partitions),
            Input::Interrupt => {
                if let Some(poll) = &mut self.poll {
                    poll.is_interrupted = true;
                }
            }
            Input::Close(timeout) => {
                let timeout = timeout.min(LONGEST_CLOSE);
                self.closes_at = Some(cx.now + timeout);
                self.leaves_at = Some(cx.now + timeout / 2);
            }
            Input::Unreadable(error) => self.routes.unreadable(error, cx),
            Input::Metadata(cluster) => self.cluster = cluster,
            Input::Group(response) => self.member.responded(response, cx),
            Input::Link(node, event) => match (self.sessions.get_mut(&node), event) {
                (Some(session), LinkEvent::Connected { version }) => session.connected(version, cx),
                (Some(session), LinkEvent::Responded(response)) => {
                    session.responded(response, &mut self.routes, cx)
                }
                (Some(session), LinkEvent::Arriving(api, body)) => {
                    session.arriving(api, body, cx.now)
                }
                (Some(session), LinkEvent::Failed(error)) => session.disconnected(error, cx),
                (None, _) => {}
            },
            Input::Timer => {}
        }
    }

    /// Queues each acknowledgement on the session that acquired its records, even after a leader
    /// change. It fails at once if the session no longer holds the lock, or if it is a renewal that
    /// the broker does not support.
    fn acknowledge(&mut self, acknowledgements: Acknowledgements) {
        let mut not_held = Vec::new();
        let mut unsupported = Vec::new();
        for each in acknowledgements.0 {
            let Some(session) = self.sessions.get_mut(&each.acquisition.node) else {
                not_held.push(each);
                continue;
            };
            let can_renew = session.can_renew();
            match session.ledgers.get_mut(&each.acquisition.key) {
                Some(_) if each.is_renewal() && !can_renew => unsupported.push(each),
                Some(ledger) => ledger.acknowledge(each, &mut not_held),
                None => not_held.push(each),
            }
        }
        // `complete` emits one event for consecutive entries of the same partition.
        not_held.sort_by_key(|each| each.acquisition.key);
        self.cx.complete(&not_held, &Err(AcknowledgeError::NotHeld));
        self.cx
            .complete(&unsupported, &Err(AcknowledgeError::RenewalUnsupported));
    }

    /// Whether a closing member still waits for the results of its acknowledgements. As in Java, it
    /// leaves only afterwards, because a broker may end the sessions of a member that has left.
    fn defers_leaving(&mut self) -> bool {
        self.leaves_at
            .is_some_and(|at| !self.is_settled() && !self.cx.is_due(at))
    }

    /// Whether the member should be in the group. One that has stopped polling leaves, because it
    /// may be the only one assigned to a partition.
    fn should_be_member(&mut self) -> bool {
        if self.member.topics.is_empty() || self.closes_at.is_some() {
            return false;
        }
        let cx = &mut self.cx;
        if let Some(active_at) = self.active_at
            && cx.is_due(active_at + cx.config.max_poll_interval)
        {
            self.active_at = None;
            cx.effects.push(Effect::PollIntervalExceeded);
        }
        self.active_at.is_some()
    }

    /// Updates the routes from the assignment and the metadata, and the topics that the metadata
    /// actor watches.
    fn reroute(&mut self) {
        self.routes
            .update(&self.member, &self.cluster, &mut self.cx);
        let watched = WatchTopics {
            names: self.member.topics.clone(),
            ids: self
                .member
                .assignment
                .iter()
                .map(|key| key.topic_id)
                .collect(),
            all: false,
        };
        if watched != self.watched {
            self.watched = watched.clone();
            self.cx.effects.push(Effect::Watch(watched));
        }
    }

    /// Opens a session for each leader, passes on the changes of its partitions, and removes the
    /// sessions that have ended.
    fn advance_sessions(&mut self) {
        let cx = &mut self.cx;
        let is_closing = self.closes_at.is_some();
        let is_overdue = self.closes_at.is_some_and(|at| cx.is_due(at));
        // A closing member fetches nothing more, so its sessions keep the partitions that they
        // have.
        if !is_closing {
            let changes = self.routes.advance(&self.cluster, cx);
            for node in self.routes.leaders() {
                if let Some(address) = self.cluster.brokers.get(&node) {
                    let session = self
                        .sessions
                        .entry(node)
                        .or_insert_with(|| Session::new(node, address.clone(), cx.now));
                    session.address.clone_from(address);
                }
            }
            for (node, change) in changes {
                match (self.sessions.get_mut(&node), change) {
                    (Some(session), Change::Add(key, name)) => session.selection.add(key, name),
                    (Some(session), Change::Remove(key)) => session.selection.remove(key),
                    (None, _) => {}
                }
            }
        }
        let application = match self.active_at {
            _ if is_closing => Application::Closing,
            Some(_) => Application::Active,
            None => Application::Absent,
        };
        self.sessions.retain(|node, session| {
            session.is_needed = !is_closing && self.routes.is_leader(*node);
            session.advance(application, cx);
            let ends =
                is_overdue || session.has_ended() || (is_closing && session.is_dispensable(cx));
            if ends {
                session.lose_locks(&AcknowledgeError::Closed, cx);
                cx.effects.push(Effect::Disconnect(*node));
            }
            !ends
        });
    }

    /// Emits the summary of the leaders, if it has changed.
    fn publish_leaders(&mut self) {
        let leaders = independent::summary(&self.sessions, &mut self.cx);
        if leaders != self.leaders {
            self.leaders = leaders;
            self.cx.effects.push(Effect::Emit(Event::Leaders(leaders)));
        }
    }

    /// Sends the ShareFetch requests that the pending poll needs, and ends the poll when it has a
    /// result or its deadline has passed.
    fn serve_poll(&mut self) {
        let Some(poll) = &mut self.poll else {
            return;
        };
        let cx = &mut self.cx;
        // The caller may want to request fewer records of partitions that it does not know yet.
        let considered_gains = poll.demand.considered_gains;
        if considered_gains.is_some_and(|gains| gains < cx.gains) {
            poll.is_interrupted = true;
        }
        // If more `Fetched` events were emitted than the caller had taken when it began this poll,
        // it has records to return, and nothing more is acquired.
        let has_result = cx.emitted > poll.demand.received || poll.is_interrupted;
        let is_expired = cx.is_due(poll.demand.deadline);
        // An expired poll still gets its first round, or a poll with a timeout of zero would never
        // return records.
        let needs_round = !has_result && (!is_expired || !poll.has_fetched);
        match poll.demand.scheduling {
            Scheduling::Rounds if needs_round => {
                poll.has_fetched |= round::start(&mut self.sessions, &poll.demand, cx);
            }
            Scheduling::Independent if !has_result => {
                independent::start(&mut self.sessions, &poll.demand, cx);
            }
            Scheduling::Rounds | Scheduling::Independent => {}
        }
        // One error stands for all that are due. Errors are taken only after the round has started,
        // so that they cannot starve the healthy partitions.
        let sessions = self.sessions.values_mut().map(|session| &mut session.retry);
        let retries = [&mut self.member.retry].into_iter().chain(sessions);
        let errors = retries
            .filter_map(Retry::take_report)
            .chain(self.routes.take_reports());
        // `false` sorts first, so an error that needs an operator is preferred.
        if let Some(error) = errors.min_by_key(|error| error.is_retriable()) {
            poll.is_interrupted = true;
            cx.effects.push(Effect::Emit(Event::Failed(error)));
        }
        let awaits_response = match poll.demand.scheduling {
            Scheduling::Rounds => {
                // Acknowledgements in flight delay the first round, but must not prevent it.
                let awaits_round =
                    !has_result && !poll.has_fetched && poll.demand.limits.max_records > 0;
                let mut sessions = self.sessions.values();
                sessions.any(|it| (awaits_round || it.is_fetching()) && it.is_awaited(cx))
            }
            Scheduling::Independent if has_result || poll.is_interrupted => false,
            Scheduling::Independent => {
                independent::expects_records(&self.sessions, &poll.demand, cx)
            }
        };
        let is_waiting = awaits_response && !cx.is_due(poll.demand.deadline + round::GRACE);
        let may_end = has_result || is_expired || poll.is_interrupted;
        if self.closes_at.is_some() || (may_end && !is_waiting) {
            self.poll = None;
            cx.effects.push(Effect::PollDone);
        }
    }

    /// The member's state at `now`, for metrics and health checks.
    pub(crate) fn report(&self, now: Instant) -> ShareReport {
        let member = &self.member;
        let config = &self.cx.config;
        let ledgers = self
            .sessions
            .values()
            .flat_map(|session| session.ledgers.values());
        let partitions = self.routes.iter().map(|(key, route)| PartitionReport {
            name: route.name.clone(),
            leader: route.leader,
            has_locks: self
                .sessions
                .values()
                .any(|session| session.ledgers.contains_key(key)),
            failure: route.failure(),
        });
        ShareReport {
            group_id: Arc::clone(&config.group_id),
            // The epoch is 0 until the member has joined.
            member: (member.epoch > 0).then(|| (Arc::clone(&config.member_id), member.epoch)),
            coordinator: member.coordinator.as_ref().and_then(|peer| peer.node),
            failure: member.retry.failure(),
            partitions: partitions.collect(),
            sessions: self
                .sessions
                .iter()
                .map(|(node, session)| (*node, session.report(now)))
                .collect(),
            metrics: ShareMetrics {
                locks_held: ledgers
                    .map(|ledger| ledger.held())
                    .fold(0, u64::saturating_add),
                ..self.cx.metrics
            },
            traffic: self.cx.traffic.clone(),
        }
    }
}
