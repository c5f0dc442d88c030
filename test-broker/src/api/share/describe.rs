use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::api::consumer_group_heartbeat::by_topic;
use crate::api::{ALL_OPERATIONS, CLIENT_HOST, NO_OPERATIONS, RequestContext, text};
use crate::cluster::{Cluster, Topics};
use crate::groups::share::{ASSIGNOR, Member};

/// Describes share groups and their members.
pub(in crate::api) fn handle(
    cluster: &Cluster,
    context: &RequestContext,
    request: &ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let operations = match request.include_authorized_operations {
        true => ALL_OPERATIONS,
        false => NO_OPERATIONS,
    };
    let groups = request.group_ids.iter().map(|id| {
        let described = match describe(cluster, context, id) {
            Ok(described) => described.with_authorized_operations(operations),
            Err(error) => DescribedGroup::default().with_error_code(error.code()),
        };
        described.with_group_id(id.clone())
    });
    ShareGroupDescribeResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_groups(groups.collect())
}

fn describe(
    cluster: &Cluster,
    context: &RequestContext,
    id: &GroupId,
) -> Result<DescribedGroup, ResponseError> {
    if let Some(forced) = context.forced_at_top() {
        return Err(forced.error);
    }
    if id.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    let (groups, topics) = (&cluster.groups, &cluster.topics);
    groups.coordinators.check(id.as_str(), context.node)?;
    let group = groups.get(id.as_str());
    let group = group.ok_or(ResponseError::GroupIdNotFound)?;
    let share = group.share().ok_or(ResponseError::GroupIdNotFound)?;
    let mut assigned = share.members.iter().flat_map(|member| &member.assigned);
    assigned.try_for_each(|(topic, _)| topics.authorize_id(*topic))?;
    let members = share.members.iter().map(|it| member(topics, it));
    Ok(DescribedGroup::default()
        .with_group_state(text(group.describe(topics).state.name()))
        .with_group_epoch(share.epoch)
        .with_assignment_epoch(share.epoch)
        .with_assignor_name(text(ASSIGNOR))
        .with_members(members.collect()))
}

/// The assignment omits deleted topics.
fn member(topics: &Topics, member: &Member) -> DescribedMember {
    let assigned = by_topic(member.assigned.iter().copied()).into_iter();
    let assigned = assigned.filter_map(|(topic, partitions)| {
        let found = TopicPartitions::default()
            .with_topic_id(topic)
            .with_topic_name(text(topics.name_of(topic)?).into());
        Some(found.with_partitions(partitions))
    });
    let names = member.topics.iter().map(|name| text(name).into());
    DescribedMember::default()
        .with_member_id(text(&member.id))
        .with_rack_id(member.rack.as_deref().map(text))
        .with_member_epoch(member.epoch)
        .with_client_id(text(&member.client_id))
        .with_client_host(text(CLIENT_HOST))
        .with_subscribed_topic_names(names.collect())
        .with_assignment(Assignment::default().with_topic_partitions(assigned.collect()))
}
