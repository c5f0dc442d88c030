//! The coordinator state machine. It finds the group coordinator, keeps the membership under either group protocol,
//! commits offsets and fetches committed ones. It has no clock and does no I/O.
//!
//! # Inputs
//!
//! Each input is a method of [`CoordinatorMachine`]. All but `polled`, `assigned` and `renew` take the current time and append
//! to a list of effects.
//!
//! - From the application: `subscribe`, `unsubscribe`, `enforce_rebalance`, `commit`, `fetch_committed`, `close`,
//!   `confirmed` and `polled`.
//! - From other actors: `cluster_changed` and `look_up`.
//! - From the shell: `handle_response`, `collected`, `inspected`, `renew`, `write_back`, `assigned` and `timeout`.
//!
//! # Effects
//!
//! An [`Effect`] is a request to send, a message for another actor, a rebalance event, a query of the application's
//! progress, the result of a call, or a failure to report. Each `commit` and `fetch_committed` gets one result, within
//! `default.api.timeout.ms`.
//!
//! # The caller must
//!
//! - Call [`CoordinatorMachine::polled`] before each input, so that `max.poll.interval.ms` counts from the latest poll.
//! - Perform the effects in order, and send the requests of one connection in that order.
//! - Report the result of every `SendRequest` once to `handle_response`, including failures and timeouts. The machine
//!   does not time requests out. On `Disconnect`, fail the requests in flight, except FindCoordinator, with
//!   `WireError::ShutDown`.
//! - Call `collected` after `Collect`, `inspected` after `Inspect`, `write_back` after `LookedUp`, `assigned` when the
//!   assignment changes, and `confirmed` when the application has handled an `Event`.
//! - Read [`CoordinatorMachine::poll_timeout`] after each input, and call [`CoordinatorMachine::timeout`] at that time.
//!
//! # Parts
//!
//! `finder` finds the coordinator. `classic` and `consumer` implement `membership`, and both pass partitions to and
//! from the application through `ownership`. `commits` and `auto_commit` write offsets, `offsets` reads them, and
//! `write_back` renews them. `health` decides which failures reach the application. `parts` runs them all after each input.

mod auto_commit;
mod classic;
mod commits;
mod consumer;
mod context;
mod finder;
mod health;
mod known_identity;
mod membership;
mod offsets;
mod ownership;
mod parts;
mod report;
mod requests;
#[cfg(test)]
mod tests;
mod write_back;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use buffer_actor::{FetchEpoch, PartitionId};
use kafka_types::{Address, ClusterSnapshot, ErrorCode, Peer, TopicPartition};
use kafka_wire::WireError;
use metadata_actor::messages::WatchTopics;

use self::auto_commit::AutoCommit;
use self::classic::Classic;
use self::commits::{Commits, Requester};
use self::consumer::Consumer;
use self::context::{Context, Verdict};
use self::finder::Finder;
use self::health::Health;
use self::known_identity::KnownIdentity;
use self::membership::{FAILED, Membership};
use self::offsets::CommittedOffsets;
use self::parts::Parts;
use self::requests::Requests;
use self::write_back::WriteBack;
use crate::assign::AssignError;
use crate::commit::{BoundOffsets, Lookups};
use crate::config::{GroupConfig, GroupProtocol};
use crate::error::GroupError;
use crate::model::{
    CallId, Effect, EventId, GroupMetadata, LastPoll, LeaveOption, Request, RequestId, Response,
    Subscription,
};
use crate::stats::{GroupCounts, GroupStats};

/// The state of one consumer in its group. The [module's documentation](self) has the calling contract.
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
    /// The member id and generation that the application gets for its transactional producer. After a rebalance that
    /// revoked partitions, they keep their old values until the next poll.
    known: KnownIdentity,
    last_poll: LastPoll,
    /// The last time, other than in a poll, at which the application showed that it is alive: it called `subscribe`, or
    /// its commit was waiting for a rebalance to end. The `max.poll.interval.ms` timer restarts at this time, as it
    /// does at a poll.
    alive_at: Instant,
    /// The time since which the member has been waiting in a rebalance.
    waits_since: Option<Instant>,
    auto_commit: Option<AutoCommit>,
    /// The subscribed topics whose non-retriable Metadata error, such as TOPIC_AUTHORIZATION_FAILED, has been reported
    /// to the application. They are remembered so that each error is reported only once.
    rejected_topics: BTreeMap<Arc<str>, ErrorCode>,
    /// Whether a fatal error has stopped the membership. The member rejoins only when the application subscribes again.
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
    /// Whether the close is still waiting for the shell to supply the offsets of the final automatic commit, which the
    /// machine requested with [`Effect::Collect`].
    collects: bool,
    is_over: bool,
}

