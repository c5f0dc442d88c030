use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use uuid::Uuid;

use super::{RequestContext, text};
use crate::cluster::Cluster;
use crate::groups::{Committed, Offsets};
use crate::request::LOOK_UP_BY_TOPIC_ID;

/// The first version with a top-level error code.
const TOP_LEVEL_ERROR: i16 = 2;
/// The first version that queries several groups per request (KIP-709).
const SEVERAL_GROUPS: i16 = 8;

/// The partitions requested for one group; `topics` is `None` for all of them.
struct GroupQuery<'a> {
    group: &'a str,
    topics: Option<Vec<(&'a str, &'a [i32])>>,
    /// Whether a pending transactional commit is an error (KIP-447).
    require_stable: bool,
}

/// The result for one partition.
struct Found {
    partition: i32,
    committed: Option<Committed>,
    error: Option<ResponseError>,
}

type FoundTopic = (String, Vec<Found>);

/// Returns the committed offsets of one or more groups.
pub(super) fn handle(
    cluster: &Cluster,
    context: &RequestContext,
    request: &OffsetFetchRequest,
) -> OffsetFetchResponse {
    let response = OffsetFetchResponse::default().with_throttle_time_ms(context.throttle_ms);
    if context.version >= SEVERAL_GROUPS {
        let groups = request.groups.iter();
        let groups =
            groups.map(|group| one_of_several(cluster, context, group, request.require_stable));
        return response.with_groups(groups.collect());
    }
    let topics = request.topics.as_ref().map(|topics| {
        let named = topics.iter();
        let named = named.map(|topic| (topic.name.as_str(), topic.partition_indexes.as_slice()));
        named.collect()
    });
    let query = GroupQuery {
        group: request.group_id.as_str(),
        topics,
        require_stable: request.require_stable,
    };
    let (found, error) = match find(cluster, context, &query, || Ok(())) {
        Ok(found) => (found, None),
        // This version has no top-level error code, so every partition carries the error.
        Err(error) if context.version < TOP_LEVEL_ERROR => (query.all_failed(error), Some(error)),
        Err(error) => (Vec::new(), Some(error)),
    };
    let topics = found.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|found| {
            let (offset, leader_epoch, metadata) = found.values();
            OffsetFetchResponsePartition::default()
                .with_partition_index(found.partition)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(leader_epoch)
                .with_metadata(Some(text(metadata)))
                .with_error_code(found.error.map_or(0, |error| error.code()))
        });
        OffsetFetchResponseTopic::default()
            .with_name(text(&topic).into())
            .with_partitions(partitions.collect())
    });
    response
        .with_topics(topics.collect())
        .with_error_code(error.map_or(0, |error| error.code()))
}

fn one_of_several(
    cluster: &Cluster,
    context: &RequestContext,
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let is_by_id = context.version >= LOOK_UP_BY_TOPIC_ID;
    let mut unknown = Vec::new();
    let topics = group.topics.as_ref().map(|topics| {
        let named = topics.iter().filter_map(|topic| {
            let name = match cluster.topics.name_of(topic.topic_id) {
                _ if !is_by_id => topic.name.as_str(),
                Some(name) => name,
                None => {
                    unknown.push(topic);
                    return None;
                }
            };
            Some((name, topic.partition_indexes.as_slice()))
        });
        named.collect()
    });
    let query = GroupQuery {
        group: group.group_id.as_str(),
        topics,
        require_stable,
    };
    let response = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
    let check_member = || {
        let found = cluster.groups.get(query.group);
        let member = group.member_id.as_ref().map(|id| id.as_str());
        let checked = found.and_then(|found| found.consumer());
        checked.map_or(Ok(()), |consumers| {
            consumers.check_fetch(member, group.member_epoch)
        })
    };
    let found = match find(cluster, context, &query, check_member) {
        Ok(found) => found,
        Err(error) => return response.with_error_code(error.code()),
    };
    let topics = found.into_iter().filter_map(|(name, mut partitions)| {
        if !is_by_id {
            return Some(topic_result(&partitions).with_name(text(&name).into()));
        }
        let id = cluster.topics.get(&name)?.id;
        // Kafka compares the ids only if the request names the topic.
        if group.topics.is_some() {
            for found in &mut partitions {
                found.keep_only_of(id);
            }
        }
        Some(topic_result(&partitions).with_topic_id(id))
    });
    let unknown = unknown.into_iter().map(|topic| {
        let partitions = (topic.partition_indexes.iter())
            .map(|index| Found::new(*index, None, Some(ResponseError::UnknownTopicId)));
        topic_result(&Vec::from_iter(partitions)).with_topic_id(topic.topic_id)
    });
    response.with_topics(topics.chain(unknown).collect())
}

