//! The share group APIs (KIP-932), and the steps that ShareFetch and ShareAcknowledge have in
//! common.

pub(super) mod acknowledge;
pub(super) mod describe;
pub(super) mod fetch;
pub(super) mod heartbeat;
mod response;

use std::time::Duration;

use kafka_protocol::ResponseError;

use super::RequestContext;
use crate::cluster::Cluster;
use crate::request::ShareRequest;
use crate::share::{CLOSE_EPOCH, Session};

/// The length of a UUID with hyphens.
const MAX_MEMBER_ID: usize = 36;

/// The checks that precede any change: an injected error, then the ids.
fn admit(context: &RequestContext, group: &str, member: &str) -> Result<(), ResponseError> {
    if let Some(forced) = context
        .forced_at_top()
        .filter(|forced| !forced.after_applying)
    {
        return Err(forced.error);
    }
    match group.is_empty() || member.is_empty() || member.len() > MAX_MEMBER_ID {
        true => Err(ResponseError::InvalidRequest),
        false => Ok(()),
    }
}

/// Replaces a result with the injected top-level error, if there is one.
fn or_forced<T>(
    context: &RequestContext,
    result: Result<T, ResponseError>,
) -> Result<T, ResponseError> {
    context
        .forced_at_top()
        .map_or(result, |forced| Err(forced.error))
}

fn continue_session<'a>(
    cluster: &'a mut Cluster,
    node: i32,
    request: &ShareRequest,
) -> Result<&'a mut Session, ResponseError> {
    let session = cluster.shares.sessions.get_mut(&request.session(node));
    let session = session.ok_or(ResponseError::ShareSessionNotFound)?;
    if request.epoch != CLOSE_EPOCH {
        session.advance(request.epoch)?;
    }
    Ok(session)
}

fn close_if_final(cluster: &mut Cluster, node: i32, request: &ShareRequest) {
    if request.epoch == CLOSE_EPOCH {
        cluster.shares.close(
            &request.session(node),
            &cluster.topics,
            &mut cluster.purgatory,
        );
    }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
