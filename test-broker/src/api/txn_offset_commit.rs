//! TxnOffsetCommit, which stores offsets that stay pending until their transaction ends.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use kafka_protocol::messages::{OffsetCommitResponse, TxnOffsetCommitRequest};

use super::offset_commit::check_batch_size;
use super::{RequestContext, Step, frame};
use crate::cluster::{Cluster, PartitionId};
use crate::groups::classic::Caller;
use crate::groups::{Committed, partition_of};
use crate::request::{COMMIT_BY_TOPIC_ID, TXN_COMMIT_BY_TOPIC_ID, TxnOffsetCommit};
use crate::transactions::{Participant, Producer, Protocol};

/// The first version with tagged fields (KIP-482).
const FLEXIBLE: i16 = 3;
/// The first version that knows TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 4;
/// The first version that adds the group to the transaction (KIP-890).
const TRANSACTIONS_V2: i16 = 5;
/// The first version that reports GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH in place of
/// ILLEGAL_GENERATION (KIP-1319).
const GROUP_ERRORS: i16 = 6;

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
    commit: &TxnOffsetCommit,
) -> Step {
    // The name of an unknown id is `None`.
    let names = commit.topics().map(|(id, topic)| match id {
        Some(id) => cluster.topics.name_of(id).map(Arc::clone),
        None => Some(topic.name.as_str().into()),
    });
    let names = Vec::from_iter(names);
    let mut entries = Vec::new();
    for (topic, name) in commit.request.topics.iter().zip(&names) {
        let partitions = topic.partitions.iter();
        entries.extend(partitions.flat_map(|own| resolve(cluster, context, name.as_deref(), own)));
    }
    let stored = match entries.is_empty() {
        true => Ok(()),
        false => store(cluster, context, &commit.request, entries),
    };
    let topics = commit.topics().zip(&names).map(|((id, topic), name)| {
        let name = name.as_deref();
        let partitions = topic.partitions.iter().map(|requested| {
            let index = requested.partition_index;
            let error = match context.forced_at(name.unwrap_or_default(), index) {
                Some(forced) => Some(forced.error),
                None => resolve(cluster, context, name, requested)
                    .and(stored)
                    .and(metadata(cluster, requested))
                    .err(),
            };
            OffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(error.map_or(0, |error| error.code()))
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(id.unwrap_or_default())
            .with_partitions(partitions.collect())
    });
    let response = OffsetCommitResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_topics(topics.collect());
    frame(context.correlation_id, layout(context.version), &response)
}

/// The version of OffsetCommit whose response has the same layout. `kafka-protocol` lacks
/// TxnOffsetCommit v6.
const fn layout(version: i16) -> i16 {
    match version {
        ..FLEXIBLE => 7,
        FLEXIBLE..TXN_COMMIT_BY_TOPIC_ID => 9,
        _ => COMMIT_BY_TOPIC_ID,
    }
}

fn resolve<'a>(
    cluster: &Cluster,
    context: &RequestContext,
    topic: Option<&'a str>,
    requested: &'a TxnOffsetCommitRequestPartition,
) -> Result<Entry<'a>, ResponseError> {
    let index = requested.partition_index;
    let forced = context.forced_at(topic.unwrap_or_default(), index);
    if let Some(forced) = forced.filter(|forced| !forced.after_applying) {
        return Err(forced.error);
    }
    let topic = topic.ok_or(ResponseError::UnknownTopicId)?;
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
        context,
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
                topic_id: entry.partition.0,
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

/// Fences members (KIP-447), but no more than Kafka does: a request that names no member always
/// passes, and a current member may commit any partition, even during a rebalance.
fn check_member(
    cluster: &Cluster,
    context: &RequestContext,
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
            _ if context.version >= GROUP_ERRORS => Err(ResponseError::GroupIdNotFound),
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
                ResponseError::StaleMemberEpoch if context.version < GROUP_ERRORS => {
                    ResponseError::IllegalGeneration
                }
                error => error,
            }),
    }
}
