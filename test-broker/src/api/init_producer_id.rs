use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::RequestContext;
use super::transactions::error_code;
use crate::cluster::Cluster;
use crate::transactions::Producer;

/// The first version that knows PRODUCER_FENCED (KIP-588).
const PRODUCER_FENCED: i16 = 4;

/// Allocates an idempotent producer's id, or the next epoch of a transactional id (KIP-98).
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &InitProducerIdRequest,
) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default().with_throttle_time_ms(context.throttle_ms);
    match context.unless_forced(|| init(cluster, context, request)) {
        Ok(producer) => response
            .with_producer_id(ProducerId(producer.id))
            .with_producer_epoch(producer.epoch),
        Err(error) => response
            .with_error_code(error_code(error, context.version >= PRODUCER_FENCED))
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1),
    }
}

fn init(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &InitProducerIdRequest,
) -> Result<Producer, ResponseError> {
    // A producer that resumes must send both its id and epoch (KIP-360).
    let current = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ResponseError::InvalidRequest),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let (transactions, timeout_ms) = (&mut cluster.transactions, request.transaction_timeout_ms);
    match &request.transactional_id {
        Some(id) => transactions.init(context.node, id, current, timeout_ms, context.now),
        // Without a transactional id, even a producer that resumes gets a new id.
        None => Ok(Producer {
            id: transactions.producer_ids.allocate(),
            epoch: 0,
        }),
    }
}
