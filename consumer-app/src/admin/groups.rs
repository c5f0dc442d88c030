//! Lists and describes groups. Each type of group has its own request, and the others report it as
//! missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_actor::assign::Assignment;
use futures_util::future::try_join_all;
use kafka_protocol::messages::describe_groups_response::DescribedGroupMember;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ShareGroupDescribeRequest,
};
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use metadata_actor::admin::{ClusterClient, Connection, RequestError, text};
use tracing::warn;

use super::AdminResult;

/// The protocol types of consumers and of share consumers.
const CONSUMER: &str = "consumer";
const SHARE: &str = "share";

/// A group in the list of all groups.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupListing {
    /// The state; `Unknown` before Kafka 2.6.
    pub state: GroupState,
    /// The protocol by which its members join.
    pub protocol: GroupProtocol,
    /// What its members are, such as `consumer`, `share` or `connect`. It is empty if the group
    /// only stores offsets.
    pub protocol_type: String,
}

/// A group and its members.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The state.
    pub state: GroupState,
    /// The protocol by which its members join. A group that is migrating between the two protocols
    /// is `Consumer`.
    pub protocol: GroupProtocol,
    /// See [`GroupListing::protocol_type`].
    pub protocol_type: String,
    /// The assignor's name, such as `range`; rdkafka's `protocol`. A classic group has one only
    /// while it is stable.
    pub assignor: Option<String>,
    /// The members, sorted by id.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// Its address as the coordinator reports it, such as `/10.0.0.7`.
    pub host: String,
    /// Its current partitions, sorted. A member that is no consumer, such as a Kafka Connect
    /// worker, has none.
    pub partitions: Vec<TopicPartition>,
}

/// The protocol of a group; Java's `GroupType`. A consumer chooses its own with
/// [`config::GroupProtocol`](crate::config::GroupProtocol).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GroupProtocol {
    /// One of the members assigns the partitions.
    Classic,
    /// The coordinator assigns them (KIP-848).
    Consumer,
    /// The members share them (KIP-932).
    Share,
    /// The protocol of Kafka Streams (KIP-1071). Such a group is listed, but cannot be described.
    Streams,
    /// A protocol that this client does not know.
    Unknown,
}

/// The state of a group, by Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GroupState {
    /// It has no members.
    Empty,
    /// A classic group waits for its members to rejoin.
    PreparingRebalance,
    /// A classic group waits for its leader's assignment.
    CompletingRebalance,
    /// The coordinator has yet to compute a new assignment.
    Assigning,
    /// The members are moving to a new assignment.
    Reconciling,
    /// All members have their assignments.
    Stable,
    /// A streams group lacks some of its topics.
    NotReady,
    /// It is being deleted.
    Dead,
    /// The broker has reported no state, or one that this client does not know.
    Unknown,
}

fn state(name: &str) -> GroupState {
    match name {
        "Empty" => GroupState::Empty,
        "PreparingRebalance" => GroupState::PreparingRebalance,
        "CompletingRebalance" => GroupState::CompletingRebalance,
        "Assigning" => GroupState::Assigning,
        "Reconciling" => GroupState::Reconciling,
        "Stable" => GroupState::Stable,
        "NotReady" => GroupState::NotReady,
        "Dead" => GroupState::Dead,
        _ => GroupState::Unknown,
    }
}

pub(super) async fn list(client: &ClusterClient) -> AdminResult<BTreeMap<String, GroupListing>> {
    let attempt = async || try_join_all(client.groups_by_broker().await?).await;
    let listed = client.retry(attempt).await?;
    let groups = listed.iter().flat_map(|(_, groups)| groups);
    Ok(groups.map(listing).collect())
}

fn listing(group: &ListedGroup) -> (String, GroupListing) {
    let listing = GroupListing {
        state: state(&group.group_state),
        protocol: match group.group_type.to_ascii_lowercase().as_str() {
            // A broker that reports no type has only classic groups.
            "" | "classic" => GroupProtocol::Classic,
            "consumer" => GroupProtocol::Consumer,
            "share" => GroupProtocol::Share,
            "streams" => GroupProtocol::Streams,
            _ => GroupProtocol::Unknown,
        },
        protocol_type: group.protocol_type.to_string(),
    };
    (group.group_id.to_string(), listing)
}

pub(super) async fn describe(client: &ClusterClient, group: &str) -> AdminResult<GroupDescription> {
    let id = GroupId(text(group)?);
    let attempt = async || {
        let coordinator = client.coordinator(group).await?;
        describe_at(&coordinator, &id).await
    };
    let mut described = client.retry(attempt).await?;
    described.members.sort_by(|a, b| a.id.cmp(&b.id));
    for member in &mut described.members {
        member.partitions.sort_unstable();
    }
    Ok(described)
}

