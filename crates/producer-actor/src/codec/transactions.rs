//! Sends the requests to the transaction coordinator and the group coordinator, and converts their
//! responses.

use std::collections::BTreeMap;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiKey, EndTxnRequest,
    InitProducerIdRequest, TxnOffsetCommitRequest,
};
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use kafka_wire::control::{ControlClient, find_coordinator, find_transaction_coordinator};
use uuid::Uuid;

use super::{assigned, by_topic, call, millis, text, topic_name, valid_id, versions};
use crate::InputOffset;
use crate::machine::{Call, Protocol, Request, Response, Session};

/// The first version of TxnOffsetCommit and of EndTxn that selects protocol version 2.
const V2: i16 = 5;

/// The version of InitProducerId that added epoch bumps (KIP-360), and of TxnOffsetCommit that
/// added the member (KIP-447).
const KAFKA_2_5: i16 = 3;

/// Sends one request to a coordinator. An error code in the response is returned as
/// [`Response::Error`].
pub(crate) async fn coordinate(
    client: &ControlClient,
    Call {
        id,
        request,
        timeout,
        ..
    }: Call,
) -> Result<Response, WireError> {
    let api = request.api();
    let transactional_id = text(&id).into();
    // The version of the request tells the broker which transaction protocol the producer uses.
    let of_protocol = |protocol, min| match protocol {
        Protocol::V1 => (api, versions(min, V2 - 1)),
        Protocol::V2 => (api, versions(V2, V2)),
    };
    let response = match request {
        Request::FindTransactionCoordinator => find_transaction_coordinator(client, &id, timeout)
            .await?
            .map(Response::Coordinator),
        Request::FindGroupCoordinator(group) => find_coordinator(client, &group, timeout)
            .await?
            .map(Response::Coordinator),
        Request::Init(current, transaction_timeout) => {
            // With -1, the coordinator assigns an epoch without checking the producer's current
            // one.
            let (id, epoch) = current.map_or((-1, -1), |current| (current.id, current.epoch));
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(transactional_id))
                .with_transaction_timeout_ms(millis(transaction_timeout))
                .with_producer_id(id.into())
                .with_producer_epoch(epoch);
            let response = call(client, (api, versions(KAFKA_2_5, 5)), request, timeout).await?;
            let protocol = protocol(client);
            assigned(&response).map(|producer| Response::Session(Session { producer, protocol }))
        }
        Request::AddPartitions(producer, partitions) => {
            let topics = by_topic(
                partitions
                    .iter()
                    .map(|partition| (partition, partition.partition())),
            )
            .map(|(name, partitions)| {
                AddPartitionsToTxnTopic::default()
                    .with_name(name)
                    .with_partitions(partitions)
            });
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(transactional_id)
                .with_v3_and_below_producer_id(producer.id.into())
                .with_v3_and_below_producer_epoch(producer.epoch)
                .with_v3_and_below_topics(topics.collect());
            let response = call(client, (api, versions(0, 3)), request, timeout).await?;
            let codes = response
                .results_by_topic_v3_and_below
                .iter()
                .flat_map(|topic| {
                    topic.results_by_partition.iter().map(|result| {
                        let partition =
                            TopicPartition::new(topic.name.as_str(), result.partition_index);
                        (partition, ErrorCode(result.partition_error_code))
                    })
                });
            Ok(Response::Partitions(codes.collect()))
        }
        Request::AddOffsets(producer, group) => {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(transactional_id)
                .with_producer_id(producer.id.into())
                .with_producer_epoch(producer.epoch)
                .with_group_id(text(&group).into());
            let response = call(client, (api, versions(0, 4)), request, timeout).await?;
            done(response.error_code)
        }
        Request::CommitOffsets(Session { producer, protocol }, member, offsets) => {
            // Version 6 implies protocol version 2, as version 5 does.
            let is_by_id = protocol == Protocol::V2
                && client.can_txn_commit_by_topic_id()
                && offsets.values().all(|input| input.topic_id.is_some());
            let (topics, topic_ids) = offset_topics(&offsets, is_by_id);
            let request = TxnOffsetCommitRequest::default()
                .with_transactional_id(transactional_id)
                .with_producer_id(producer.id.into())
                .with_producer_epoch(producer.epoch)
                .with_group_id(text(&member.group_id).into())
                .with_generation_id(member.generation)
                .with_member_id(text(&member.member_id))
                .with_group_instance_id(member.instance_id.as_deref().map(text))
                .with_topics(topics);
            let response = if is_by_id {
                client
                    .txn_commit_by_topic_id(&request, &topic_ids, timeout)
                    .await?
            } else {
                call(client, of_protocol(protocol, KAFKA_2_5), request, timeout).await?
            };
            let codes = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let partition =
                        TopicPartition::new(topic.name.as_str(), result.partition_index);
                    (partition, ErrorCode(result.error_code))
                })
            });
            Ok(Response::Partitions(codes.collect()))
        }
        Request::End {
            session: Session { producer, protocol },
            commit,
        } => {
            let request = EndTxnRequest::default()
                .with_transactional_id(transactional_id)
                .with_producer_id(producer.id.into())
                .with_producer_epoch(producer.epoch)
                .with_committed(commit);
            let response = call(client, of_protocol(protocol, 0), request, timeout).await?;
            match protocol {
                Protocol::V1 => done(response.error_code),
                // In version 2, each EndTxn returns the id and the epoch for the next transaction.
                Protocol::V2 => valid_id(
                    response.error_code,
                    response.producer_id.0,
                    response.producer_epoch,
                )
                .map(|producer| Response::Session(Session { producer, protocol })),
            }
        }
    };
    Ok(response.unwrap_or_else(Response::Error))
}

/// The topics of a TxnOffsetCommit request, and their ids if it is sent by id. A name then has two
/// entries if the topic was recreated while the offsets were being chosen.
fn offset_topics(
    offsets: &BTreeMap<TopicPartition, InputOffset>,
    is_by_id: bool,
) -> (Vec<TxnOffsetCommitRequestTopic>, Vec<Uuid>) {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (partition, input) in offsets {
        let entry = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition.partition())
            .with_committed_offset(input.offset)
            .with_committed_leader_epoch(input.leader_epoch.unwrap_or(-1))
            .with_committed_metadata(Some(text(&input.metadata)));
        let topic_id = if is_by_id { input.topic_id } else { None };
        let topic = (partition.topic(), topic_id);
        topics.entry(topic).or_default().push(entry);
    }
    let topic_ids = topics.keys().filter_map(|(_, id)| *id).collect();
    let topics = topics.into_iter().map(|((name, _), partitions)| {
        TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions)
    });
    (topics.collect(), topic_ids)
}

const fn done(error_code: i16) -> Result<Response, ErrorCode> {
    match ErrorCode(error_code) {
        ErrorCode::NONE => Ok(Response::Done),
        code => Err(code),
    }
}

/// The transaction protocol to use: version 2 if the cluster has finalized it and this broker
/// supports its requests.
fn protocol(client: &ControlClient) -> Protocol {
    let broker = client.versions();
    let has_requests = broker.choose(ApiKey::EndTxn, versions(V2, V2)).is_ok();
    match broker.finalized_feature("transaction.version") {
        Some(2..) if has_requests => Protocol::V2,
        _ => Protocol::V1,
    }
}
