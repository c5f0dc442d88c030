//! The coordinator state machine. It finds the group coordinator, keeps the membership under either
//! group protocol, commits offsets and fetches committed ones. It has no clock and does no I/O.
//!
//! # Inputs
//!
//! Each input is a method of [`CoordinatorMachine`]. All but `polled`, `assigned` and `renew` take
//! the current time and append to a list of effects. `group_inputs` has those that concern the
//! membership, and `offset_inputs` those for offsets.
//!
//! - From the application: `subscribe`, `unsubscribe`, `enforce_rebalance`, `commit`,
//!   `fetch_committed`, `close`, `confirmed` and `polled`.
//! - From other actors: `cluster_changed` and `look_up`.
//! - From the shell: `handle_response`, `computed`, `collected`, `inspected`, `renew`,
//!   `write_back`, `assigned` and `timeout`.
//!
//! # Effects
//!
//! An [`Effect`] is a request to send, a message for another actor, a rebalance event, a query of
//! the application's progress, the result of a call, or a failure to report. Each `commit` and
//! `fetch_committed` gets one result, within `default.api.timeout.ms`, unless `prune_commits` has
//! returned the call.
//!
//! # The caller must
//!
//! - Call [`CoordinatorMachine::polled`] before each input, so that `max.poll.interval.ms` counts
//!   from the latest poll.
//! - Perform the effects in order, and send the requests of one connection in that order.
//! - Report the result of every `SendRequest` once to `handle_response`, including failures and
//!   timeouts. The machine does not time requests out. On `Disconnect`, fail the requests in
//!   flight, except FindCoordinator, with `WireError::ShutDown`.
//! - Call `computed` when the job of a `Compute` has ended, and keep passing other inputs while it
//!   runs.
//! - Call `collected` after `Collect`, `inspected` after `Inspect`, `write_back` after `LookedUp`,
//!   `assigned` when the assignment changes, and `confirmed` when the application has handled an
//!   `Event`.
//! - Read [`CoordinatorMachine::poll_timeout`] after each input, and call
//!   [`CoordinatorMachine::timeout`] at that time.
//!
//! # Parts
//!
//! `finder` finds the coordinator. `classic` and `consumer` implement `membership`, and both pass
//! partitions to and from the application through `ownership`. `commits` and `auto_commit` write
//! offsets, `offsets` reads them, and `write_back` renews them. `health` decides which failures
//! reach the application. `parts` runs them all after each input.

mod auto_commit;
mod classic;
mod commits;
mod consumer;
mod context;
mod finder;
mod first_start;
mod group_inputs;
mod health;
mod known_identity;
mod leave;
mod membership;
mod offset_inputs;
mod offsets;
mod ownership;
mod parts;
mod report;
mod requests;
#[cfg(test)]
mod tests;
mod write_back;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::{Address, ClusterSnapshot, ErrorCode, Peer};
use kafka_wire::WireError;
use metadata_actor::messages::WatchTopics;

use self::auto_commit::AutoCommit;
use self::classic::Classic;
use self::commits::Commits;
use self::consumer::Consumer;
use self::context::{Context, PendingFailures};
use self::finder::Finder;
use self::health::Health;
use self::known_identity::KnownIdentity;
use self::membership::{FAILED, Membership};
use self::offsets::CommittedOffsets;
use self::parts::Parts;
use self::requests::Requests;
use self::write_back::WriteBack;
use crate::assign::AssignError;
use crate::config::{GroupConfig, GroupProtocol};
use crate::model::{Effect, GroupMetadata, LastPoll, LeaveOption, Request, RequestId, Response};
use crate::stats::{GroupCounts, GroupStats};

