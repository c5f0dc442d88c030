//! KIP-848 groups, in which the broker computes the assignment.

mod assignors;
mod heartbeat;
mod leave;
mod member;
mod patterns;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use uuid::Uuid;

pub(crate) use assignors::Assignor;
use assignors::{Candidate, Target};
pub(crate) use heartbeat::{HeartbeatFields, HeartbeatResult};
pub(crate) use leave::{LEAVE, LEAVE_STATIC};
pub(crate) use member::Member;
use member::MemberState;
use patterns::Resolution;

use super::timers::Timers;
use crate::cluster::{PartitionId, Topics};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Session(Arc<str>),
    Rebalance(Arc<str>),
}

#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    /// The group epoch, which increments when members, subscriptions or topics change.
    epoch: i32,
    /// The group epoch for which the target assignment was computed.
    target_epoch: i32,
    target: Target,
    used_assignor: Assignor,
    /// The subscribed topics and their partition counts, as of the group epoch.
    known: BTreeMap<Uuid, i32>,
    resolution: Resolution,
    /// The members in join order.
    members: Vec<Member>,
    timers: Timers<Timer>,
    session_timeout: Duration,
}

impl ConsumerGroup {
    pub(super) fn new(session_timeout: Duration) -> Self {
        Self {
            // As in Kafka, the epoch starts at 1, because 0 marks a joining member.
            epoch: 1,
            target_epoch: 0,
            target: Target::new(),
            used_assignor: Assignor::Uniform,
            known: BTreeMap::new(),
            resolution: Resolution::default(),
            members: Vec::new(),
            timers: Timers::default(),
            session_timeout,
        }
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(crate) fn target_epoch(&self) -> i32 {
        self.target_epoch
    }

    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    pub(crate) fn target_of(&self, member: &str) -> Option<&BTreeSet<PartitionId>> {
        self.target.get(member)
    }

    /// Whether all members have reached their target assignment.
    pub(crate) fn is_reconciled(&self) -> bool {
        let settled = |m: &Member| m.state == MemberState::Stable && m.epoch == self.target_epoch;
        self.members.iter().all(settled)
    }

    pub(super) fn first_deadline(&self) -> Option<Duration> {
        self.timers.first()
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

    /// Checks that a member may commit a partition. An older epoch is accepted if the member
    /// already owned the partition then (KIP-1251).
    pub(crate) fn check_commit(
        &self,
        id: &str,
        epoch: i32,
        partition: &PartitionId,
    ) -> Result<(), ResponseError> {
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.member(id).ok_or(ResponseError::UnknownMemberId)?;
        let has_it = || {
            member
                .epoch_of(partition)
                .is_some_and(|since| epoch >= since)
        };
        match epoch == member.epoch || (epoch < member.epoch && has_it()) {
            true => Ok(()),
            false => Err(ResponseError::StaleMemberEpoch),
        }
    }

    /// Checks the member id and epoch of an OffsetFetch. Requests from non-members are always
    /// allowed.
    pub(crate) fn check_fetch(&self, id: Option<&str>, epoch: i32) -> Result<(), ResponseError> {
        let id = match id {
            None if epoch < 0 => return Ok(()),
            id => id.unwrap_or_default(),
        };
        let member = self.member(id).ok_or(ResponseError::UnknownMemberId)?;
        match member.epoch == epoch {
            true => Ok(()),
            false => Err(ResponseError::StaleMemberEpoch),
        }
    }

    /// Removes a member and returns whether it was in the group. The others are reassigned at their
    /// next heartbeats.
    pub(super) fn fence(&mut self, id: &str) -> bool {
        let was_member = self.member(id).is_some();
        if was_member {
            self.fence_all(&[Arc::from(id)]);
        }
        was_member
    }

    /// Removes several members with a single epoch increment.
    fn fence_all(&mut self, ids: &[Arc<str>]) {
        for id in ids {
            self.members.retain(|member| member.id != *id);
            self.target.remove(id);
            self.timers.cancel(&Timer::Session(Arc::clone(id)));
            self.timers.cancel(&Timer::Rebalance(Arc::clone(id)));
        }
        self.epoch = self.epoch.saturating_add(1);
        if self.members.is_empty() {
            // An empty group has nothing to assign.
            self.target_epoch = self.epoch;
            self.known.clear();
        }
    }

    /// Removes the members whose session or rebalance timeout has expired.
    pub(super) fn advance(&mut self, now: Duration) {
        while let Some((_, Timer::Session(id) | Timer::Rebalance(id))) = self.timers.take_due(now) {
            self.fence(&id);
        }
    }

    /// Stops all timers until the next reload.
    pub(super) fn stop_timers(&mut self) {
        self.timers.clear();
    }

    /// Restarts the timers, as a new coordinator does. All other state is persisted and survives
    /// the change.
    pub(super) fn reload(&mut self, now: Duration) {
        self.timers.clear();
        for member in &self.members {
            let id = Arc::clone(&member.id);
            if member.state == MemberState::UnrevokedPartitions {
                let timer = Timer::Rebalance(Arc::clone(&id));
                self.timers.set(timer, now, member.rebalance_timeout);
            }
            self.timers
                .set(Timer::Session(id), now, self.session_timeout);
        }
    }

    /// The subscribed topics and their partition counts.
    fn metadata(&self, topics: &Topics) -> BTreeMap<Uuid, i32> {
        let all: BTreeSet<Uuid> = self
            .members
            .iter()
            .flat_map(|member| subscribed(member, topics, &self.resolution))
            .collect();
        let known = topics.iter().filter(|topic| all.contains(&topic.id));
        known
            .map(|topic| {
                let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                (topic.id, partitions)
            })
            .collect()
    }

    /// Recomputes the target assignment.
    fn assign(&mut self, topics: &Topics) {
        let members = self.members.iter().map(|member| Candidate {
            id: Arc::clone(&member.id),
            instance: member.instance.clone(),
            topics: subscribed(member, topics, &self.resolution),
            previous: self.target.get(&member.id).cloned().unwrap_or_default(),
        });
        let members: Vec<Candidate> = members.collect();
        self.used_assignor = self.assignor();
        self.target = self.used_assignor.assign(&members, &self.known);
        self.target_epoch = self.epoch;
    }
}

/// The existing topics that a member subscribes to, by name or pattern.
fn subscribed(member: &Member, topics: &Topics, resolution: &Resolution) -> BTreeSet<Uuid> {
    let named = topics.iter();
    let named = named.filter(|topic| member.topics.contains(&*topic.name));
    let mut found: BTreeSet<Uuid> = named.map(|topic| topic.id).collect();
    found.append(&mut resolution.matching(&member.regex, topics));
    found
}
