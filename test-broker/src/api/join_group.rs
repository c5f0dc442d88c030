use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::JoinGroupRequest;
use tokio::sync::oneshot;

use super::delayed_group::{DelayedGroup, respond_to_join};
use super::{RequestContext, Step};
use crate::cluster::Cluster;
use crate::groups::classic::{Joining, join_error};

/// The first version with a rebalance timeout (KIP-62). Earlier versions use the session timeout
/// instead.
const REBALANCE_TIMEOUT: i16 = 1;

/// Adds a member to a classic group. The response waits until all members have joined.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &JoinGroupRequest,
) -> Step {
    let forced = context.forced_at_top().cloned();
    if let Some(forced) = forced.as_ref().filter(|forced| !forced.after_applying) {
        return respond_to_join(context, join_error(&request.member_id, forced.error));
    }
    let waiting = join(cluster, context, request);
    if let Some(forced) = forced {
        return respond_to_join(context, join_error(&request.member_id, forced.error));
    }
    match waiting {
        // These errors precede the member lookup, so the response has an empty member id.
        Err(
            error @ (ResponseError::NotCoordinator
            | ResponseError::CoordinatorLoadInProgress
            | ResponseError::InconsistentGroupProtocol),
        ) => respond_to_join(context, join_error("", error)),
        Err(error) => respond_to_join(context, join_error(&request.member_id, error)),
        Ok(mut waiting) => match waiting.try_recv() {
            Ok(response) => respond_to_join(context, response),
            Err(_) => Step::WaitForGroup(DelayedGroup::Join(waiting)),
        },
    }
}

fn join(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &JoinGroupRequest,
) -> Result<oneshot::Receiver<kafka_protocol::messages::JoinGroupResponse>, ResponseError> {
    let (id, member) = (request.group_id.as_str(), request.member_id.as_str());
    let groups = &mut cluster.groups;
    if id.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    let session_timeout = millis(request.session_timeout_ms);
    if request.session_timeout_ms < 0
        || !groups.settings.session_timeouts.contains(&session_timeout)
    {
        return Err(ResponseError::InvalidSessionTimeout);
    }
    groups.coordinators.check(id, context.node)?;
    if groups.get(id).is_none() && !member.is_empty() {
        return Err(ResponseError::UnknownMemberId);
    }
    let instance = request.group_instance_id.as_ref().map(|id| id.as_str());
    let client_id = context.client_id.clone().unwrap_or_default();
    let new_id: Arc<str> = groups.new_member_id(instance.unwrap_or(&client_id));
    let (responder, waiting) = oneshot::channel();
    let protocols = request.protocols.iter();
    let joining = Joining {
        version: context.version,
        member,
        instance,
        new_id,
        client_id,
        session_timeout,
        rebalance_timeout: match context.version >= REBALANCE_TIMEOUT {
            true => millis(request.rebalance_timeout_ms),
            false => session_timeout,
        },
        protocol_type: request.protocol_type.clone(),
        protocols: protocols
            .map(|protocol| (protocol.name.clone(), protocol.metadata.clone()))
            .collect(),
        responder,
    };
    let delay = groups.settings.initial_rebalance_delay;
    let joined = groups.change_or_create(id, |group| {
        group.as_classic()?.join(joining, context.now, delay);
        Ok(())
    });
    joined.unwrap_or(Ok(()))?;
    Ok(waiting)
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