/// The state of one consumer in its group. The [module's documentation](self) has the calling
/// contract.
#[derive(Debug)]
pub(crate) struct CoordinatorMachine {
    config: GroupConfig,
    finder: Finder,
    member: Box<dyn Membership>,
    commits: Commits,
    committed: CommittedOffsets,
    write_back: WriteBack,
    cluster: Arc<ClusterSnapshot>,
    watched: WatchTopics,
    /// The member's current id and generation.
    current_identity: GroupMetadata,
    /// The member id and generation that the application gets for its transactional producer. After
    /// a rebalance that revoked partitions, they keep their old values until the next poll.
    known: KnownIdentity,
    last_poll: LastPoll,
    /// The last time, other than in a poll, at which the application showed that it is alive: it
    /// called `subscribe`, or its commit was waiting for a rebalance to end. The
    /// `max.poll.interval.ms` timer restarts at this time, as it does at a poll.
    alive_at: Instant,
    /// The time since which the member has been waiting in a rebalance.
    waits_since: Option<Instant>,
    auto_commit: Option<AutoCommit>,
    /// The subscribed topics whose non-retriable Metadata error, such as
    /// TOPIC_AUTHORIZATION_FAILED, has been reported to the application. They are remembered so
    /// that each error is reported only once.
    rejected_topics: BTreeMap<Arc<str>, ErrorCode>,
    /// Whether a fatal error has stopped the membership. The member rejoins only when the
    /// application subscribes again.
    has_failed: bool,
    closing: Option<Closing>,
    jitter: Jitter,
    requests: Requests,
    health: Health,
    stats: GroupStats,
}

#[derive(Debug, Clone, Copy)]
struct Closing {
    until: Instant,
    /// Whether the close is still waiting for the shell to supply the offsets of the final
    /// automatic commit, which the machine requested with [`Effect::Collect`].
    collects: bool,
    is_over: bool,
}

impl CoordinatorMachine {
    /// Creates the machine. `now` counts as the time of the last poll, and `member_id` is the id
    /// with which the member joins under KIP-848 (KIP-1082).
    pub(crate) fn new(
        config: GroupConfig,
        now: Instant,
        member_id: Arc<str>,
        seed: u64,
    ) -> Result<Self, AssignError> {
        let member: Box<dyn Membership> = match &config.protocol {
            GroupProtocol::Classic {
                assignors,
                session_timeout,
                heartbeat_interval,
            } => Box::new(Classic::new(
                assignors.clone(),
                *session_timeout,
                *heartbeat_interval,
            )?),
            GroupProtocol::Consumer { remote_assignor } => {
                Box::new(Consumer::new(remote_assignor.clone(), member_id))
            }
        };
        let mut finder = Finder::default();
        finder.set_seeds(
            config
                .bootstrap
                .iter()
                .cloned()
                .map(bootstrap_peer)
                .collect(),
        );
        let no_member = GroupMetadata {
            group_id: Arc::clone(&config.group_id),
            generation_id: -1,
            member_id: "".into(),
            group_instance_id: config.instance_id.clone(),
        };
        Ok(Self {
            finder,
            member,
            commits: Commits::default(),
            committed: CommittedOffsets::default(),
            write_back: WriteBack::default(),
            cluster: Arc::default(),
            watched: WatchTopics::default(),
            known: KnownIdentity::new(no_member.clone(), now),
            current_identity: no_member,
            last_poll: LastPoll::At(now),
            alive_at: now,
            waits_since: None,
            auto_commit: config
                .auto_commit
                .map(|interval| AutoCommit::new(interval, now)),
            rejected_topics: BTreeMap::new(),
            has_failed: false,
            closing: None,
            jitter: Jitter::new(seed),
            requests: Requests::default(),
            health: Health::default(),
            stats: GroupStats::default(),
            config,
        })
    }

    /// Adds a second automatic commit after the listener's `revoked` callback, because with
    /// `enable.auto.offset.store=false` the callback may store further offsets. Has no effect
    /// without automatic commits.
    pub(crate) fn store_offsets_manually(&mut self) {
        self.member.ownership_mut().commits_after_listener = self.config.auto_commit.is_some();
    }

    /// Makes handovers from now on wait for a rebalance listener.
    pub(crate) const fn attach_listener(&mut self) {
        self.config.has_listener = true;
    }

    pub(crate) const fn commit_like_librdkafka(&mut self) {
        self.commits.is_like_librdkafka = true;
    }

    pub(crate) fn assume_session_timeout(&mut self, timeout: Duration) {
        self.member.assume_session_timeout(timeout);
    }