pub(super) async fn describe_at(
    coordinator: &Connection,
    id: &GroupId,
) -> AdminResult<GroupDescription> {
    let mut described = consumer_group(coordinator, id).await;
    if is_other_type(&described) {
        described = classic_group(coordinator, id).await;
    }
    if is_other_type(&described) {
        described = share_group(coordinator, id).await;
    }
    if is_other_type(&described) {
        return Err(not_found());
    }
    described
}

/// Whether the broker has no such group of this type, or has no groups of this type at all.
fn is_other_type(described: &AdminResult<GroupDescription>) -> bool {
    matches!(
        described,
        Err(RequestError::Connection(WireError::UnsupportedVersion {
            api: ApiKey::ConsumerGroupDescribe | ApiKey::ShareGroupDescribe,
            ..
        }) | RequestError::Rejected {
            code: ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION,
            ..
        })
    )
}

const fn not_found() -> RequestError {
    RequestError::rejected(ApiKey::DescribeGroups, ErrorCode::GROUP_ID_NOT_FOUND)
}

async fn consumer_group(coordinator: &Connection, id: &GroupId) -> AdminResult<GroupDescription> {
    let api = ApiKey::ConsumerGroupDescribe;
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![id.clone()]);
    let response = coordinator.call(request).await?;
    let group = RequestError::only(api, response.groups)?;
    RequestError::check(api, group.error_code, group.error_message.as_ref())?;
    let members = group.members.iter().map(|member| GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().map(str::to_owned),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        partitions: member
            .assignment
            .topic_partitions
            .iter()
            .flat_map(|topic| partitions(&topic.topic_name, &topic.partitions))
            .collect(),
    });
    Ok(GroupDescription {
        state: state(&group.group_state),
        protocol: GroupProtocol::Consumer,
        protocol_type: CONSUMER.to_owned(),
        assignor: assignor(&group.assignor_name),
        members: members.collect(),
    })
}

async fn classic_group(coordinator: &Connection, id: &GroupId) -> AdminResult<GroupDescription> {
    let api = ApiKey::DescribeGroups;
    let request = DescribeGroupsRequest::default().with_groups(vec![id.clone()]);
    let response = coordinator.call(request).await?;
    let group = RequestError::only(api, response.groups)?;
    RequestError::check(api, group.error_code, group.error_message.as_ref())?;
    let state = state(&group.group_state);
    // Before Kafka 4.0, this is how a broker reports a missing group (KIP-1043).
    if state == GroupState::Dead {
        return Err(not_found());
    }
    // The assignments of other protocol types have their own formats.
    let has_consumers = matches!(group.protocol_type.as_str(), CONSUMER | "");
    let members = group.members.iter().map(|member| {
        let partitions = if has_consumers {
            assigned_partitions(id, member)
        } else {
            Vec::new()
        };
        GroupMember {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions,
        }
    });
    Ok(GroupDescription {
        state,
        protocol: GroupProtocol::Classic,
        protocol_type: group.protocol_type.to_string(),
        assignor: assignor(&group.protocol_data),
        members: members.collect(),
    })
}

/// Decodes the assignment of a classic group's consumer. A malformed one counts as empty.
fn assigned_partitions(group: &GroupId, member: &DescribedGroupMember) -> Vec<TopicPartition> {
    match Assignment::decode(&member.member_assignment) {
        Ok(assignment) => assignment.partitions,
        Err(error) => {
            let group = group.as_str();
            let member = member.member_id.as_str();
            warn!(?group, ?member, %error, "member described without its partitions");
            Vec::new()
        }
    }
}

async fn share_group(coordinator: &Connection, id: &GroupId) -> AdminResult<GroupDescription> {
    let api = ApiKey::ShareGroupDescribe;
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![id.clone()]);
    let response = coordinator.call(request).await?;
    let group = RequestError::only(api, response.groups)?;
    RequestError::check(api, group.error_code, group.error_message.as_ref())?;
    let members = group.members.iter().map(|member| GroupMember {
        id: member.member_id.to_string(),
        instance_id: None,
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        partitions: member
            .assignment
            .topic_partitions
            .iter()
            .flat_map(|topic| partitions(&topic.topic_name, &topic.partitions))
            .collect(),
    });
    Ok(GroupDescription {
        state: state(&group.group_state),
        protocol: GroupProtocol::Share,
        protocol_type: SHARE.to_owned(),
        assignor: assignor(&group.assignor_name),
        members: members.collect(),
    })
}

fn assignor(name: &str) -> Option<String> {
    if name.is_empty() {
        return None;
    }
    Some(name.to_owned())
}

fn partitions(topic: &str, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    let topic = Arc::<str>::from(topic);
    indexes
        .iter()
        .map(move |index| TopicPartition::new(Arc::clone(&topic), *index))
}