impl CoordinatorMachine {
    /// Creates the machine. `now` counts as the time of the last poll, and `member_id` is the id with which the member
    /// joins under KIP-848 (KIP-1082).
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
    /// `enable.auto.offset.store=false` the callback may store further offsets. Has no effect without automatic
    /// commits.
    pub(crate) fn store_offsets_manually(&mut self) {
        self.member.ownership_mut().commits_after_listener = self.config.auto_commit.is_some();
    }

    /// Makes handovers from now on wait for a rebalance listener.
    pub(crate) const fn attach_listener(&mut self) {
        self.config.has_listener = true;
    }

    /// The request that takes the member out of the group if the actor panics, and where to send it.
    pub(crate) fn last_request(&self) -> Option<(Peer, Request)> {
        let leave = self.member.leave_request(FAILED, &self.config)?;
        Some((self.finder.last_known()?.clone(), leave))
    }

    /// Applies one input, and then lets each component (membership, commits, offset lookups and coordinator discovery)
    /// do the work that has become due.
    fn handle<R>(
        &mut self,
        now: Instant,
        effects: &mut Vec<Effect>,
        event: impl FnOnce(&mut Parts<'_>, &mut Context<'_>) -> R,
    ) -> R {
        if self.member.is_rejoining() && self.commits.called().next().is_some() {
            self.note_alive(now);
        }
        let mut verdict = Verdict::default();
        let mut ended = Vec::new();
        let mut context = Context {
            config: &self.config,
            now,
            last_poll: self.last_poll,
            cluster: &self.cluster,
            coordinator: self.finder.known().cloned(),
            may_leave: self.commits.is_idle(),
            closes_at: self.closing.map(|closing| closing.until),
            verdict: &mut verdict,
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

    /// Runs after each input. It sends the metadata actor the topics that the group needs, if they changed, and records
    /// a new member id or generation for the application's transactional producer. During a close, it emits
    /// `Effect::Closed` once the member has left and no commit is pending.
    fn publish_changes(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let watched = self.member.watched();
        if self.watched != watched {
            self.watched = watched.clone();
            effects.push(Effect::Watch(watched));
        }
        let (member_id, generation_id) = self.member.id_and_generation();
        if (
            &self.current_identity.member_id,
            self.current_identity.generation_id,
        ) != (&member_id, generation_id)
        {
            self.current_identity.member_id = member_id;
            self.current_identity.generation_id = generation_id;
            let revoked_at = self.member.ownership().revoked_at();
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

    /// Whether commits are currently held back until a rebalance, or the member's leaving, has finished.
    pub(crate) fn are_commits_held(&self) -> bool {
        self.member.is_identity_pending()
    }

    /// Whether a revocation or assignment is still waiting for the application's listener or for commits.
    #[cfg(test)]
    pub(crate) fn is_handing_over(&self) -> bool {
        self.member.ownership().is_handing_over()
    }

    /// The current group metrics.
    pub(crate) fn counts(&self, now: Instant) -> GroupCounts {
        self.stats.read(now)
    }

    /// Applies a new metadata snapshot.
    pub(crate) fn cluster_changed(
        &mut self,
        now: Instant,
        cluster: Arc<ClusterSnapshot>,
        effects: &mut Vec<Effect>,
    ) {
        let brokers = cluster.brokers.iter();
        let peers = brokers.map(|(node, address)| Peer {
            node: Some(node.0),
            address: address.clone(),
        });
        // The bootstrap servers are appended to the brokers that FindCoordinator tries, as a fallback in case all
        // brokers from the metadata have been replaced.
        let bootstrap = self.config.bootstrap.iter().cloned().map(bootstrap_peer);
        self.finder.set_seeds(peers.chain(bootstrap).collect());
        let before = std::mem::replace(&mut self.cluster, cluster);
        self.handle(now, effects, |parts, context| {
            parts.commits.drop_deleted(&before, parts.ended, context);
            parts.member.cluster_changed(context);
        });
        self.report_rejected_topics(effects);
    }

    /// Reports an error, once per topic, for each subscribed topic with a non-retriable Metadata error, such as a
    /// missing ACL or an invalid name. The application would otherwise wait for that topic's partitions indefinitely.
    fn report_rejected_topics(&mut self, effects: &mut Vec<Effect>) {
        let named = self.member.named().into_iter();
        let missing = named.filter_map(|topic| {
            let error = *self.cluster.missing.get(&topic)?;
            Some((topic, error))
        });
        // As in Java, a topic that does not exist yet is not an error.
        let rejected_topics: BTreeMap<_, _> =
            missing.filter(|(_, error)| !error.is_retriable()).collect();
        for (topic, error) in &rejected_topics {
            if self.rejected_topics.get(topic) != Some(error) {
                effects.push(Effect::ReportOnce(GroupError::TopicRefused {
                    group: Arc::clone(&self.config.group_id),
                    topic: Arc::clone(topic),
                    error: *error,
                }));
            }
        }
        self.rejected_topics = rejected_topics;
    }

    /// Replaces the subscription, and joins the group if necessary.
    pub(crate) fn subscribe(
        &mut self,
        now: Instant,
        subscription: Subscription,
        effects: &mut Vec<Effect>,
    ) -> Result<(), GroupError> {
        let named = subscription.named();
        self.subscribe_named(now, subscription, named, effects)
    }

    /// Like [`subscribe`](Self::subscribe), with the topics that the application has named. A pattern may cover them.
    pub(crate) fn subscribe_named(
        &mut self,
        now: Instant,
        subscription: Subscription,
        named: BTreeSet<Arc<str>>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), GroupError> {
        self.note_alive(now);
        self.handle(now, effects, |parts, context| {
            parts.member.subscribe(subscription, named, context)?;
            parts.recover(context);
            Ok(())
        })?;
        // Each call of `subscribe` reports unauthorized or invalid topics again, even if they were reported before.
        self.rejected_topics.clear();
        self.report_rejected_topics(effects);
        Ok(())
    }

    /// Revokes all partitions and ends the subscription. `option` decides whether the member leaves the group at once
    /// or stays until its session expires.
    pub(crate) fn unsubscribe(
        &mut self,
        now: Instant,
        option: LeaveOption,
        effects: &mut Vec<Effect>,
    ) {
        self.stats.discard_rebalance();
        self.handle(now, effects, |parts, context| {
            parts.recover(context);
            parts.member.unsubscribe(option, context);
        });
    }

    /// Requests a rebalance. It has no effect under KIP-848.
    pub(crate) fn enforce_rebalance(
        &mut self,
        now: Instant,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) {
        self.handle(now, effects, |parts, _| {
            parts.member.enforce_rebalance(reason)
        });
    }

    /// Records that the application has handled the rebalance event `event` and all earlier events, so that a rebalance
    /// that waited for the event can proceed.
    pub(crate) fn confirmed(&mut self, now: Instant, event: EventId, effects: &mut Vec<Effect>) {
        self.handle(now, effects, |parts, context| {
            parts.member.ownership_mut().confirmed(event, context);
        });
    }

    /// Starts a commit for the application. It ends with an [`Effect::Committed`].
    pub(crate) fn commit(
        &mut self,
        now: Instant,
        call: CallId,
        offsets: BoundOffsets,
        timeout: Option<Duration>,
        effects: &mut Vec<Effect>,
    ) {
        let deadline = now
            + timeout
                .unwrap_or(Duration::MAX)
                .min(self.config.api_timeout);
        self.write_back.cancel(offsets.keys());
        self.commits
            .insert(Requester::Call(call), offsets, deadline);
        self.commits.also_await(self.member.ownership().draining());
        self.handle(now, effects, |_, _| ());
    }

    /// Queues an automatic commit of `offsets`, which the shell has read in response to an [`Effect::Collect`].
    /// `partitions` lists the partitions being revoked if the commit precedes a revocation, and is `None` for the
    /// periodic commit and the commit on close.
    pub(crate) fn collected(
        &mut self,
        now: Instant,
        partitions: Option<&[TopicPartition]>,
        offsets: BoundOffsets,
        effects: &mut Vec<Effect>,
    ) {
        self.write_back.cancel(offsets.keys());
        match (partitions, &mut self.closing) {
            (Some(_), closing) => {
                let until = self.member.ownership().deadline().unwrap_or(now);
                let deadline = closing.map_or(until, |closing| closing.until.min(until));
                self.write_back.hurry(now, deadline);
                self.commits.insert(Requester::Handover, offsets, deadline);
            }
            (None, Some(closing)) => {
                closing.collects = false;
                self.write_back.hurry(now, closing.until);
                self.commits
                    .insert(Requester::Close, offsets, closing.until);
            }
            (None, None) => {
                let deadline = now + self.config.api_timeout;
                self.commits.insert(Requester::Interval, offsets, deadline);
            }
        }
        self.handle(now, effects, |_, _| ());
    }

    /// Queues the renewals that need a lookup. The `commit` of this `call`, or else `collected`, must follow.
    pub(crate) fn renew(&mut self, now: Instant, call: Option<CallId>, lookups: Lookups) {
        (self.write_back).insert(lookups, call, now, self.config.api_timeout);
    }

    /// Receives the result of an [`Effect::LookedUp`].
    pub(crate) fn write_back(
        &mut self,
        now: Instant,
        offsets: BoundOffsets,
        effects: &mut Vec<Effect>,
    ) {
        self.handle(now, effects, |parts, context| {
            parts.write_back(offsets, context)
        });
    }

    /// Receives the result of an [`Effect::Inspect`]: whether these revoked partitions have delivered records that are
    /// not committed yet.
    pub(crate) fn inspected(
        &mut self,
        now: Instant,
        partitions: &[TopicPartition],
        has_uncommitted: bool,
        effects: &mut Vec<Effect>,
    ) {
        self.handle(now, effects, |parts, context| {
            parts
                .member
                .ownership_mut()
                .inspected(partitions, has_uncommitted, context);
        });
    }

    /// Fetches the committed offsets of these newly assigned partitions, which the buffer uses as their starting
    /// positions.
    pub(crate) fn look_up(
        &mut self,
        now: Instant,
        lookups: Vec<(PartitionId, FetchEpoch, TopicPartition)>,
        effects: &mut Vec<Effect>,
    ) {
        for (partition, epoch, name) in lookups {
            self.committed.look_up(partition, epoch, name);
        }
        self.handle(now, effects, |_, _| ());
    }

    /// Cancels the pending committed-offset lookups of partitions that are no longer assigned, whether the assignment
    /// comes from the group or is manual.
    pub(crate) fn assigned(&mut self, is_assigned: impl Fn(&TopicPartition) -> bool) {
        self.committed.retain(is_assigned);
    }

    /// Fetches committed offsets for the application. The call ends with an [`Effect::Fetched`].
    pub(crate) fn fetch_committed(
        &mut self,
        now: Instant,
        call: CallId,
        partitions: Option<Vec<TopicPartition>>,
        effects: &mut Vec<Effect>,
    ) {
        let deadline = now + self.config.api_timeout;
        self.committed.call(call, partitions, deadline);
        self.handle(now, effects, |_, _| ());
    }

    /// Makes the final automatic commit, waits for the listener and leaves the group. [`Effect::Closed`] follows by
    /// `until` at the latest.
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
            // A separate final commit on close is needed only with manual assignment. A group member commits its
            // partitions when the close revokes them.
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

    /// Handles the expiry of the machine's timer: does whatever is due at `now`, such as a heartbeat, a retry, an
    /// automatic commit or the timeout of a call.
    pub(crate) fn timeout(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if let Some(auto_commit) = &mut self.auto_commit
            && self.closing.is_none()
            && auto_commit.is_due(now, self.commits.has(Requester::Interval))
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
        let mut verdict = Verdict::default();
        let context = Context {
            config: &self.config,
            now,
            last_poll: self.last_poll,
            cluster: &self.cluster,
            coordinator: self.finder.known().cloned(),
            may_leave: true,
            closes_at: self.closing.map(|closing| closing.until),
            verdict: &mut verdict,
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
        let auto_commit = self.auto_commit.as_ref().map(AutoCommit::due);
        let auto_commit = auto_commit.filter(|_| self.closing.is_none());
        let wants_coordinator = (self.member.wants_coordinator() && !self.has_failed)
            || self.commits.wants_coordinator()
            || self.committed.wants_coordinator()
            || !self.write_back.is_idle();
        let finder = self.finder.due(now).filter(|_| wants_coordinator);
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
