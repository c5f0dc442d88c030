//! Sends OffsetCommit so that an offset of a deleted topic is not committed to a new topic of the
//! same name.
//!
//! OffsetCommit version 10 carries topic ids, and the coordinator checks them. With older versions,
//! the client first checks the ids with a Metadata request on the same connection, so only a
//! recreation within that one round trip goes unnoticed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use kafka_wire::control::ControlClient;
use tokio::sync::MutexGuard;
use uuid::Uuid;

use super::{group, instance_id, text, topic_ids};
use crate::commit::{BoundOffset, BoundOffsets};
use crate::config::GroupConfig;
use crate::model::{Identity, Response};

/// The first version of OffsetCommit that carries leader epochs (KIP-320).
const LEADER_EPOCHS: i16 = 6;
/// The first version of OffsetCommit that carries `group.instance.id` (KIP-345).
const STATIC_MEMBERS: i16 = 7;

/// A topic's name, and the topic id for which the offsets to commit are valid, if it is known.
type Topic = (Arc<str>, Option<Uuid>);

/// Sends an OffsetCommit request. The lock guard `turn` is held while the topic ids are checked
/// with a Metadata request, so that no other request to the coordinator overtakes the commit.
pub(super) async fn send(
    client: &ControlClient,
    turn: MutexGuard<'_, ()>,
    identity: Option<&Identity>,
    offsets: BoundOffsets,
    config: &GroupConfig,
    limit: Duration,
) -> Result<Response, WireError> {
    let version = client.version::<OffsetCommitRequest>()?;
    let mut topics = by_topic(offsets, version);
    let is_by_id = client.can_commit_by_topic_id() && topics.keys().all(|(_, id)| id.is_some());
    let mut codes = Vec::new();
    if !is_by_id {
        for (topic, code) in mismatches(client, topics.keys(), limit).await? {
            let partitions = topics.remove(&topic).into_iter().flatten();
            codes.extend(partitions.map(|partition| {
                (
                    TopicPartition::new(Arc::clone(&topic.0), partition.partition_index),
                    code,
                )
            }));
        }
    }
    drop(turn);
    if topics.is_empty() {
        return Ok(Response::OffsetCommit(BTreeMap::from_iter(codes)));
    }
    let names: BTreeMap<Uuid, Arc<str>> = topics
        .keys()
        .filter_map(|(name, id)| Some(((*id)?, Arc::clone(name))))
        .collect();
    let topics = topics.into_iter().map(|((name, id), partitions)| {
        let topic = OffsetCommitRequestTopic::default().with_partitions(partitions);
        match id {
            Some(id) if is_by_id => topic.with_topic_id(id),
            _ => topic.with_name(TopicName(text(&name))),
        }
    });
    let mut request = OffsetCommitRequest::default()
        .with_group_id(group(config))
        .with_generation_id_or_member_epoch(identity.map_or(-1, |identity| identity.epoch))
        .with_member_id(
            identity.map_or_else(StrBytes::default, |identity| text(&identity.member_id)),
        )
        .with_topics(topics.collect());
    if version >= STATIC_MEMBERS && identity.is_some() {
        request.group_instance_id = instance_id(config);
    }
    let response = if is_by_id {
        client.commit_by_topic_id(&request, limit).await?
    } else {
        client.call_version(version, &request, limit).await?
    };
    for topic in response.topics {
        let name = names
            .get(&topic.topic_id)
            .map_or_else(|| topic.name.as_str().into(), Arc::clone);
        codes.extend(topic.partitions.iter().map(|partition| {
            let partition_name = TopicPartition::new(Arc::clone(&name), partition.partition_index);
            (partition_name, ErrorCode(partition.error_code))
        }));
    }
    Ok(Response::OffsetCommit(BTreeMap::from_iter(codes)))
}

fn by_topic(
    offsets: BoundOffsets,
    version: i16,
) -> BTreeMap<Topic, Vec<OffsetCommitRequestPartition>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (name, BoundOffset { next, topic_id }) in offsets {
        let mut partition = OffsetCommitRequestPartition::default()
            .with_partition_index(name.partition())
            .with_committed_offset(next.offset)
            .with_committed_metadata(Some(StrBytes::from_string(next.metadata)));
        if version >= LEADER_EPOCHS {
            partition.committed_leader_epoch = next.leader_epoch.unwrap_or(-1);
        }
        topics
            .entry((name.shared_topic(), topic_id))
            .or_default()
            .push(partition);
    }
    topics
}

/// Detects deleted or recreated topics before a commit, by requesting their current topic ids with
/// a Metadata request. Returns each topic whose id does not match or cannot be read, with the error
/// code that OffsetCommit version 10, which carries topic ids, would have returned.
async fn mismatches<'a>(
    client: &ControlClient,
    topics: impl Iterator<Item = &'a Topic>,
    limit: Duration,
) -> Result<Vec<(Topic, ErrorCode)>, WireError> {
    let bound: Vec<_> = topics.filter(|(_, id)| id.is_some()).collect();
    let names = bound.iter().map(|(name, _)| name);
    let Some(described) = topic_ids::describe(client, names, limit).await? else {
        return Ok(Vec::new());
    };
    let mismatches = bound.into_iter().filter_map(|topic| {
        let code = match described.get(&*topic.0).copied() {
            Some((ErrorCode::NONE, id)) if id.is_nil() || Some(id) == topic.1 => return None,
            Some((code @ ErrorCode::TOPIC_AUTHORIZATION_FAILED, _)) => code,
            _ => ErrorCode::UNKNOWN_TOPIC_ID,
        };
        Some((topic.clone(), code))
    });
    Ok(mismatches.collect())
}
