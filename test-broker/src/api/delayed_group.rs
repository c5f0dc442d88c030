use kafka_protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use tokio::sync::oneshot;

use super::{RequestContext, Step, respond};

/// A request that waits for other members of a group.
#[derive(Debug)]
pub(crate) enum DelayedGroup {
    Join(oneshot::Receiver<JoinGroupResponse>),
    Sync(oneshot::Receiver<SyncGroupResponse>),
}

impl DelayedGroup {
    /// Waits for the response. A request that a newer one from the same member has replaced gets
    /// none, so its connection is closed.
    pub(crate) async fn respond(self, context: &RequestContext) -> Step {
        match self {
            Self::Join(waiting) => match waiting.await {
                Ok(response) => respond_to_join(context, response),
                Err(_) => Step::Close,
            },
            Self::Sync(waiting) => match waiting.await {
                Ok(response) => respond_to_sync(context, response),
                Err(_) => Step::Close,
            },
        }
    }
}

pub(super) fn respond_to_join(context: &RequestContext, mut response: JoinGroupResponse) -> Step {
    // The protocol name is not nullable before version 7.
    if context.version < 7 {
        let name = response.protocol_name.take();
        response.protocol_name = Some(name.unwrap_or_default());
    }
    respond(
        context,
        &response.with_throttle_time_ms(context.throttle_ms),
    )
}

pub(super) fn respond_to_sync(context: &RequestContext, response: SyncGroupResponse) -> Step {
    respond(
        context,
        &response.with_throttle_time_ms(context.throttle_ms),
    )
}
