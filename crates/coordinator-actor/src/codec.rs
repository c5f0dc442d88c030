//! Converts the state machine's requests and responses to and from Kafka's messages, in the version
//! that the broker supports.

mod commit;
mod describe;
mod offset_fetch;
mod topic_ids;

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::{Message, StrBytes};
use kafka_types::ErrorCode;
use kafka_wire::WireError;
use kafka_wire::control::{ControlClient, find_coordinator};
use tokio::sync::Mutex;
use tokio::task::coop::unconstrained;

use crate::config::GroupConfig;
use crate::model::{
    ConsumerHeartbeat, ConsumerHeartbeatResponse, Identity, JoinGroup, Joined, Request, Response,
    SyncGroup,
};

/// The protocol type of consumer groups.
const PROTOCOL_TYPE: &str = "consumer";
/// The first version of JoinGroup that responds to a new dynamic member at once, with its id
/// (KIP-394).
const TWO_STEP_JOIN: i16 = 4;
/// The first version of JoinGroup that carries `group.instance.id` (KIP-345).
const STATIC_JOIN: i16 = 5;
/// The first version of LeaveGroup that takes a list of members (KIP-345).
const MEMBERS_LEAVE: i16 = 3;
/// The first version of ConsumerGroupHeartbeat that carries a pattern (KIP-848).
const PATTERN_HEARTBEAT: i16 = 1;
/// How long a group leader delays its SyncGroup request to librdkafka's mock cluster.
const FOLLOWERS_HEAD_START: Duration = Duration::from_millis(200);

/// A lock that keeps other requests to the coordinator from overtaking a commit. A commit may first
/// have to check its topic ids with a Metadata request. If a JoinGroup request were sent during
/// that check, it would block the connection, and the OffsetCommit behind it, for a whole
/// rebalance.
pub(crate) type Turnstile = Mutex<()>;

/// Sends a request and decodes the response.
pub(crate) async fn send(
    client: &ControlClient,
    turnstile: &Turnstile,
    request: Request,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    // A commit holds the `turnstile` lock while it checks its topic ids, so waiting for the lock
    // keeps this request from overtaking the commit. FindCoordinator does not wait, because it uses
    // another connection.
    if !matches!(
        request,
        Request::OffsetCommit { .. } | Request::FindCoordinator
    ) {
        drop(unconstrained(turnstile.lock()).await);
    }
    match request {
        Request::FindCoordinator => find_coordinator(client, &config.group_id, limit)
            .await
            .map(Response::Coordinator),
        Request::DescribeGroups => describe::send(client, config, limit).await,
        Request::JoinGroup(join) => join_group(client, join, config, limit).await,
        Request::SyncGroup(sync) => sync_group(client, sync, config, limit).await,
        Request::Heartbeat(identity) => heartbeat(client, &identity, config, limit).await,
        Request::LeaveGroup { member_id, reason } => {
            leave_group(client, &member_id, reason, config, limit).await
        }
        Request::ConsumerHeartbeat(heartbeat) => {
            consumer_heartbeat(client, heartbeat, config, limit).await
        }
        Request::TopicIds(names) => topic_ids::send(client, &names, limit).await,
        Request::OffsetCommit { identity, offsets } => {
            let turn = unconstrained(turnstile.lock()).await;
            commit::send(client, turn, identity.as_ref(), offsets, config, limit).await
        }
        Request::OffsetFetch {
            identity,
            partitions,
            topic_ids,
        } => {
            let lookup = offset_fetch::OffsetFetchSender {
                client,
                identity: identity.as_ref(),
                config,
                limit,
            };
            lookup.send(partitions, &topic_ids).await
        }
    }
}

