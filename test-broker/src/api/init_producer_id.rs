use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::RequestContext;
use crate::cluster::Cluster;

/// Allocates an idempotent producer's id (KIP-98). A transactional id fails, because no node is a transaction
/// coordinator.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &InitProducerIdRequest,
) -> InitProducerIdResponse {
    let reject = |error: ResponseError| {
        InitProducerIdResponse::default()
            .with_throttle_time_ms(context.throttle_ms)
            .with_error_code(error.code())
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1)
    };
    if let Some(forced) = context.forced_at_top() {
        if forced.after_applying {
            cluster.new_producer_id();
        }
        return reject(forced.error);
    }
    match request.transactional_id.as_ref().map(|id| id.as_str()) {
        None => {}
        Some("") => return reject(ResponseError::InvalidRequest),
        Some(_) => return reject(ResponseError::NotCoordinator),
    }
    // A producer that resumes must send both its id and epoch (KIP-360). Without a transactional id it still gets a new
    // id.
    if (request.producer_id.0 == -1) != (request.producer_epoch == -1) {
        return reject(ResponseError::InvalidRequest);
    }
    InitProducerIdResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_producer_id(ProducerId(cluster.new_producer_id()))
        .with_producer_epoch(0)
}
