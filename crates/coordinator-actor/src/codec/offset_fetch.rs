//! Sends OffsetFetch so that an offset of a deleted topic is not taken for one of a new topic of
//! the same name.
//!
//! A coordinator deletes such offsets some time after the topic. Only version 10 hides them until
//! then, because it carries topic ids.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseTopics;
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use kafka_wire::control::ControlClient;
use uuid::Uuid;

use super::{checked, group, text};
use crate::config::GroupConfig;
use crate::model::{Fetched, Identity, OffsetAndMetadata, Response, TopicIds};

/// The first version that can wait for open transactions (KIP-447).
const STABLE_OFFSETS: i16 = 7;
/// The first version that takes several groups (KIP-709).
const SEVERAL_GROUPS: i16 = 8;
/// The first version that carries the member id and epoch (KIP-848).
const MEMBER_EPOCHS: i16 = 9;

/// The partitions of each topic, by its name or id.
type Topics<K> = BTreeMap<K, Vec<i32>>;

/// What one response contains, or why there is none.
type OffsetFetchResult = Result<Result<Fetched, ErrorCode>, WireError>;

pub(super) struct OffsetFetchSender<'a> {
    pub(super) client: &'a ControlClient,
    pub(super) identity: Option<&'a Identity>,
    pub(super) config: &'a GroupConfig,
    pub(super) limit: Duration,
}

impl OffsetFetchSender<'_> {
    /// Requests the offsets of `partitions`, or of all. A request carries either ids or names, so
    /// this may take two.
    pub(super) async fn send(
        &self,
        partitions: Option<Vec<TopicPartition>>,
        ids: &TopicIds,
    ) -> Result<Response, WireError> {
        let Some(partitions) = partitions else {
            return self.by_name(None).await.map(Response::OffsetFetch);
        };
        let has_ids = self.client.can_fetch_offsets_by_topic_id();
        let mut identified = Topics::new();
        let mut named = Topics::new();
        for name in partitions {
            let indexes = match ids.get(name.topic()) {
                Some(id) if has_ids => identified.entry(*id).or_default(),
                _ => named.entry(name.shared_topic()).or_default(),
            };
            indexes.push(name.partition());
        }
        let fetched = if identified.is_empty() {
            self.by_name(Some(named)).await?
        } else if named.is_empty() {
            self.by_id(identified, ids).await?
        } else {
            // Both are sent at once, so that no JoinGroup request can block the second.
            let (by_id, by_name) =
                tokio::join!(self.by_id(identified, ids), self.by_name(Some(named)));
            match (by_id?, by_name?) {
                (Ok(mut fetched), Ok(others)) => {
                    fetched.extend(others);
                    Ok(fetched)
                }
                (Err(code), _) | (_, Err(code)) => Err(code),
            }
        };
        Ok(Response::OffsetFetch(fetched))
    }

    async fn by_id(&self, topics: Topics<Uuid>, ids: &TopicIds) -> OffsetFetchResult {
        let topics = topics.into_iter().map(|(id, indexes)| {
            OffsetFetchRequestTopics::default()
                .with_topic_id(id)
                .with_partition_indexes(indexes)
        });
        let request = self.of_one_group(Some(topics.collect()), self.identity);
        let response = self
            .client
            .fetch_offsets_by_topic_id(&request, self.limit)
            .await?;
        let names: BTreeMap<_, _> = ids.iter().map(|(name, id)| (id, name)).collect();
        Ok(of_first_group(response, |topic| {
            names.get(&topic.topic_id).copied().cloned()
        }))
    }

    async fn by_name(&self, topics: Option<Topics<Arc<str>>>) -> OffsetFetchResult {
        let version = self.client.version::<OffsetFetchRequest>()?;
        let topics = topics.map(|topics| {
            topics
                .into_iter()
                .map(|(name, indexes)| (TopicName(text(&name)), indexes))
        });
        if version < SEVERAL_GROUPS {
            let topic = |(name, indexes)| {
                OffsetFetchRequestTopic::default()
                    .with_name(name)
                    .with_partition_indexes(indexes)
            };
            let request = OffsetFetchRequest::default()
                .with_group_id(group(self.config))
                .with_topics(topics.map(|topics| topics.map(topic).collect()))
                .with_require_stable(version >= STABLE_OFFSETS);
            let response = self
                .client
                .call_version(version, &request, self.limit)
                .await?;
            return Ok(of_only_group(response));
        }
        let topic = |(name, indexes)| {
            OffsetFetchRequestTopics::default()
                .with_name(name)
                .with_partition_indexes(indexes)
        };
        let topics = topics.map(|topics| topics.map(topic).collect());
        let identity = if version >= MEMBER_EPOCHS {
            self.identity
        } else {
            None
        };
        let request = self.of_one_group(topics, identity);
        let response = self
            .client
            .call_version(version, &request, self.limit)
            .await?;
        Ok(of_first_group(response, |topic| {
            Some(topic.name.as_str().into())
        }))
    }

    fn of_one_group(
        &self,
        topics: Option<Vec<OffsetFetchRequestTopics>>,
        identity: Option<&Identity>,
    ) -> OffsetFetchRequest {
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(group(self.config))
            .with_member_id(identity.map(|identity| text(&identity.member_id)))
            .with_member_epoch(identity.map_or(-1, |identity| identity.epoch))
            .with_topics(topics);
        OffsetFetchRequest::default()
            .with_groups(vec![group])
            .with_require_stable(true)
    }
}

fn of_only_group(response: OffsetFetchResponse) -> Result<Fetched, ErrorCode> {
    checked(response.error_code)?;
    let mut fetched = Fetched::new();
    for topic in response.topics {
        let name: Arc<str> = topic.name.as_str().into();
        fetched.extend(topic.partitions.into_iter().map(|found| {
            let offset = found.committed_offset;
            let epoch = found.committed_leader_epoch;
            (
                TopicPartition::new(Arc::clone(&name), found.partition_index),
                checked(found.error_code).map(|()| committed(offset, epoch, found.metadata)),
            )
        }));
    }
    Ok(fetched)
}

fn of_first_group(
    response: OffsetFetchResponse,
    name_of: impl Fn(&OffsetFetchResponseTopics) -> Option<Arc<str>>,
) -> Result<Fetched, ErrorCode> {
    let group = response.groups.into_iter().next();
    let group = group.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    checked(group.error_code)?;
    let mut fetched = Fetched::new();
    for topic in group.topics {
        let Some(name) = name_of(&topic) else {
            continue;
        };
        fetched.extend(topic.partitions.into_iter().map(|found| {
            let offset = found.committed_offset;
            let epoch = found.committed_leader_epoch;
            (
                TopicPartition::new(Arc::clone(&name), found.partition_index),
                checked(found.error_code).map(|()| committed(offset, epoch, found.metadata)),
            )
        }));
    }
    Ok(fetched)
}

/// An offset of -1 means that none is committed.
fn committed(offset: i64, epoch: i32, metadata: Option<StrBytes>) -> Option<OffsetAndMetadata> {
    (offset >= 0).then(|| OffsetAndMetadata {
        offset,
        leader_epoch: (epoch >= 0).then_some(epoch),
        metadata: metadata.unwrap_or_default().as_str().to_owned(),
    })
}
