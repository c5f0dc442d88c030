//! The FindCoordinator request, with which consumer groups, share groups and transactions begin.

use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use kafka_types::{Address, ErrorCode, Peer};

use super::ControlClient;
use crate::WireError;

/// The first version of FindCoordinator that takes a list of groups (KIP-699).
const BATCHED_FIND: i16 = 4;

const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

/// Sends FindCoordinator for a group. The inner error is the response's.
pub async fn find_coordinator(
    client: &ControlClient,
    group_id: &str,
    limit: Duration,
) -> Result<Result<Peer, ErrorCode>, WireError> {
    find(client, GROUP_KEY, group_id, limit).await
}

/// Like [`find_coordinator`], for a `transactional.id`.
pub async fn find_transaction_coordinator(
    client: &ControlClient,
    transactional_id: &str,
    limit: Duration,
) -> Result<Result<Peer, ErrorCode>, WireError> {
    find(client, TRANSACTION_KEY, transactional_id, limit).await
}

async fn find(
    client: &ControlClient,
    key_type: i8,
    key: &str,
    limit: Duration,
) -> Result<Result<Peer, ErrorCode>, WireError> {
    let version = client.version::<FindCoordinatorRequest>()?;
    let request = request(key_type, key, version);
    let response = client.call_version(version, &request, limit).await?;
    Ok(found_coordinator(response, version))
}

/// The request of [`find_coordinator`], for a caller that sends it itself.
pub fn group_coordinator_request(group_id: &str, version: i16) -> FindCoordinatorRequest {
    request(GROUP_KEY, group_id, version)
}

fn request(key_type: i8, key: &str, version: i16) -> FindCoordinatorRequest {
    let key = StrBytes::from_string(key.to_owned());
    let request = FindCoordinatorRequest::default().with_key_type(key_type);
    if version < BATCHED_FIND {
        request.with_key(key)
    } else {
        request.with_coordinator_keys(vec![key])
    }
}

/// The coordinator that a response names, or its error.
pub fn found_coordinator(
    response: FindCoordinatorResponse,
    version: i16,
) -> Result<Peer, ErrorCode> {
    let (error, node, host, port) = if version < BATCHED_FIND {
        let FindCoordinatorResponse {
            error_code,
            node_id,
            host,
            port,
            ..
        } = response;
        (error_code, node_id, host, port)
    } else {
        let first = response.coordinators.into_iter().next();
        let found = first.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
        (found.error_code, found.node_id, found.host, found.port)
    };
    if error != 0 {
        return Err(ErrorCode(error));
    }
    // A broker that knows no coordinator returns the port -1.
    let port = u16::try_from(port).map_err(|_| ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
    Ok(Peer {
        node: Some(node.0),
        address: Address::new(host.as_str(), port),
    })
}
