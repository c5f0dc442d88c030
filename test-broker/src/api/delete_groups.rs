use std::collections::HashSet;

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::RequestContext;
use crate::cluster::Cluster;

/// Deletes empty groups of any type.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut seen = HashSet::new();
    let distinct = request
        .groups_names
        .iter()
        .filter(|id| seen.insert(id.to_string()));
    let results = distinct.map(|id| {
        let deleted = context.unless_forced(|| {
            cluster.groups.coordinators.check(id, context.node)?;
            cluster.delete_group(id)
        });
        DeletableGroupResult::default()
            .with_group_id(id.clone())
            .with_error_code(deleted.err().map_or(0, |error| error.code()))
    });
    DeleteGroupsResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_results(results.collect())
}
