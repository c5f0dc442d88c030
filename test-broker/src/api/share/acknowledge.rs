use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::response::{self, Results};
use super::{admit, close_if_final, continue_session};
use crate::api::{RequestContext, Step};
use crate::cluster::{Cluster, PartitionId};
use crate::fault::ForcedError;
use crate::request::ShareRequest;
use crate::share::{AcknowledgementBatch, OPEN_EPOCH};

const API: ApiKey = ApiKey::ShareAcknowledge;

pub(in crate::api) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ShareRequest,
) -> Step {
    cluster.shares.advance(&cluster.topics, context.now);
    let results = admit(context, &request.group, &request.member).and_then(|()| {
        if request.epoch == OPEN_EPOCH {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        continue_session(cluster, context.node, request)?;
        let results = apply_all(API, cluster, context, request);
        close_if_final(cluster, context.node, request);
        Ok(results)
    });
    Step::Respond(response::encode(
        API,
        cluster,
        context,
        &request.group,
        results,
    ))
}

/// Applies the acknowledgements of a ShareFetch or ShareAcknowledge. Each partition succeeds or
/// fails on its own.
pub(super) fn apply_all(
    api: ApiKey,
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ShareRequest,
) -> Results {
    let mut results = Results::new();
    if !request.has_acknowledgements() {
        return results;
    }
    for (id, batches) in &request.partitions {
        let forced = injected(api, cluster, context, *id, batches);
        let applied = match &forced {
            Some(forced) if !forced.after_applying => Ok(()),
            _ => apply(cluster, context, request, *id, batches),
        };
        results.entry(*id).or_default().acknowledge_error =
            forced.map(|forced| forced.error).or(applied.err());
    }
    results
}

fn injected(
    api: ApiKey,
    cluster: &mut Cluster,
    context: &RequestContext,
    (topic, index): PartitionId,
    batches: &[AcknowledgementBatch],
) -> Option<ForcedError> {
    let topic = cluster.topics.name_of(topic)?;
    match context.forced_at(topic, index) {
        Some(forced) if api == API => Some(forced.clone()),
        _ if batches.is_empty() => None,
        _ => cluster
            .faults
            .acknowledge_error(context.node, api, topic, index),
    }
}

fn apply(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ShareRequest,
    id: PartitionId,
    batches: &[AcknowledgementBatch],
) -> Result<(), ResponseError> {
    AcknowledgementBatch::validate(batches, request.renews)?;
    cluster.topics.authorize_id(id.0)?;
    let (_, partition) = cluster.topics.partition_by_id(id)?;
    if batches.is_empty() {
        return Ok(());
    }
    let key = request.session(context.node).share_partition(id);
    let state = cluster
        .shares
        .partitions
        .get_mut(&key)
        .filter(|state| state.is_loaded() && partition.leader == Some(context.node));
    // Kafka returns this from a former leader too, rather than NOT_LEADER_OR_FOLLOWER.
    let state = state.ok_or(ResponseError::UnknownTopicOrPartition)?;
    let start = state.start_offset();
    state.acknowledge(&request.member, batches, context.now)?;
    // As in Kafka, a release alone does not end a long poll.
    if state.start_offset() > start {
        cluster.purgatory.wake(id);
    }
    Ok(())
}
