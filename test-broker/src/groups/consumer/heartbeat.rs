use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::member::{Member, MemberState};
use super::patterns::{Resolution, compile};
use super::{Assignor, ConsumerGroup, LEAVE_STATIC, Timer};
use crate::cluster::{PartitionId, Topics};

/// The fields of a ConsumerGroupHeartbeat request. `None` means unchanged.
#[derive(Clone, Debug)]
pub(crate) struct HeartbeatFields<'a> {
    pub(crate) member: &'a str,
    pub(crate) epoch: i32,
    pub(crate) instance: Option<&'a str>,
    pub(crate) client_id: &'a str,
    pub(crate) rack: Option<&'a str>,
    pub(crate) rebalance_timeout: Option<Duration>,
    pub(crate) topics: Option<BTreeSet<String>>,
    pub(crate) regex: Option<&'a str>,
    pub(crate) assignor: Option<&'a str>,
    pub(crate) owned: Option<BTreeSet<PartitionId>>,
}

/// The member epoch and assignment for a heartbeat response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatResult {
    pub(crate) epoch: i32,
    /// The member's current assignment; `None` if unchanged since the last response.
    pub(crate) assignment: Option<Vec<PartitionId>>,
}

/// How the sender of a heartbeat relates to the current members.
enum Admission {
    Known,
    New,
    /// A static member that replaces its departed instance, which had this member id.
    InPlaceOf(Arc<str>),
}

impl HeartbeatFields<'_> {
    pub(crate) fn joins(&self) -> bool {
        self.epoch == 0
    }

    pub(crate) fn check_regex(&self) -> Result<(), ResponseError> {
        let regex = self.regex.filter(|regex| !regex.is_empty());
        regex.map_or(Ok(()), |regex| compile(regex).map(drop))
    }

    /// Whether the heartbeat carries all fields, as it does when the member is unsure whether its
    /// last one arrived.
    fn is_full(&self) -> bool {
        self.rebalance_timeout.is_some()
            && (self.topics.is_some() || self.regex.is_some())
            && self.owned.is_some()
    }
}

impl ConsumerGroup {
    /// Lets a member join, stay or leave, and returns its next step towards the target assignment.
    pub(crate) fn heartbeat(
        &mut self,
        heartbeat: &HeartbeatFields<'_>,
        topics: &Topics,
        now: Duration,
    ) -> Result<HeartbeatResult, ResponseError> {
        if heartbeat.epoch < 0 {
            return self.leave(heartbeat.member, heartbeat.instance, heartbeat.epoch);
        }
        let admission = self.admission(heartbeat)?;
        heartbeat.check_regex()?;
        let is_new =
            |regex: &str| !regex.is_empty() && self.members.iter().all(|m| m.regex != regex);
        if heartbeat.regex.is_some_and(is_new) || self.resolution.is_stale(topics, now) {
            self.resolution = Resolution::new(topics, now);
        }
        self.admit(heartbeat, admission);
        let changed = self.update(heartbeat, topics);
        let metadata = self.metadata(topics);
        // If a member has left, that epoch increment already covers the topics that only it
        // subscribed to.
        let was_raised = self.epoch > self.target_epoch;
        if changed || (metadata != self.known && !was_raised) {
            self.epoch = self.epoch.saturating_add(1);
        }
        self.known = metadata;
        if self.epoch > self.target_epoch {
            self.assign(topics);
        }
        let result = self
            .reconcile(heartbeat, now)
            .ok_or(ResponseError::UnknownMemberId)?;
        let session = Timer::Session(Arc::from(heartbeat.member));
        self.timers.set(session, now, self.session_timeout);
        Ok(result)
    }

