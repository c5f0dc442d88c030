//! Deletes a group, but not its successor.
//!
//! Any commit recreates a deleted group, and nothing like a topic id distinguishes the two. After a request that may have been
//! applied, another is therefore sent only if the group still has the offsets that it had before.

use std::collections::BTreeMap;

use kafka_protocol::messages::{ApiKey, DeleteGroupsRequest, GroupId};
use kafka_types::ErrorCode;
use metadata_actor::admin::{ClusterClient, Connection, RequestError, offsets_of, text};

use super::Outcome;
use super::groups::describe_at;

pub(super) async fn delete(client: &ClusterClient, group: &str) -> Outcome<()> {
    let id = GroupId(text(group)?);
    // The offsets that an earlier request may have deleted.
    let mut in_doubt = None;
    let attempt = async || {
        let coordinator = client.coordinator(group).await?;
        // A coordinator that has stalled or moved fails this lookup, which leaves nothing in doubt.
        let offsets = match offsets_of(&coordinator, id.clone()).await {
            Err(error) if is_missing(&error) => BTreeMap::new(),
            result => result?,
        };
        // Two empty lists prove nothing: a share group keeps its progress elsewhere, and ACLs may hide offsets.
        if in_doubt
            .as_ref()
            .is_some_and(|before| offsets.is_empty() || *before != offsets)
        {
            return match describe_at(&coordinator, &id).await {
                Err(error) if !is_missing(&error) => Err(error),
                Err(_) if offsets.is_empty() => Ok(()),
                _ => Err(RequestError::DeletionUnconfirmed),
            };
        }
        let Err(error) = request_deletion(&coordinator, &id).await else {
            return Ok(());
        };
        match error.code() {
            Some(ErrorCode::GROUP_ID_NOT_FOUND) if in_doubt.is_some() => return Ok(()),
            // This precedes the deletion. NOT_COORDINATOR need not, since a coordinator can resign while its write replicates.
            Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => {}
            _ => in_doubt = Some(offsets),
        }
        Err(error)
    };
    client.retry(attempt).await
}

fn is_missing(error: &RequestError) -> bool {
    error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND)
}

async fn request_deletion(coordinator: &Connection, id: &GroupId) -> Outcome<()> {
    let api = ApiKey::DeleteGroups;
    let request = DeleteGroupsRequest::default().with_groups_names(vec![id.clone()]);
    let result = RequestError::only(api, coordinator.call(request).await?.results)?;
    RequestError::check(api, result.error_code, None)
}
