//! Groups of the classic protocol: members join, the leader assigns, and all members sync (KIP-62,
//! KIP-134, KIP-345, KIP-394).

mod join;
mod leave;
mod member;
mod rebalance;
mod sync;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

pub(crate) use join::Joining;
pub(crate) use member::Member;
pub(crate) use sync::Syncing;

use super::coordinators::java_hash;
use super::timers::Timers;

/// The state of a classic group. Kafka's Dead state corresponds to a group that does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Empty,
    /// The group waits for its members to rejoin.
    PreparingRebalance,
    /// The group waits for the leader's assignment.
    CompletingRebalance,
    Stable,
}

/// The member id, instance id and generation that a request carries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) member: &'a str,
    pub(crate) instance: Option<&'a str>,
    pub(crate) generation: i32,
}

impl Caller<'_> {
    /// Whether the request names no member, as with manual assignment.
    pub(crate) fn is_anonymous(self) -> bool {
        self.generation < 0 && self.member.is_empty() && self.instance.is_none()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Join,
    Sync,
    Session(Arc<str>),
}

#[derive(Debug, Default)]
pub(crate) struct ClassicGroup {
    state: State,
    /// Whether the current rebalance is the first one of an empty group.
    is_initial: bool,
    /// The part of the rebalance timeout by which the first rebalance can still be extended.
    initial_left: Duration,
    /// Whether a member has joined since the first rebalance was last extended.
    joined_meanwhile: bool,
    generation: i32,
    protocol_type: Option<StrBytes>,
    protocol: Option<StrBytes>,
    leader: Option<Arc<str>>,
    /// The members in join order.
    members: Vec<Member>,
    /// Member ids that were issued but have not been used to join yet (KIP-394).
    pending: BTreeSet<Arc<str>>,
    /// Members that have not synced in this generation.
    to_sync: BTreeSet<Arc<str>>,
    timers: Timers<Timer>,
    /// The state persisted in `__consumer_offsets`, which a new coordinator loads.
    logged: Option<Box<Logged>>,
}

#[derive(Debug)]
struct Logged {
    generation: i32,
    protocol_type: Option<StrBytes>,
    protocol: Option<StrBytes>,
    leader: Option<Arc<str>>,
    members: Vec<Member>,
}

impl ClassicGroup {
    pub(crate) fn state(&self) -> State {
        self.state
    }

    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    pub(crate) fn protocol_type(&self) -> Option<&StrBytes> {
        self.protocol_type.as_ref()
    }

    pub(crate) fn protocol(&self) -> Option<&StrBytes> {
        self.protocol.as_ref()
    }

    pub(crate) fn leader(&self) -> Option<&str> {
        self.leader.as_deref()
    }

    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    pub(super) fn first_deadline(&self) -> Option<Duration> {
        self.timers.first()
    }

    /// Whether the group has no members, not even pending ones.
    pub(super) fn is_empty(&self) -> bool {
        self.state == State::Empty && self.pending.is_empty()
    }

    fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| &*member.id == id)
    }

    fn member_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.members.iter_mut().find(|member| &*member.id == id)
    }

    fn of_instance(&self, instance: &str) -> Option<&Member> {
        let mut members = self.members.iter();
        members.find(|member| member.instance.as_deref() == Some(instance))
    }

    fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    /// Checks that the member exists and owns the instance id, if it sends one (KIP-345).
    fn check_member(&self, member: &str, instance: Option<&str>) -> Result<(), ResponseError> {
        if let Some(instance) = instance {
            match self.of_instance(instance) {
                None => return Err(ResponseError::UnknownMemberId),
                Some(holder) if &*holder.id != member => {
                    return Err(ResponseError::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        match self.member(member) {
            Some(_) => Ok(()),
            None => Err(ResponseError::UnknownMemberId),
        }
    }

    fn check_caller(&self, caller: Caller<'_>) -> Result<(), ResponseError> {
        self.check_member(caller.member, caller.instance)?;
        match caller.generation == self.generation {
            true => Ok(()),
            false => Err(ResponseError::IllegalGeneration),
        }
    }

    pub(crate) fn heartbeat(
        &mut self,
        caller: Caller<'_>,
        now: Duration,
    ) -> Result<(), ResponseError> {
        self.check_caller(caller)?;
        match self.state {
            State::Empty => Err(ResponseError::UnknownMemberId),
            State::PreparingRebalance => {
                self.keep_alive(caller.member, now);
                Err(ResponseError::RebalanceInProgress)
            }
            State::CompletingRebalance | State::Stable => {
                self.keep_alive(caller.member, now);
                Ok(())
            }
        }
    }

    /// Checks that the caller may commit offsets. An accepted commit also keeps its session alive.
    pub(crate) fn check_commit(
        &mut self,
        caller: Caller<'_>,
        now: Duration,
    ) -> Result<(), ResponseError> {
        if caller.generation < 0 && self.state == State::Empty {
            return Ok(());
        }
        match caller.is_anonymous() {
            false => self.check_caller(caller)?,
            true if self.state != State::Empty => return Err(ResponseError::UnknownMemberId),
            true => {}
        }
        if self.state == State::CompletingRebalance {
            return Err(ResponseError::RebalanceInProgress);
        }
        self.keep_alive(caller.member, now);
        Ok(())
    }

    /// Checks that a member may commit offsets in a transaction, which does not keep its session
    /// alive.
    pub(crate) fn check_transactional_commit(
        &self,
        caller: Caller<'_>,
    ) -> Result<(), ResponseError> {
        match self.state {
            State::Empty if caller.generation < 0 => Ok(()),
            _ => self.check_caller(caller),
        }
    }

    /// Restarts a member's session timer.
    fn keep_alive(&mut self, member: &str, now: Duration) {
        let Some(member) = self.member(member) else {
            return;
        };
        let (id, timeout) = (Arc::clone(&member.id), member.session_timeout);
        self.timers.set(Timer::Session(id), now, timeout);
    }

    /// Fires the timers that are due.
    pub(super) fn advance(&mut self, now: Duration, initial_delay: Duration) {
        while let Some((time, timer)) = self.timers.take_due(now) {
            match timer {
                Timer::Join => self.join_timer_expired(time, initial_delay),
                Timer::Sync => self.sync_timer_expired(time, initial_delay),
                Timer::Session(member) => self.session_expired(&member, time, initial_delay),
            }
        }
    }

    fn session_expired(&mut self, id: &str, now: Duration, initial_delay: Duration) {
        if self.pending.contains(id) {
            self.remove(id);
            if self.state == State::PreparingRebalance {
                self.complete_join_if_all_joined(now);
            }
        } else if self.member(id).is_some_and(|member| !member.waits()) {
            self.expel(id, now, initial_delay);
        }
    }

    /// Removes a member as if its session had expired. Returns whether it was in the group.
    pub(crate) fn expel(&mut self, id: &str, now: Duration, initial_delay: Duration) -> bool {
        let Some(member) = self.member_mut(id) else {
            return false;
        };
        member.fail_pending("", ResponseError::UnknownMemberId);
        self.remove(id);
        self.after_removal(now, initial_delay);
        true
    }

    /// Stops all timers until the next reload.
    pub(super) fn stop_timers(&mut self) {
        self.timers.clear();
    }

    /// Reloads the group, as after a coordinator change. Pending requests fail with
    /// NOT_COORDINATOR, session timers restart, and state that was not persisted is lost.
    pub(super) fn reload(&mut self, now: Duration) {
        for member in &mut self.members {
            let id = Arc::clone(&member.id);
            member.fail_pending(&id, ResponseError::NotCoordinator);
        }
        let logged = self.logged.take();
        *self = Self::default();
        if let Some(logged) = logged {
            self.generation = logged.generation;
            self.protocol_type.clone_from(&logged.protocol_type);
            self.protocol.clone_from(&logged.protocol);
            self.leader.clone_from(&logged.leader);
            self.members = logged.members.iter().map(Member::persisted).collect();
            if !self.members.is_empty() {
                self.state = State::Stable;
            }
            self.logged = Some(logged);
        }
        let ids: Vec<Arc<str>> = self.members.iter().map(|m| Arc::clone(&m.id)).collect();
        for id in ids {
            self.keep_alive(&id, now);
        }
    }

    fn log(&mut self) {
        self.logged = Some(Box::new(Logged {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self.members.iter().map(Member::persisted).collect(),
        }));
    }

    /// Removes a member or a pending member id.
    fn remove(&mut self, id: &str) {
        self.members.retain(|member| &*member.id != id);
        self.pending.remove(id);
        self.to_sync.remove(id);
        self.timers.cancel(&Timer::Session(Arc::from(id)));
        if self.is_leader(id) {
            self.leader = self.members.first().map(|member| Arc::clone(&member.id));
        }
    }

    /// The protocol that most members prefer, among those that all support.
    fn select_protocol(&self) -> Option<StrBytes> {
        let all_know = |protocol: &str| self.members.iter().all(|m| m.supports(protocol));
        let mut votes: Vec<(StrBytes, usize)> = Vec::new();
        for member in &self.members {
            let mut protocols = member.protocols.iter().map(|(name, _)| name);
            if let Some(first) = protocols.find(|name| all_know(name.as_str())) {
                match votes.iter_mut().find(|(name, _)| name == first) {
                    Some((_, votes)) => *votes += 1,
                    None => votes.push((first.clone(), 1)),
                }
            }
        }
        // Kafka counts votes in a hash table of 16 buckets, whose order breaks ties.
        let bucket = |name: &str| {
            let hash = java_hash(name);
            (hash ^ (hash >> 16)) & 15
        };
        votes.sort_by_key(|(name, votes)| (usize::MAX - votes, bucket(name.as_str())));
        votes.into_iter().next().map(|(name, _)| name)
    }
}

/// A JoinGroup response with an error.
pub(crate) fn join_error(member_id: &str, error: ResponseError) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_generation_id(-1)
        .with_member_id(StrBytes::from_string(member_id.to_owned()))
        .with_protocol_name(None)
        .with_error_code(error.code())
}

/// A SyncGroup response with an error.
pub(crate) fn sync_error(error: ResponseError) -> SyncGroupResponse {
    SyncGroupResponse::default().with_error_code(error.code())
}
