//! The DescribeGroups request, with which a static member examines its own classic group.

use std::time::Duration;

use kafka_protocol::messages::DescribeGroupsRequest;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_types::ErrorCode;
use kafka_wire::WireError;
use kafka_wire::control::ControlClient;

use super::group;
use crate::config::GroupConfig;
use crate::model::{DescribedMember, Description, Phase, Response};

/// The first version of DescribeGroups that returns `group.instance.id` (KIP-345).
const INSTANCE_IDS: i16 = 4;

pub(super) async fn send(
    client: &ControlClient,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    let Ok(version) = client.version::<DescribeGroupsRequest>() else {
        return Ok(Response::DescribeGroups(Ok(None)));
    };
    let request = DescribeGroupsRequest::default().with_groups(vec![group(config)]);
    let response = client.call_version(version, &request, limit).await?;
    let Some(group) = response.groups.into_iter().next() else {
        return Ok(Response::DescribeGroups(Ok(None)));
    };
    Ok(Response::DescribeGroups(
        match ErrorCode(group.error_code) {
            ErrorCode::NONE => Ok(Some(description(group, version, config))),
            ErrorCode::GROUP_ID_NOT_FOUND => Ok(Some(Description::default())),
            error if error.is_retried() => Err(error),
            _ => Ok(None),
        },
    ))
}

fn description(group: DescribedGroup, version: i16, config: &GroupConfig) -> Description {
    let instance_id = config.instance_id.as_deref().unwrap_or_default();
    let is_this_instance = |member: &DescribedGroupMember| {
        if version >= INSTANCE_IDS {
            member.group_instance_id.as_deref() == Some(instance_id)
        } else {
            // The coordinator derives a static member's id from its instance id.
            let rest = member.member_id.strip_prefix(instance_id);
            rest.is_some_and(|rest| rest.starts_with('-'))
        }
    };
    let members = group.members.into_iter().map(|member| DescribedMember {
        is_this_instance: is_this_instance(&member),
        subscription: member.member_metadata,
        assignment: member.member_assignment,
    });
    Description {
        phase: match group.group_state.as_str() {
            "Stable" => Phase::Stable,
            "CompletingRebalance" => Phase::Syncing,
            _ => Phase::Joining,
        },
        members: members.collect(),
    }
}