async fn join_group(
    client: &ControlClient,
    join: JoinGroup,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    let mut versions = JoinGroupRequest::VERSIONS;
    if config.instance_id.is_some() {
        versions.min = STATIC_JOIN;
    }
    let version = client.versions().choose(ApiKey::JoinGroup, versions)?;
    let is_immediate =
        version >= TWO_STEP_JOIN && join.member_id.is_empty() && config.instance_id.is_none();
    let limit = if is_immediate {
        config.request_timeout
    } else {
        limit
    };
    let protocols = join.protocols.into_iter().map(|(name, metadata)| {
        JoinGroupRequestProtocol::default()
            .with_name(text(&name))
            .with_metadata(metadata)
    });
    let mut request = JoinGroupRequest::default()
        .with_group_id(group(config))
        .with_session_timeout_ms(millis(join.session_timeout))
        .with_rebalance_timeout_ms(millis(join.rebalance_timeout))
        .with_member_id(text(&join.member_id))
        .with_protocol_type(StrBytes::from_static_str(PROTOCOL_TYPE))
        .with_protocols(protocols.collect())
        .with_group_instance_id(instance_id(config));
    if version >= 8 {
        request.reason = Some(text(&join.reason));
    }
    let response = client.call_version(version, &request, limit).await?;
    Ok(Response::JoinGroup(joined(response, config)))
}

fn joined(
    response: JoinGroupResponse,
    config: &GroupConfig,
) -> Result<Joined, (ErrorCode, Arc<str>)> {
    let member_id: Arc<str> = response.member_id.as_str().into();
    checked(response.error_code).map_err(|error| (error, Arc::clone(&member_id)))?;
    let members = response.members.into_iter().map(|member| {
        (
            member.member_id.as_str().into(),
            member.group_instance_id.map(|id| id.as_str().into()),
            member.metadata,
        )
    });
    // Before KIP-814, a restarted static leader gets its former member id as the leader's, so that
    // it computes no assignment. It must still watch the topics. The coordinator builds such an id
    // from the instance id, a hyphen and a UUID.
    let instance_id = config.instance_id.as_deref();
    let suffix = instance_id.and_then(|id| response.leader.strip_prefix(id)?.strip_prefix('-'));
    let was_leader = response.leader != response.member_id
        && suffix.is_some_and(|id| uuid::Uuid::try_parse(id).is_ok());
    Ok(Joined {
        generation: response.generation_id,
        protocol: response.protocol_name.unwrap_or_default().as_str().into(),
        is_leader: response.leader == response.member_id || was_leader,
        is_migrated: response.leader.is_empty(),
        skip_assignment: response.skip_assignment || was_leader,
        members: members.collect(),
        member_id,
    })
}

async fn sync_group(
    client: &ControlClient,
    sync: SyncGroup,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    let version = client.version::<SyncGroupRequest>()?;
    let assignments = sync.assignments.into_iter().map(|(member, assignment)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(text(&member))
            .with_assignment(assignment)
    });
    let mut request = SyncGroupRequest::default()
        .with_group_id(group(config))
        .with_generation_id(sync.identity.epoch)
        .with_member_id(text(&sync.identity.member_id))
        .with_assignments(assignments.collect());
    if version >= 3 {
        request.group_instance_id = instance_id(config);
    }
    if version >= 5 {
        request.protocol_type = Some(StrBytes::from_static_str(PROTOCOL_TYPE));
        request.protocol_name = Some(text(&sync.protocol));
    }
    // librdkafka's mock cluster ends the rebalance at the leader's SyncGroup, and rejects a
    // follower's that arrives later with INVALID_REQUEST. That follower must rejoin, as in
    // librdkafka, and the next rebalance would be the same race.
    let is_mock = client.versions().is_librdkafka_mock();
    if is_mock && request.assignments.len() > 1 {
        tokio::time::sleep(FOLLOWERS_HEAD_START).await;
    }
    let response = client.call_version(version, &request, limit).await?;
    let assignment = match checked(response.error_code) {
        Err(ErrorCode::INVALID_REQUEST) if is_mock => Err(ErrorCode::REBALANCE_IN_PROGRESS),
        result => result.map(|()| response.assignment),
    };
    Ok(Response::SyncGroup(assignment))
}