fn topic_result(partitions: &[Found]) -> OffsetFetchResponseTopics {
    let partitions = partitions.iter().map(|found| {
        let (offset, leader_epoch, metadata) = found.values();
        OffsetFetchResponsePartitions::default()
            .with_partition_index(found.partition)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(leader_epoch)
            .with_metadata(Some(text(metadata)))
            .with_error_code(found.error.map_or(0, |error| error.code()))
    });
    OffsetFetchResponseTopics::default().with_partitions(partitions.collect())
}

/// Looks up a group's committed offsets. An unknown group has none, which is not an error.
fn find(
    cluster: &Cluster,
    context: &RequestContext,
    query: &GroupQuery<'_>,
    check_member: impl FnOnce() -> Result<(), ResponseError>,
) -> Result<Vec<FoundTopic>, ResponseError> {
    if let Some(forced) = context.forced_at_top() {
        return Err(forced.error);
    }
    let coordinators = &cluster.groups.coordinators;
    coordinators.check(query.group, context.node)?;
    check_member()?;
    let offsets = cluster.groups.get(query.group).map(|group| &group.offsets);
    let error = |topic: &str, partition| {
        let is_unstable = query.require_stable
            && offsets.is_some_and(|offsets| offsets.is_pending(topic, partition));
        let forced = context
            .forced_at(topic, partition)
            .map(|forced| forced.error);
        let denied = cluster.topics.authorize(topic).err();
        forced
            .or(denied)
            .or(is_unstable.then_some(ResponseError::UnstableOffsetCommit))
    };
    Ok(match (&query.topics, offsets) {
        (None, None) => Vec::new(),
        (None, Some(offsets)) => {
            let mut found = all(offsets, error);
            found.retain(|(topic, _)| cluster.topics.authorize(topic).is_ok());
            found
        }
        (Some(topics), offsets) => {
            let topics = topics.iter().map(|(topic, partitions)| {
                let found = partitions.iter().map(|partition| {
                    let committed = offsets.and_then(|offsets| offsets.get(topic, *partition));
                    Found::new(*partition, committed, error(topic, *partition))
                });
                ((*topic).to_owned(), found.collect())
            });
            topics.collect()
        }
    })
}

fn all(offsets: &Offsets, error: impl Fn(&str, i32) -> Option<ResponseError>) -> Vec<FoundTopic> {
    let topics = offsets.topics().map(|(topic, partitions)| {
        let found = partitions.map(|(partition, committed)| {
            Found::new(partition, Some(committed), error(topic, partition))
        });
        (topic.to_owned(), found.collect())
    });
    topics.collect()
}

impl GroupQuery<'_> {
    fn all_failed(&self, error: ResponseError) -> Vec<FoundTopic> {
        let topics = self.topics.iter().flatten().map(|(topic, partitions)| {
            let rejected = partitions.iter().map(|partition| Found {
                partition: *partition,
                committed: None,
                error: Some(error),
            });
            ((*topic).to_owned(), rejected.collect())
        });
        topics.collect()
    }
}

impl Found {
    fn new(partition: i32, committed: Option<&Committed>, error: Option<ResponseError>) -> Self {
        Self {
            partition,
            committed: committed.filter(|_| error.is_none()).cloned(),
            error,
        }
    }

    /// Hides an offset that was committed for an earlier topic of the same name.
    fn keep_only_of(&mut self, topic_id: Uuid) {
        self.committed.take_if(|found| found.topic_id != topic_id);
    }

    /// The offset, leader epoch and metadata; -1, -1 and "" if nothing is committed.
    fn values(&self) -> (i64, i32, &str) {
        self.committed
            .as_ref()
            .map_or((-1, -1, ""), |c| (c.offset, c.leader_epoch, &c.metadata))
    }
}
