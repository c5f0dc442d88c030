//! The members of a share group (KIP-932).

mod assignor;

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::ResponseError;

pub use self::assignor::ShareAssignor;
use super::timers::Timers;
use crate::cluster::{PartitionId, Topics};

pub(crate) const ASSIGNOR: &str = "simple";
pub(crate) const JOIN: i32 = 0;
pub(crate) const LEAVE: i32 = -1;

#[derive(Debug)]
pub(crate) struct ShareGroup {
    pub(crate) epoch: i32,
    /// The members in join order.
    pub(crate) members: Vec<Member>,
    /// The partitions of all subscribed topics, as of the latest heartbeat.
    partitions: BTreeSet<PartitionId>,
    /// The epoch for which the members' targets were computed.
    assignment_epoch: i32,
    session_timeout: Duration,
    expiry: Timers<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) client_id: String,
    pub(crate) rack: Option<String>,
    pub(crate) epoch: i32,
    pub(crate) assigned: BTreeSet<PartitionId>,
    /// What the member's next heartbeat assigns to it.
    target: BTreeSet<PartitionId>,
    /// The previous epoch is still accepted, because the response with the current one may have
    /// been lost.
    previous_epoch: i32,
    pub(crate) topics: BTreeSet<String>,
}

pub(crate) struct Heartbeat<'a> {
    pub(crate) member: &'a str,
    pub(crate) client_id: &'a str,
    /// `None` if unchanged.
    pub(crate) rack: Option<&'a str>,
    pub(crate) epoch: i32,
    /// `None` if unchanged.
    pub(crate) topics: Option<BTreeSet<String>>,
    pub(crate) session_timeout: Duration,
    pub(crate) assignor: ShareAssignor,
}

pub(crate) struct MemberUpdate {
    pub(crate) epoch: i32,
    /// `None` if unchanged.
    pub(crate) assignment: Option<BTreeSet<PartitionId>>,
}

impl Default for ShareGroup {
    fn default() -> Self {
        Self {
            // As in Kafka, the epoch starts at 1, so that the first member gets epoch 2.
            epoch: 1,
            members: Vec::new(),
            partitions: BTreeSet::new(),
            assignment_epoch: 1,
            session_timeout: Duration::ZERO,
            expiry: Timers::default(),
        }
    }
}

impl ShareGroup {
    pub(crate) fn heartbeat(
        &mut self,
        heartbeat: Heartbeat<'_>,
        topics: &Topics,
        now: Duration,
    ) -> Result<MemberUpdate, ResponseError> {
        let id = heartbeat.member;
        if heartbeat.epoch == LEAVE && self.remove(id) {
            return Ok(MemberUpdate {
                epoch: LEAVE,
                assignment: None,
            });
        }
        if heartbeat.epoch == JOIN && self.members.iter().all(|member| member.id != id) {
            self.members.push(Member {
                id: id.to_owned(),
                ..Member::default()
            });
        }
        let index = self.members.iter().position(|member| member.id == id);
        let index = index.ok_or(ResponseError::UnknownMemberId)?;
        let member = &mut self.members[index];
        if ![JOIN, member.epoch, member.previous_epoch].contains(&heartbeat.epoch) {
            return Err(ResponseError::FencedMemberEpoch);
        }
        heartbeat.client_id.clone_into(&mut member.client_id);
        member.rack = heartbeat.rack.map(str::to_owned).or(member.rack.take());
        let is_full = heartbeat.topics.is_some();
        let subscription = heartbeat.topics.filter(|names| *names != member.topics);
        let resubscribed = subscription.is_some();
        if let Some(names) = subscription {
            member.topics = names;
        }
        let names: BTreeSet<_> = self.members.iter().flat_map(|it| &it.topics).collect();
        let partitions = assignor::partitions_of(names, topics);
        if resubscribed || partitions != self.partitions {
            self.partitions = partitions;
            self.epoch += 1;
        }
        if self.assignment_epoch != self.epoch {
            self.assign(heartbeat.assignor, topics);
        }
        let member = &mut self.members[index];
        let reassigned = member.target != member.assigned;
        member.assigned.clone_from(&member.target);
        if member.epoch != self.epoch {
            member.previous_epoch = std::mem::replace(&mut member.epoch, self.epoch);
        }
        self.session_timeout = heartbeat.session_timeout;
        self.expiry.set(id.to_owned(), now, self.session_timeout);
        Ok(MemberUpdate {
            epoch: member.epoch,
            assignment: (is_full || reassigned).then(|| member.assigned.clone()),
        })
    }

    fn assign(&mut self, assignor: ShareAssignor, topics: &Topics) {
        let targets = assignor.assign(&self.members, topics);
        for (member, target) in self.members.iter_mut().zip(targets) {
            member.target = target;
        }
        self.assignment_epoch = self.epoch;
    }

    /// Removes a member. Returns whether it was in the group.
    pub(super) fn remove(&mut self, id: &str) -> bool {
        let Some(index) = self.members.iter().position(|member| member.id == id) else {
            return false;
        };
        self.expiry.cancel(&self.members.remove(index).id);
        self.epoch += 1;
        true
    }

    pub(super) fn first_deadline(&self) -> Option<Duration> {
        self.expiry.first()
    }

    pub(super) fn advance(&mut self, now: Duration) {
        while let Some((_, member)) = self.expiry.take_due(now) {
            self.remove(&member);
        }
    }

    /// Restarts the session timers, as a new coordinator does.
    pub(super) fn reload(&mut self, now: Duration) {
        for member in &self.members {
            self.expiry
                .set(member.id.clone(), now, self.session_timeout);
        }
    }

    pub(super) fn stop_timers(&mut self) {
        self.expiry.clear();
    }
}
