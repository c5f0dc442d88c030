use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::RequestContext;
use crate::cluster::{Cluster, PartitionId};
use crate::groups::Committed;
use crate::groups::classic::Caller;
use crate::request::COMMIT_BY_TOPIC_ID;

/// The first version in which members of KIP-848 groups may commit.
const MEMBER_EPOCHS: i16 = 9;
/// The first version that reports an unknown group as GROUP_ID_NOT_FOUND.
const GROUP_ID_NOT_FOUND: i16 = 9;
/// The size of a record batch header.
const BATCH_OVERHEAD: usize = 61;
/// The size of a `__consumer_offsets` record without its group id, topic name and metadata.
const RECORD_OVERHEAD: usize = 60;

/// Stores a group's offsets. Each partition has its own result.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &OffsetCommitRequest,
) -> OffsetCommitResponse {
    let accepted = accept(cluster, context, request);
    let rejected = accepted
        .and_then(|()| check_size(cluster, context, request))
        .err();
    let topics = request.topics.iter().map(|topic| {
        let resolved = resolve(cluster, context, topic);
        let name = resolved.as_deref().unwrap_or_default();
        let partitions = topic.partitions.iter().map(|requested| {
            let forced = context.forced_at(name, requested.partition_index).cloned();
            let code = match forced {
                Some(forced) if !forced.after_applying => forced.error.code(),
                forced => {
                    let done = match resolved {
                        Some(_) => commit(cluster, context, request, name, requested, rejected),
                        None => Err(ResponseError::UnknownTopicId),
                    };
                    match (forced, done) {
                        (Some(forced), _) => forced.error.code(),
                        (None, Err(error)) => error.code(),
                        (None, Ok(())) => 0,
                    }
                }
            };
            OffsetCommitResponsePartition::default()
                .with_partition_index(requested.partition_index)
                .with_error_code(code)
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default()
        .with_topics(topics.collect())
        .with_throttle_time_ms(context.throttle_ms)
}

/// The topic's name; `None` for an unknown id.
fn resolve(
    cluster: &Cluster,
    context: &RequestContext,
    topic: &OffsetCommitRequestTopic,
) -> Option<Arc<str>> {
    if context.version < COMMIT_BY_TOPIC_ID {
        return Some(topic.name.as_str().into());
    }
    cluster.topics.name_of(topic.topic_id).map(Arc::clone)
}

fn check_size(
    cluster: &Cluster,
    context: &RequestContext,
    request: &OffsetCommitRequest,
) -> Result<(), ResponseError> {
    let mut stored = Vec::new();
    for topic in &request.topics {
        let name = resolve(cluster, context, topic);
        let Some(name) = name.filter(|name| cluster.topics.authorize(name).is_ok()) else {
            continue;
        };
        let lengths = topic.partitions.iter().map(|partition| {
            partition
                .committed_metadata
                .as_ref()
                .map_or(0, |metadata| metadata.len())
        });
        let fitting =
            lengths.filter(|length| *length <= cluster.groups.settings.max_metadata_bytes);
        stored.extend(fitting.map(|length| name.len() + length));
    }
    check_batch_size(cluster, &request.group_id, stored.into_iter())
}

/// Kafka appends a commit as one record batch. Version 4.4 rejects an oversized one with
/// UNKNOWN_SERVER_ERROR. Each of `lengths` is the length of an offset's topic name and metadata.
pub(super) fn check_batch_size(
    cluster: &Cluster,
    group: &str,
    lengths: impl Iterator<Item = usize>,
) -> Result<(), ResponseError> {
    let records = lengths.map(|length| RECORD_OVERHEAD + group.len() + length);
    let size = BATCH_OVERHEAD + records.sum::<usize>();
    if size > cluster.groups.settings.max_commit_bytes {
        return Err(ResponseError::UnknownServerError);
    }
    Ok(())
}

/// Checks that the sender may commit. A negative generation means manual assignment, which is
/// allowed only while the group has no members.
fn accept(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &OffsetCommitRequest,
) -> Result<(), ResponseError> {
    let group = request.group_id.as_str();
    cluster.groups.coordinators.check(group, context.node)?;
    match cluster.groups.get(group) {
        None if request.generation_id_or_member_epoch < 0 => Ok(()),
        None if context.version >= GROUP_ID_NOT_FOUND => Err(ResponseError::GroupIdNotFound),
        None => Err(ResponseError::IllegalGeneration),
        Some(group) if group.is_share() => Err(ResponseError::GroupIdNotFound),
        Some(group) if group.consumer().is_some() => Ok(()),
        Some(_) => {
            let caller = Caller {
                member: request.member_id.as_str(),
                instance: request.group_instance_id.as_ref().map(|id| id.as_str()),
                generation: request.generation_id_or_member_epoch,
            };
            let may = cluster.groups.change(group, |group| {
                group.classic_member()?.check_commit(caller, context.now)
            });
            may.unwrap_or(Ok(()))
        }
    }
}

/// Checks that a member of a KIP-848 group may commit this partition.
fn accept_at(
    cluster: &Cluster,
    context: &RequestContext,
    request: &OffsetCommitRequest,
    partition: &PartitionId,
) -> Result<(), ResponseError> {
    let group = cluster.groups.get(request.group_id.as_str());
    let Some(group) = group.and_then(|group| group.consumer()) else {
        return Ok(());
    };
    let (member, epoch) = (&request.member_id, request.generation_id_or_member_epoch);
    let may = group.check_commit(member.as_str(), epoch, partition);
    match group.members().is_empty() || may == Err(ResponseError::UnknownMemberId) {
        false if context.version < MEMBER_EPOCHS => Err(ResponseError::UnsupportedVersion),
        _ => may,
    }
}

fn commit(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &OffsetCommitRequest,
    topic: &str,
    requested: &OffsetCommitRequestPartition,
    rejected: Option<ResponseError>,
) -> Result<(), ResponseError> {
    cluster.topics.authorize(topic)?;
    let found = cluster.topics.get(topic);
    let found = found.filter(|topic| topic.partition(requested.partition_index).is_some());
    let found = found.ok_or(ResponseError::UnknownTopicOrPartition)?;
    let partition = (found.id, requested.partition_index);
    let topic = Arc::clone(&found.name);
    if let Some(error) = rejected {
        return Err(error);
    }
    accept_at(cluster, context, request, &partition)?;
    let metadata = requested.committed_metadata.as_ref();
    let metadata = metadata.map_or("", |metadata| metadata.as_str());
    if metadata.len() > cluster.groups.settings.max_metadata_bytes {
        return Err(ResponseError::OffsetMetadataTooLarge);
    }
    let committed = Committed {
        topic_id: partition.0,
        offset: requested.committed_offset,
        leader_epoch: requested.committed_leader_epoch,
        metadata: metadata.to_owned(),
        time: context.now,
    };
    let group = request.group_id.as_str();
    cluster.groups.change_or_create(group, |group| {
        group
            .offsets
            .set(&topic, requested.partition_index, committed);
    });
    Ok(())
}
