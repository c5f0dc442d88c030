//! Snapshots of groups, for tests to inspect.

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::StrBytes;
use record_batch::TopicPartition;

use super::classic::{ClassicGroup, State};
use super::consumer::ConsumerGroup;
use super::share::{ASSIGNOR, ShareGroup};
use super::{Group, Membership};
use crate::cluster::Topics;

/// A snapshot of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The group protocol.
    pub protocol: GroupProtocol,
    /// The state.
    pub state: GroupState,
    /// The generation (classic) or group epoch (KIP-848).
    pub generation: i32,
    /// The assignor selected by the members or the broker; `None` without members.
    pub assignor: Option<String>,
    /// The group leader; `None` under KIP-848.
    pub leader: Option<String>,
    /// The members in join order.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// The member id.
    pub member_id: String,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
    /// `client.id`.
    pub client_id: String,
    /// Its member epoch (KIP-848); the generation in a classic group.
    pub epoch: i32,
    /// The assigned partitions, sorted. Omits classic assignments that are not in the consumer
    /// protocol's format.
    pub assignment: Vec<TopicPartition>,
}

/// The protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupProtocol {
    /// The group leader assigns.
    Classic,
    /// The broker assigns (KIP-848).
    Consumer,
    /// Members share partitions (KIP-932).
    Share,
}

/// The state of a group, by Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupState {
    /// No members.
    Empty,
    /// Waiting for members to rejoin (classic).
    PreparingRebalance,
    /// Waiting for the leader's assignment (classic).
    CompletingRebalance,
    /// All members have their assignments.
    Stable,
    /// The target assignment is out of date (KIP-848).
    Assigning,
    /// Members are converging on the target assignment (KIP-848).
    Reconciling,
}

impl GroupState {
    /// The state's name on the wire.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
        }
    }
}

impl From<State> for GroupState {
    fn from(state: State) -> Self {
        match state {
            State::Empty => Self::Empty,
            State::PreparingRebalance => Self::PreparingRebalance,
            State::CompletingRebalance => Self::CompletingRebalance,
            State::Stable => Self::Stable,
        }
    }
}

impl Group {
    /// The group's protocol type, such as `consumer`.
    pub(crate) fn protocol_type(&self) -> StrBytes {
        match &self.membership {
            Membership::Classic(group) => group.protocol_type().cloned().unwrap_or_default(),
            Membership::Consumer(_) => StrBytes::from_static_str("consumer"),
            Membership::Share(_) => StrBytes::from_static_str("share"),
        }
    }

    pub(crate) fn describe(&self, topics: &Topics) -> GroupDescription {
        match &self.membership {
            Membership::Classic(group) => describe_classic(group),
            Membership::Consumer(group) => describe_consumer(group, topics),
            Membership::Share(group) => describe_share(group, topics),
        }
    }
}

fn describe_classic(group: &ClassicGroup) -> GroupDescription {
    let members = group.members().iter().map(|member| GroupMember {
        member_id: member.id.to_string(),
        instance_id: member.instance.as_deref().map(str::to_owned),
        client_id: member.client_id.clone(),
        epoch: group.generation(),
        assignment: partitions(member.assignment.clone()).unwrap_or_default(),
    });
    GroupDescription {
        protocol: GroupProtocol::Classic,
        state: group.state().into(),
        generation: group.generation(),
        assignor: group.protocol().map(ToString::to_string),
        leader: group.leader().map(str::to_owned),
        members: members.collect(),
    }
}

fn describe_share(group: &ShareGroup, topics: &Topics) -> GroupDescription {
    let members = group.members.iter().map(|member| {
        let mut assignment: Vec<_> = member.assigned.iter().map(|id| topics.label(*id)).collect();
        assignment.sort();
        GroupMember {
            member_id: member.id.clone(),
            instance_id: None,
            client_id: member.client_id.clone(),
            epoch: member.epoch,
            assignment,
        }
    });
    let (state, assignor) = match group.members.is_empty() {
        true => (GroupState::Empty, None),
        false => (GroupState::Stable, Some(ASSIGNOR.to_owned())),
    };
    GroupDescription {
        protocol: GroupProtocol::Share,
        state,
        generation: group.epoch,
        assignor,
        leader: None,
        members: members.collect(),
    }
}

fn describe_consumer(group: &ConsumerGroup, topics: &Topics) -> GroupDescription {
    let members = group.members().iter().map(|member| {
        let assigned = member.assigned.keys().filter_map(|(topic, partition)| {
            let name = topics.name_of(*topic)?;
            Some(TopicPartition::new(&**name, *partition))
        });
        let mut assignment: Vec<TopicPartition> = assigned.collect();
        assignment.sort();
        GroupMember {
            member_id: member.id.to_string(),
            instance_id: member.instance.as_deref().map(str::to_owned),
            client_id: member.client_id.clone(),
            epoch: member.epoch,
            assignment,
        }
    });
    let members: Vec<GroupMember> = members.collect();
    let state = if members.is_empty() {
        GroupState::Empty
    } else if group.epoch() > group.target_epoch() {
        GroupState::Assigning
    } else if group.is_reconciled() {
        GroupState::Stable
    } else {
        GroupState::Reconciling
    };
    GroupDescription {
        protocol: GroupProtocol::Consumer,
        state,
        generation: group.epoch(),
        assignor: (!members.is_empty()).then(|| group.assignor().name().to_owned()),
        leader: None,
        members,
    }
}

/// Parses the partitions of a `ConsumerProtocolAssignment`: a version, then topics with their
/// partitions. A client wrote these bytes, so their counts are not trusted.
fn partitions(mut assignment: Bytes) -> Option<Vec<TopicPartition>> {
    assignment.try_get_i16().ok()?;
    let mut found = Vec::new();
    for _ in 0..assignment.try_get_i32().ok()? {
        let length = usize::try_from(assignment.try_get_i16().ok()?).ok()?;
        if length > assignment.len() {
            return None;
        }
        let topic = assignment.split_to(length);
        let topic = std::str::from_utf8(&topic).ok()?;
        for _ in 0..assignment.try_get_i32().ok()? {
            found.push(TopicPartition::new(topic, assignment.try_get_i32().ok()?));
        }
    }
    found.sort();
    Some(found)
}