async fn heartbeat(
    client: &ControlClient,
    identity: &Identity,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    let version = client.version::<HeartbeatRequest>()?;
    let mut request = HeartbeatRequest::default()
        .with_group_id(group(config))
        .with_generation_id(identity.epoch)
        .with_member_id(text(&identity.member_id));
    if version >= 3 {
        request.group_instance_id = instance_id(config);
    }
    let response = client.call_version(version, &request, limit).await?;
    Ok(Response::Done(ErrorCode(response.error_code)))
}

async fn leave_group(
    client: &ControlClient,
    member_id: &str,
    reason: &'static str,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    let version = client.version::<LeaveGroupRequest>()?;
    let request = LeaveGroupRequest::default().with_group_id(group(config));
    let request = if version < MEMBERS_LEAVE {
        request.with_member_id(text(member_id))
    } else {
        let reason = (version >= 5).then(|| StrBytes::from_static_str(reason));
        let member = MemberIdentity::default()
            .with_member_id(text(member_id))
            .with_group_instance_id(instance_id(config))
            .with_reason(reason);
        request.with_members(vec![member])
    };
    let response = client.call_version(version, &request, limit).await?;
    Ok(Response::Done(ErrorCode(response.error_code)))
}

async fn consumer_heartbeat(
    client: &ControlClient,
    heartbeat: ConsumerHeartbeat,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    let version = client.version::<ConsumerGroupHeartbeatRequest>()?;
    let owned = heartbeat.owned.map(|owned| {
        let owned = owned.into_iter();
        owned
            .map(|(id, partitions)| {
                TopicPartitions::default()
                    .with_topic_id(id)
                    .with_partitions(partitions)
            })
            .collect()
    });
    let topics = heartbeat.topics.map(|topics| {
        let topics = topics.iter();
        topics.map(|name| TopicName(text(name))).collect()
    });
    let mut request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group(config))
        .with_member_id(text(&heartbeat.member_id))
        .with_member_epoch(heartbeat.epoch)
        .with_instance_id(instance_id(config))
        .with_rebalance_timeout_ms(heartbeat.rebalance_timeout.map_or(-1, millis))
        .with_subscribed_topic_names(topics)
        .with_server_assignor(heartbeat.assignor.as_deref().map(text))
        .with_topic_partitions(owned);
    if heartbeat.is_full {
        request.rack_id = config.rack.as_deref().map(text);
    }
    // An older version has no pattern to remove. A pattern that is not empty stays, so that
    // encoding fails.
    let regex = heartbeat.regex.as_deref();
    let regex = regex.filter(|regex| version >= PATTERN_HEARTBEAT || !regex.is_empty());
    request.subscribed_topic_regex = regex.map(text);
    let response = client.call_version(version, &request, limit).await?;
    let result = match checked(response.error_code) {
        Ok(()) => Ok(ConsumerHeartbeatResponse {
            member_id: response.member_id.map(|id| id.as_str().into()),
            epoch: response.member_epoch,
            interval: Duration::from_millis(
                u64::try_from(response.heartbeat_interval_ms).unwrap_or(0),
            ),
            assignment: response.assignment.map(|assignment| {
                let topics = assignment.topic_partitions.into_iter();
                topics
                    .map(|topic| (topic.topic_id, topic.partitions))
                    .collect()
            }),
        }),
        Err(error) => Err((
            error,
            response
                .error_message
                .unwrap_or_default()
                .as_str()
                .to_owned(),
        )),
    };
    Ok(Response::ConsumerHeartbeat(result))
}

fn checked(code: i16) -> Result<(), ErrorCode> {
    if code == 0 {
        Ok(())
    } else {
        Err(ErrorCode(code))
    }
}

fn group(config: &GroupConfig) -> GroupId {
    GroupId(text(&config.group_id))
}

fn instance_id(config: &GroupConfig) -> Option<StrBytes> {
    config.instance_id.as_deref().map(text)
}

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

/// Converts to the protocol's milliseconds, saturating at `i32::MAX`.
fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
