//! Deletes a group, but not its successor.
//!
//! Any commit recreates a deleted group, and nothing like a topic id distinguishes the two. After a
//! request that may have been applied, another is therefore never sent.

use std::collections::BTreeMap;

use kafka_protocol::messages::{ApiKey, DeleteGroupsRequest, GroupId};
use kafka_types::ErrorCode;
use metadata_actor::admin::{ClusterClient, Connection, RequestError, offsets_of, text};

use super::AdminResult;
use super::groups::describe_at;

pub(super) async fn delete(client: &ClusterClient, group: &str) -> AdminResult<()> {
    let id = GroupId(text(group)?);
    // Whether a request may have deleted the group.
    let mut in_doubt = false;
    let attempt = async || {
        let coordinator = client.coordinator(group).await?;
        // A coordinator that has stalled or moved fails this lookup, which leaves nothing in doubt.
        let offsets = match offsets_of(&coordinator, id.clone()).await {
            Err(error) if is_missing(&error) => BTreeMap::new(),
            result => result?,
        };
        if in_doubt {
            // A group of a type that cannot be described may still have offsets.
            return match describe_at(&coordinator, &id).await {
                Err(error) if !is_missing(&error) => Err(error),
                Err(_) if offsets.is_empty() => Ok(()),
                _ => Err(RequestError::DeletionUnconfirmed),
            };
        }
        in_doubt = true;
        let result = request_deletion(&coordinator, &id).await;
        // This precedes the deletion. NOT_COORDINATOR need not, since a coordinator can resign
        // while its write replicates.
        if let Err(error) = &result
            && error.code() == Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
        {
            in_doubt = false;
        }
        result
    };
    match client.retry(attempt).await {
        // A retriable error would invite the application to repeat the request.
        Err(error) if in_doubt && error.is_retriable() => Err(RequestError::DeletionUnconfirmed),
        result => result,
    }
}

fn is_missing(error: &RequestError) -> bool {
    error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND)
}

async fn request_deletion(coordinator: &Connection, id: &GroupId) -> AdminResult<()> {
    let api = ApiKey::DeleteGroups;
    let request = DeleteGroupsRequest::default().with_groups_names(vec![id.clone()]);
    let response = coordinator.call(request).await?;
    let result = RequestError::only(api, response.results)?;
    RequestError::check(api, result.error_code, None)
}
