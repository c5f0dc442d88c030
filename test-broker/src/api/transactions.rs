//! The requests to a transaction coordinator after InitProducerId: AddPartitionsToTxn,
//! AddOffsetsToTxn and EndTxn.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, ProducerId,
};

use super::RequestContext;
use crate::cluster::Cluster;
use crate::groups::partition_of;
use crate::transactions::{Outcome, Participant, Producer, Protocol};

/// The first version of these three APIs that knows PRODUCER_FENCED (KIP-588).
const PRODUCER_FENCED: i16 = 2;
/// The first version of EndTxn that bumps the epoch (KIP-890).
const END_TXN_V2: i16 = 5;

/// The code for a client whose version may predate PRODUCER_FENCED.
pub(super) fn error_code(error: ResponseError, knows_fenced: bool) -> i16 {
    match error {
        ResponseError::ProducerFenced if !knows_fenced => {
            ResponseError::InvalidProducerEpoch.code()
        }
        error => error.code(),
    }
}

/// Adds all partitions or none.
pub(super) fn add_partitions(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let resolve = |cluster: &Cluster, topic: &str, index: i32| {
        let forced = context.forced_at(topic, index);
        if let Some(forced) = forced.filter(|forced| !forced.after_applying) {
            return Err(forced.error);
        }
        cluster.topics.authorize(topic)?;
        let found = cluster.topics.get(topic);
        let found = found.filter(|found| found.partition(index).is_some());
        let found = found.ok_or(ResponseError::UnknownTopicOrPartition)?;
        Ok(Participant::Log((found.id, index)))
    };
    let topics = &request.v3_and_below_topics;
    let requested = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|index| (topic.name.as_str(), *index))
    });
    let participants: Result<Vec<_>, _> = requested
        .map(|(topic, index)| resolve(cluster, topic, index))
        .collect();
    let producer = Producer {
        id: request.v3_and_below_producer_id.0,
        epoch: request.v3_and_below_producer_epoch,
    };
    let id = request.v3_and_below_transactional_id.as_str();
    let added = match participants {
        Ok(participants) => cluster.transactions.request(context.node, id, |found, _| {
            found.add(producer, participants, context.now)
        }),
        Err(_) => Err(ResponseError::OperationNotAttempted),
    };
    let results = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| {
            let error = match context.forced_at(&topic.name, *index) {
                Some(forced) => Some(forced.error),
                None => resolve(cluster, &topic.name, *index).and(added).err(),
            };
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*index)
                .with_partition_error_code(code(context, error))
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    AddPartitionsToTxnResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_results_by_topic_v3_and_below(results.collect())
}

/// Adds the `__consumer_offsets` partition of a group.
pub(super) fn add_offsets(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let producer = Producer {
        id: request.producer_id.0,
        epoch: request.producer_epoch,
    };
    let participant = Participant::Offsets(partition_of(&request.group_id));
    let id = request.transactional_id.as_str();
    let added = context.unless_forced(|| {
        cluster.transactions.request(context.node, id, |found, _| {
            found.add(producer, [participant], context.now)
        })
    });
    AddOffsetsToTxnResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_error_code(code(context, added.err()))
}

/// Commits or aborts. The response does not wait for the markers.
pub(super) fn end(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &EndTxnRequest,
) -> EndTxnResponse {
    let producer = Producer {
        id: request.producer_id.0,
        epoch: request.producer_epoch,
    };
    let outcome = match request.committed {
        true => Outcome::Commit,
        false => Outcome::Abort,
    };
    let protocol = Protocol::of(context.version, END_TXN_V2);
    let id = request.transactional_id.as_str();
    let ended = context.unless_forced(|| {
        cluster
            .transactions
            .request(context.node, id, |found, ids| {
                found.end(producer, outcome, protocol, context.now, ids)
            })
    });
    let response = EndTxnResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_error_code(code(context, ended.err()));
    match ended {
        Ok(next) if protocol == Protocol::V2 => response
            .with_producer_id(ProducerId(next.id))
            .with_producer_epoch(next.epoch),
        _ => response,
    }
}

fn code(context: &RequestContext, error: Option<ResponseError>) -> i16 {
    error.map_or(0, |error| {
        error_code(error, context.version >= PRODUCER_FENCED)
    })
}
