//! TxnOffsetCommit, which stores offsets that stay pending until their transaction ends.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::RequestContext;
use super::offset_commit::check_batch_size;
use crate::cluster::{Cluster, PartitionId};
use crate::groups::classic::Caller;
use crate::groups::{Committed, partition_of};
use crate::transactions::{Participant, Producer, Protocol};

/// The first version that knows TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 4;
/// The first version that adds the group to the transaction (KIP-890).
const TRANSACTIONS_V2: i16 = 5;

/// A requested offset that reaches the group coordinator.
struct Entry<'a> {
    topic: &'a str,
    partition: PartitionId,
    requested: &'a TxnOffsetCommitRequestPartition,
}

/// A rejection leaves the transaction open, and it can still commit without these offsets.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let mut entries = Vec::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter();
        entries.extend(partitions.flat_map(|own| resolve(cluster, context, &topic.name, own)));
    }
    let stored = match entries.is_empty() {
        true => Ok(()),
        false => store(cluster, context, request, entries),
    };
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let error = match context.forced_at(&topic.name, requested.partition_index) {
                Some(forced) => Some(forced.error),
                None => resolve(cluster, context, &topic.name, requested)
                    .and(stored)
                    .and(metadata(cluster, requested))
                    .err(),
            };
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(requested.partition_index)
                .with_error_code(error.map_or(0, |error| error.code()))
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_topics(topics.collect())
}

fn resolve<'a>(
    cluster: &Cluster,
    context: &RequestContext,
    topic: &'a str,
    requested: &'a TxnOffsetCommitRequestPartition,
) -> Result<Entry<'a>, ResponseError> {
    let index = requested.partition_index;
    let forced = context.forced_at(topic, index);
    if let Some(forced) = forced.filter(|forced| !forced.after_applying) {
        return Err(forced.error);
    }
    cluster.topics.authorize(topic)?;
    let found = cluster.topics.get(topic);
    let found = found.filter(|found| found.partition(index).is_some());
    let found = found.ok_or(ResponseError::UnknownTopicOrPartition)?;
    Ok(Entry {
        topic,
        partition: (found.id, index),
        requested,
    })
}

fn metadata<'a>(
    cluster: &Cluster,
    requested: &'a TxnOffsetCommitRequestPartition,
) -> Result<&'a str, ResponseError> {
    match requested.committed_metadata.as_deref().unwrap_or_default() {
        metadata if metadata.len() > cluster.groups.settings.max_metadata_bytes => {
            Err(ResponseError::OffsetMetadataTooLarge)
        }
        metadata => Ok(metadata),
    }
}

/// Stores the entries whose metadata fits. An error applies to all entries.
fn store(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &TxnOffsetCommitRequest,
    entries: Vec<Entry<'_>>,
) -> Result<(), ResponseError> {
    let group = request.group_id.as_str();
    if group.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    cluster.groups.coordinators.check(group, context.node)?;
    let producer = Producer {
        id: request.producer_id.0,
        epoch: request.producer_epoch,
    };
    let admitted = cluster.transactions.admit_write(
        &request.transactional_id,
        producer,
        Participant::Offsets(partition_of(group)),
        Protocol::of(context.version, TRANSACTIONS_V2),
        context.now,
    );
    admitted.map_err(|error| match error {
        ResponseError::TransactionAbortable if context.version < ABORTABLE => {
            ResponseError::InvalidTxnState
        }
        error => error,
    })?;
    let fitting = entries.into_iter().filter_map(|entry| {
        let metadata = metadata(cluster, entry.requested).ok()?;
        Some((entry, metadata))
    });
    let fitting: Vec<_> = fitting.collect();
    check_member(
        cluster,
        request,
        fitting.iter().map(|(entry, _)| entry.partition),
    )?;
    let lengths = fitting
        .iter()
        .map(|(entry, metadata)| entry.topic.len() + metadata.len());
    check_batch_size(cluster, group, lengths)?;
    cluster.groups.change_or_create(group, |group| {
        for (entry, metadata) in fitting {
            let committed = Committed {
                offset: entry.requested.committed_offset,
                leader_epoch: entry.requested.committed_leader_epoch,
                metadata: metadata.to_owned(),
                time: context.now,
            };
            group
                .offsets
                .set_pending(producer.id, entry.topic, entry.partition.1, committed);
        }
    });
    Ok(())
}

/// Fences members (KIP-447), but no more than Kafka does: a request that names no member always passes, and a current
/// member may commit any partition, even during a rebalance.
fn check_member(
    cluster: &Cluster,
    request: &TxnOffsetCommitRequest,
    mut partitions: impl Iterator<Item = PartitionId>,
) -> Result<(), ResponseError> {
    let caller = Caller {
        member: request.member_id.as_str(),
        instance: request.group_instance_id.as_deref(),
        generation: request.generation_id,
    };
    let Some(group) = cluster.groups.get(&request.group_id) else {
        return match caller.generation {
            ..0 => Ok(()),
            _ => Err(ResponseError::IllegalGeneration),
        };
    };
    match (group.classic(), group.consumer()) {
        (None, None) => Err(ResponseError::GroupIdNotFound),
        _ if caller.is_anonymous() => Ok(()),
        (Some(classic), _) => classic.check_transactional_commit(caller),
        (_, Some(consumer)) => partitions
            .try_for_each(|own| consumer.check_commit(caller.member, caller.generation, &own))
            .map_err(|error| match error {
                ResponseError::StaleMemberEpoch => ResponseError::IllegalGeneration,
                error => error,
            }),
    }
}
