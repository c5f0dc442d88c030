use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::{admit, millis, or_forced};
use crate::api::RequestContext;
use crate::api::consumer_group_heartbeat::by_topic;
use crate::cluster::Cluster;
use crate::groups::share::{Heartbeat, JOIN, LEAVE, MemberUpdate};

/// Lets a member join, stay in or leave a share group.
pub(in crate::api) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let response =
        ShareGroupHeartbeatResponse::default().with_throttle_time_ms(context.throttle_ms);
    let update = match or_forced(context, apply(cluster, context, request)) {
        Ok(update) => update,
        Err(error) => {
            return response.with_error_code(error.code());
        }
    };
    let assignment = update.assignment.map(|assigned| {
        let topics = by_topic(assigned.into_iter()).into_iter();
        let topics = topics.map(|(id, indexes)| {
            TopicPartitions::default()
                .with_topic_id(id)
                .with_partitions(indexes)
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    response
        .with_member_id(Some(request.member_id.clone()))
        .with_member_epoch(update.epoch)
        .with_heartbeat_interval_ms(match update.epoch {
            LEAVE => 0,
            _ => millis(cluster.shares.config(&request.group_id).heartbeat_interval),
        })
        .with_assignment(assignment)
}

fn apply(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ShareGroupHeartbeatRequest,
) -> Result<MemberUpdate, ResponseError> {
    let (group, epoch) = (request.group_id.as_str(), request.member_epoch);
    admit(context, group.trim(), request.member_id.trim())?;
    let names = request.subscribed_topic_names.as_ref();
    cluster
        .topics
        .authorize_subscription(names.map(Vec::as_slice))?;
    let blank_rack = request
        .rack_id
        .as_ref()
        .is_some_and(|rack| rack.trim().is_empty());
    if blank_rack || epoch < LEAVE || (epoch == JOIN && names.is_none_or(Vec::is_empty)) {
        return Err(ResponseError::InvalidRequest);
    }
    cluster.groups.coordinators.check(group, context.node)?;
    let heartbeat = Heartbeat {
        member: &request.member_id,
        client_id: context.client_id.as_deref().unwrap_or_default(),
        rack: request.rack_id.as_deref(),
        epoch,
        topics: names.map(|names| names.iter().map(|name| name.to_string()).collect()),
        session_timeout: cluster.shares.config(group).session_timeout,
        assignor: cluster.settings.groups.share_assignor,
    };
    cluster
        .groups
        .share_heartbeat(group, heartbeat, &cluster.topics, context.now)
}