    pub(crate) const fn await_metadata(&mut self) {
        self.committed.start = offsets::LookupStart::AfterMetadata;
    }

    /// The request that takes the member out of the group if the actor panics, and where to send
    /// it.
    pub(crate) fn last_request(&self) -> Option<(Peer, Request)> {
        let leave = self.member.leave_request(FAILED, &self.config)?;
        Some((self.finder.last_known()?.clone(), leave))
    }

    /// Applies one input, and then lets each component (membership, commits, offset lookups and
    /// coordinator discovery) do the work that has become due.
    fn handle<R>(
        &mut self,
        now: Instant,
        effects: &mut Vec<Effect>,
        event: impl FnOnce(&mut Parts<'_>, &mut Context<'_>) -> R,
    ) -> R {
        if self.member.is_rejoining() && self.commits.has_manual() {
            self.note_alive(now);
        }
        let mut failures = PendingFailures::default();
        let mut ended = Vec::new();
        let mut context = Context {
            config: &self.config,
            now,
            last_poll: self.last_poll,
            session_renewed: self.health.session_renewed,
            cluster: &self.cluster,
            coordinator: self.finder.known().cloned(),
            may_leave: self.commits.is_idle(),
            closes_at: self.closing.map(|closing| closing.until),
            failures: &mut failures,
            jitter: &mut self.jitter,
            requests: &mut self.requests,
            stats: &mut self.stats,
            effects,
        };
        let mut parts = Parts {
            finder: &mut self.finder,
            member: self.member.as_mut(),
            commits: &mut self.commits,
            committed: &mut self.committed,
            write_back: &mut self.write_back,
            health: &mut self.health,
            has_failed: &mut self.has_failed,
            auto_commit: &mut self.auto_commit,
            ended: &mut ended,
        };
        let result = event(&mut parts, &mut context);
        parts.settle(&mut context);
        self.time_rebalance(now);
        self.publish_changes(now, effects);
        result
    }

    const fn note_alive(&mut self, now: Instant) {
        self.alive_at = now;
        if let LastPoll::At(_) = self.last_poll {
            self.last_poll = LastPoll::At(now);
        }
    }

    /// Runs after each input. It sends the metadata actor the topics that the group needs, if they
    /// changed, and records a new member id or generation for the application's transactional
    /// producer. During a close, it emits `Effect::Closed` once the member has left and no commit
    /// is pending.
    fn publish_changes(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if self.member.take_watch_change() {
            let watched = self.member.watched();
            if self.watched != watched {
                self.watched = watched.clone();
                effects.push(Effect::Watch(watched));
            }
        }
        let (member_id, generation_id) = self.member.id_and_generation();
        if self.current_identity.member_id != member_id
            || self.current_identity.generation_id != generation_id
        {
            self.current_identity.member_id = member_id;
            self.current_identity.generation_id = generation_id;
            let revoked_at = self.member.revoked_before_generation();
            let is_subscribed = self.member.is_subscribed();
            self.known.change(
                now,
                revoked_at,
                self.current_identity.clone(),
                is_subscribed,
            );
        }
        let is_done = self.member.has_left() && self.commits.is_idle() && self.write_back.is_idle();
        if let Some(closing) = &mut self.closing
            && is_done
            && !closing.collects
            && !closing.is_over
        {
            closing.is_over = true;
            effects.push(Effect::Closed);
        }
    }

    /// Records when the application last polled. Call it before every other input.
    pub(crate) fn polled(&mut self, last: LastPoll) {
        self.known.polled(last);
        self.last_poll = match last {
            LastPoll::At(at) => LastPoll::At(at.max(self.alive_at)),
            LastPoll::Until(until) => LastPoll::Until(until),
        };
    }

    /// The member id and generation as the application sees them, as of its last poll.
    pub(crate) fn identity(&self) -> GroupMetadata {
        self.known.get().clone()
    }

