use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::JoinGroupResponse;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;

use super::{ClassicGroup, Member, State, Timer, join_error};

/// The first version in which a new member must obtain its id before joining, so that an abandoned
/// join leaves no member behind (KIP-394).
const MEMBER_ID_REQUIRED: i16 = 4;
/// The first version in which the response can make the leader skip the assignment (KIP-814).
const SKIP_ASSIGNMENT: i16 = 9;
/// How long a new member may wait for its first rebalance.
const NEW_MEMBER_TIMEOUT: Duration = Duration::from_secs(300);

/// A JoinGroup request and the channel for its response.
#[derive(Debug)]
pub(crate) struct Joining<'a> {
    pub(crate) version: i16,
    pub(crate) member: &'a str,
    pub(crate) instance: Option<&'a str>,
    /// The id that a new member gets.
    pub(crate) new_id: Arc<str>,
    pub(crate) client_id: String,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    pub(crate) protocol_type: StrBytes,
    pub(crate) protocols: Vec<(StrBytes, Bytes)>,
    pub(crate) responder: oneshot::Sender<JoinGroupResponse>,
}

impl Joining<'_> {
    fn respond(self, response: JoinGroupResponse) {
        // The send fails harmlessly if nothing waits for the response.
        let _ = self.responder.send(response);
    }
}

impl ClassicGroup {
    /// Adds or rejoins a member. The response is sent at once, or when the resulting rebalance
    /// completes its join phase.
    pub(crate) fn join(&mut self, joining: Joining<'_>, now: Duration, initial_delay: Duration) {
        if !self.supports(&joining) {
            let id = joining.member.to_owned();
            return joining.respond(join_error(&id, ResponseError::InconsistentGroupProtocol));
        }
        match joining.member {
            "" => self.join_new(joining, now, initial_delay),
            _ => self.join_existing(joining, now, initial_delay),
        }
    }

    /// Whether the joining member offers a protocol that all current members support.
    fn supports(&self, joining: &Joining<'_>) -> bool {
        if self.state == State::Empty {
            return !joining.protocol_type.is_empty() && !joining.protocols.is_empty();
        }
        let all_know = |name: &StrBytes| self.members.iter().all(|m| m.supports(name.as_str()));
        self.protocol_type.as_ref() == Some(&joining.protocol_type)
            && joining.protocols.iter().any(|(name, _)| all_know(name))
    }

    fn join_new(&mut self, joining: Joining<'_>, now: Duration, initial_delay: Duration) {
        let held = joining.instance.map(|instance| {
            let holder = self.of_instance(instance);
            holder.map(|holder| Arc::clone(&holder.id))
        });
        match held {
            Some(Some(old)) => self.replace(&old, joining, now, initial_delay),
            None if joining.version >= MEMBER_ID_REQUIRED => {
                let id = Arc::clone(&joining.new_id);
                self.pending.insert(Arc::clone(&id));
                let session = Timer::Session(Arc::clone(&id));
                self.timers.set(session, now, joining.session_timeout);
                joining.respond(join_error(&id, ResponseError::MemberIdRequired));
            }
            _ => {
                let id = Arc::clone(&joining.new_id);
                self.add(id, joining, now, initial_delay);
            }
        }
    }

    fn join_existing(&mut self, joining: Joining<'_>, now: Duration, initial_delay: Duration) {
        let id = joining.member;
        if self.pending.contains(id) {
            if joining.instance.is_some() {
                // Kafka throws an exception here, because a pending member id never belongs to a
                // static member.
                return joining.respond(join_error("", ResponseError::UnknownServerError));
            }
            return self.add(Arc::from(id), joining, now, initial_delay);
        }
        if let Err(error) = self.check_member(id, joining.instance) {
            let id = id.to_owned();
            return joining.respond(join_error(&id, error));
        }
        let same = self
            .member(id)
            .is_some_and(|m| m.protocols == joining.protocols);
        match self.state {
            State::Empty => {
                let id = id.to_owned();
                joining.respond(join_error(&id, ResponseError::UnknownMemberId));
            }
            // The member missed this generation's response, so it is sent again.
            State::CompletingRebalance if same => {
                let response = self.joined(id);
                joining.respond(response);
            }
            State::Stable if same && !self.is_leader(id) => {
                let response = self.joined(id);
                joining.respond(response);
            }
            _ => {
                self.update(joining);
                self.rebalance_or_complete(now, initial_delay);
            }
        }
    }

    /// Updates an existing member from its new JoinGroup.
    fn update(&mut self, joining: Joining<'_>) {
        let id = joining.member;
        if let Some(member) = self.member_mut(id) {
            member.protocols = joining.protocols;
            member.rebalance_timeout = joining.rebalance_timeout;
            member.session_timeout = joining.session_timeout;
            // As in Kafka, an earlier pending JoinGroup is dropped without a response.
            member.joining = Some(joining.responder);
        }
    }

    fn add(&mut self, id: Arc<str>, joining: Joining<'_>, now: Duration, initial_delay: Duration) {
        if self.members.is_empty() {
            self.protocol_type = Some(joining.protocol_type);
        }
        self.leader.get_or_insert_with(|| Arc::clone(&id));
        self.pending.remove(&id);
        self.joined_meanwhile |= self.is_initial;
        self.members.push(Member {
            id: Arc::clone(&id),
            instance: joining.instance.map(Arc::from),
            client_id: joining.client_id,
            rebalance_timeout: joining.rebalance_timeout,
            session_timeout: joining.session_timeout,
            protocols: joining.protocols,
            assignment: Bytes::new(),
            is_new: true,
            joining: Some(joining.responder),
            syncing: None,
        });
        // A new member sends no heartbeats yet. If its client is still alive when this timer
        // expires, it will rejoin.
        self.timers.set(Timer::Session(id), now, NEW_MEMBER_TIMEOUT);
        self.rebalance_or_complete(now, initial_delay);
    }

    /// Replaces a static member with its restarted instance, which has a new member id (KIP-345).
    fn replace(&mut self, old: &str, joining: Joining<'_>, now: Duration, initial_delay: Duration) {
        let old_leader = self.leader.clone();
        let id = Arc::clone(&joining.new_id);
        self.timers.cancel(&Timer::Session(Arc::from(old)));
        if self.to_sync.remove(old) {
            self.to_sync.insert(Arc::clone(&id));
        }
        if self.is_leader(old) {
            self.leader = Some(Arc::clone(&id));
        }
        let version = joining.version;
        if let Some(member) = self.member_mut(old) {
            member.fail_pending(old, ResponseError::FencedInstanceId);
            member.id = Arc::clone(&id);
            member.client_id = joining.client_id;
            member.protocols = joining.protocols;
            member.rebalance_timeout = joining.rebalance_timeout;
            member.session_timeout = joining.session_timeout;
            member.joining = Some(joining.responder);
        }
        self.keep_alive(&id, now);
        if self.state != State::Stable || self.select_protocol() != self.protocol {
            return self.rebalance_or_complete(now, initial_delay);
        }
        self.log();
        let mut response = self.joined(&id);
        if version >= SKIP_ASSIGNMENT {
            response.skip_assignment = self.is_leader(&id);
        } else {
            // A member that saw itself as leader would reassign, so the response carries the
            // previous leader id.
            response.members.clear();
            let leader = old_leader.as_deref().unwrap_or_default();
            response.leader = StrBytes::from_string(leader.to_owned());
        }
        if let Some(member) = self.member_mut(&id) {
            member.respond_to_join(response);
        }
    }
}