    /// Validates the member id, instance id and epoch.
    fn admission(&self, heartbeat: &HeartbeatFields<'_>) -> Result<Admission, ResponseError> {
        if let Some(instance) = heartbeat.instance {
            match self.of_instance(instance) {
                None if heartbeat.joins() => {}
                None => return Err(ResponseError::UnknownMemberId),
                Some(holder) if heartbeat.joins() => {
                    return match holder.epoch {
                        LEAVE_STATIC => Ok(Admission::InPlaceOf(Arc::clone(&holder.id))),
                        _ => Err(ResponseError::UnreleasedInstanceId),
                    };
                }
                Some(holder) if *holder.id != *heartbeat.member => {
                    return Err(ResponseError::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        match self.member(heartbeat.member) {
            // A member that rejoins has lost all its partitions, so its epoch is not checked.
            Some(_) if heartbeat.joins() => Ok(Admission::Known),
            Some(member) => check_epoch(member, heartbeat).map(|()| Admission::Known),
            None if heartbeat.joins() => Ok(Admission::New),
            None => Err(ResponseError::UnknownMemberId),
        }
    }

    fn admit(&mut self, heartbeat: &HeartbeatFields<'_>, admission: Admission) {
        match admission {
            Admission::Known => {}
            Admission::New => self
                .members
                .push(Member::new(heartbeat.member, heartbeat.instance)),
            Admission::InPlaceOf(old) => self.replace(&old, heartbeat.member),
        }
    }

    /// Transfers a static member's partitions to its new member id.
    fn replace(&mut self, old: &str, new: &str) {
        let id: Arc<str> = Arc::from(new);
        self.timers.cancel(&Timer::Session(Arc::from(old)));
        self.timers.cancel(&Timer::Rebalance(Arc::from(old)));
        if let Some(target) = self.target.remove(old) {
            self.target.insert(Arc::clone(&id), target);
        }
        if let Some(member) = self.member_mut(old) {
            member.id = id;
            member.epoch = 0;
            member.previous_epoch = 0;
            member.state = MemberState::Stable;
            // The inherited partitions can be committed from the member's first epoch.
            member.assigned.values_mut().for_each(|since| *since = 0);
        }
    }

    /// Applies the heartbeat's fields to the member. Returns whether the target assignment must be
    /// recomputed, which a join with an empty subscription does not require.
    fn update(&mut self, heartbeat: &HeartbeatFields<'_>, topics: &Topics) -> bool {
        let matching = |regex: &str| self.resolution.matching(regex, topics);
        let mut members = self.members.iter_mut();
        let Some(member) = members.find(|member| *member.id == *heartbeat.member) else {
            return false;
        };
        heartbeat.client_id.clone_into(&mut member.client_id);
        if let Some(timeout) = heartbeat.rebalance_timeout {
            member.rebalance_timeout = timeout;
        }
        if let Some(rack) = heartbeat.rack {
            member.rack = Some(rack.to_owned());
        }
        let mut changed = false;
        if let Some(names) = &heartbeat.topics {
            changed |= member.topics != *names;
            member.topics.clone_from(names);
        }
        if let Some(regex) = heartbeat.regex {
            changed |= member.regex != regex && matching(&member.regex) != matching(regex);
            regex.clone_into(&mut member.regex);
        }
        let mut new_assignor = false;
        if let Some(assignor) = heartbeat.assignor {
            new_assignor = member.assignor.as_deref() != Some(assignor);
            member.assignor = Some(assignor.to_owned());
        }
        changed || (new_assignor && self.assignor() != self.used_assignor)
    }

    /// Moves the member one step towards its target assignment.
    fn reconcile(
        &mut self,
        heartbeat: &HeartbeatFields<'_>,
        now: Duration,
    ) -> Option<HeartbeatResult> {
        let at = self
            .members
            .iter()
            .position(|m| *m.id == *heartbeat.member)?;
        let mut member = self.members.get(at)?.clone();
        let before = member.assigned.clone();
        let target = self
            .target
            .get(heartbeat.member)
            .cloned()
            .unwrap_or_default();
        let mut others = self.members.clone();
        others.remove(at);
        let revoking = member.to_revoke.clone();
        member.reconcile(
            self.target_epoch,
            &target,
            heartbeat.owned.as_ref(),
            |partition| !others.iter().any(|other| other.holds(partition)),
        );
        let timer = Timer::Rebalance(Arc::clone(&member.id));
        match member.state {
            MemberState::UnrevokedPartitions if member.to_revoke == revoking => {}
            // Each new revocation gets the full rebalance timeout.
            MemberState::UnrevokedPartitions => {
                self.timers.set(timer, now, member.rebalance_timeout);
            }
            _ => self.timers.cancel(&timer),
        }
        let sends_assignment =
            heartbeat.joins() || heartbeat.is_full() || before.keys().ne(member.assigned.keys());
        let result = HeartbeatResult {
            epoch: member.epoch,
            assignment: sends_assignment.then(|| member.assigned.keys().copied().collect()),
        };
        *self.members.get_mut(at)? = member;
        Some(result)
    }

    /// The assignor that most members request; `uniform` by default and on a tie.
    pub(crate) fn assignor(&self) -> Assignor {
        let votes = |assignor: Assignor| {
            let members = self.members.iter();
            let own = members.filter(|m| m.assignor.as_deref() == Some(assignor.name()));
            own.count()
        };
        match votes(Assignor::Range) > votes(Assignor::Uniform) {
            true => Assignor::Range,
            false => Assignor::Uniform,
        }
    }
}

/// Accepts the current member epoch, or the previous one if the last response may have been lost.
fn check_epoch(member: &Member, heartbeat: &HeartbeatFields<'_>) -> Result<(), ResponseError> {
    let is_subset = |owned: &BTreeSet<PartitionId>| {
        let mut owned = owned.iter();
        owned.all(|own| member.assigned.contains_key(own))
    };
    let lost_response =
        heartbeat.epoch == member.previous_epoch && heartbeat.owned.as_ref().is_some_and(is_subset);
    match heartbeat.epoch == member.epoch || (heartbeat.epoch < member.epoch && lost_response) {
        true => Ok(()),
        false => Err(ResponseError::FencedMemberEpoch),
    }
}