    /// Whether the partitions come from the group, rather than from a manual assignment.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.member.is_subscribed()
    }

    /// Whether commits are currently held back until a rebalance, or the member's leaving, has
    /// finished.
    pub(crate) fn are_commits_held(&self) -> bool {
        self.member.is_identity_pending()
    }

    /// Whether a revocation or assignment is still waiting for the application's listener or for
    /// commits.
    #[cfg(test)]
    pub(crate) fn is_handing_over(&self) -> bool {
        self.member.ownership().is_handing_over()
    }

    /// The current group metrics.
    pub(crate) fn counts(&self, now: Instant) -> GroupCounts {
        self.stats.read(now)
    }

    /// Makes the final automatic commit, waits for the listener and leaves the group.
    /// [`Effect::Closed`] follows by `until` at the latest.
    pub(crate) fn close(
        &mut self,
        now: Instant,
        option: LeaveOption,
        until: Instant,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(closing) = &mut self.closing {
            if closing.is_over {
                effects.push(Effect::Closed);
                return;
            }
            closing.until = closing.until.min(until);
        } else {
            // A separate final commit on close is needed only with manual assignment. A group
            // member commits its partitions when the close revokes them.
            let collects = self.config.auto_commit.is_some() && !self.member.is_subscribed();
            if collects {
                effects.push(Effect::Collect(None));
            }
            self.closing = Some(Closing {
                until,
                collects,
                is_over: false,
            });
        }
        self.write_back.hurry(now, until);
        self.unsubscribe(now, option, effects);
    }

    /// Handles the response to a request, or its failure.
    pub(crate) fn handle_response(
        &mut self,
        now: Instant,
        id: RequestId,
        response: Result<Response, WireError>,
        effects: &mut Vec<Effect>,
    ) {
        self.stats.handle_response(now, id, &response);
        self.handle(now, effects, |parts, context| {
            parts.handle_response(id, response, context)
        });
    }

    /// Handles the expiry of the machine's timer: does whatever is due at `now`, such as a
    /// heartbeat, a retry, an automatic commit or the timeout of a call.
    pub(crate) fn timeout(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if let Some(auto_commit) = &mut self.auto_commit
            && self.closing.is_none()
            && auto_commit.is_due(now, self.commits.has_periodic())
        {
            effects.push(Effect::Collect(None));
        }
        self.handle(now, effects, |_, _| ());
        if let Some(closing) = &mut self.closing
            && closing.until <= now
            && !closing.is_over
        {
            closing.is_over = true;
            effects.push(Effect::Closed);
        }
    }

    /// The time at which the caller must next call [`timeout`](Self::timeout), if any.
    pub(crate) fn poll_timeout(&mut self, now: Instant) -> Option<Instant> {
        let mut failures = PendingFailures::default();
        let context = Context {
            config: &self.config,
            now,
            last_poll: self.last_poll,
            session_renewed: self.health.session_renewed,
            cluster: &self.cluster,
            coordinator: self.finder.known().cloned(),
            may_leave: true,
            closes_at: self.closing.map(|closing| closing.until),
            failures: &mut failures,
            jitter: &mut self.jitter,
            requests: &mut self.requests,
            stats: &mut self.stats,
            effects: &mut Vec::new(),
        };
        let member = if self.has_failed {
            self.member.ownership().due(&context)
        } else {
            self.member.due(&context)
        };
        let report = self.health.due(&context);
        let closing = self.closing.filter(|closing| !closing.is_over);
        let closing = closing.map(|closing| closing.until);
        let auto_commit = match &self.auto_commit {
            Some(auto_commit) if self.closing.is_none() => Some(auto_commit.due()),
            _ => None,
        };
        let wants_coordinator = (self.member.wants_coordinator() && !self.has_failed)
            || self.commits.wants_coordinator()
            || self.committed.wants_coordinator()
            || !self.write_back.is_idle();
        let finder = if wants_coordinator {
            self.finder.due(now)
        } else {
            None
        };
        let commits = self.commits.due(now);
        let committed = self.committed.due(now);
        [
            closing,
            auto_commit,
            member,
            finder,
            commits,
            committed,
            self.write_back.due(),
            report,
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

/// Wraps the address of a bootstrap server as a peer whose node id is unknown.
const fn bootstrap_peer(address: Address) -> Peer {
    Peer {
        node: None,
        address,
    }
}
