//! Creates, deletes and looks up topics.

use std::collections::BTreeMap;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::Message;
use kafka_types::ErrorCode;
use uuid::Uuid;

use super::client::METADATA;
use super::{ClusterClient, Connection, RequestError, text};
use crate::codec;
use crate::listing::{self, TopicList};
use crate::request_queue::RequestedTopics;

/// The first version of DeleteTopics that accepts topic ids (KIP-516).
const DELETE_BY_ID: i16 = 6;

/// A topic to create.
///
/// ```
/// # use metadata_actor::admin::NewTopic;
/// let topic = NewTopic::new("orders", 12).replication_factor(3).set("min.insync.replicas", "2");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewTopic {
    name: String,
    partitions: i32,
    replication_factor: i16,
    configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// A topic with the broker's default replication factor and settings. -1 selects its default
    /// partition count too.
    pub fn new(name: &str, partitions: i32) -> Self {
        Self {
            name: name.to_owned(),
            partitions,
            replication_factor: -1,
            configs: BTreeMap::new(),
        }
    }

    /// The number of replicas. Brokers before Kafka 2.4 have no default.
    #[must_use]
    pub const fn replication_factor(mut self, factor: i16) -> Self {
        self.replication_factor = factor;
        self
    }

    /// Sets a topic configuration, such as `retention.ms`.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.configs.insert(key.to_owned(), value.to_owned());
        self
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl ClusterClient {
    /// Creates a topic. Returns `false` if it exists.
    pub async fn create_topic(&self, topic: &NewTopic) -> Result<bool, RequestError> {
        let configs = topic.configs.iter().map(|(key, value)| {
            Ok(CreatableTopicConfig::default()
                .with_name(text(key)?)
                .with_value(Some(text(value)?)))
        });
        let entry = CreatableTopic::default()
            .with_name(TopicName(text(&topic.name)?))
            .with_num_partitions(topic.partitions)
            .with_replication_factor(topic.replication_factor)
            .with_configs(configs.collect::<Result<_, RequestError>>()?);
        let api = ApiKey::CreateTopics;
        self.retry(async || {
            let metadata = self.metadata(&[], false).await?;
            let controller = self.controller(&metadata).await?;
            let request = CreateTopicsRequest::default()
                .with_topics(vec![entry.clone()])
                .with_timeout_ms(controller.timeout_ms());
            let response = controller.call(request).await?;
            let result = RequestError::only(api, response.topics)?;
            if ErrorCode(result.error_code) == ErrorCode::TOPIC_ALREADY_EXISTS {
                let message = result.error_message.as_deref();
                if !self
                    .is_being_deleted(&controller, &topic.name, message)
                    .await?
                {
                    return Ok(false);
                }
            }
            RequestError::check(api, result.error_code, result.error_message.as_ref())?;
            Ok(true)
        })
        .await
    }

    /// With ZooKeeper, TOPIC_ALREADY_EXISTS also stands for an unfinished deletion. Not every
    /// release has a `message` for that case, but such a topic is missing from the metadata. So is
    /// a very new one, which a retry then finds.
    async fn is_being_deleted(
        &self,
        controller: &Connection,
        topic: &str,
        message: Option<&str>,
    ) -> Result<bool, RequestError> {
        if message.is_some_and(|message| message.contains("marked for deletion")) {
            return Ok(true);
        }
        let metadata = self.metadata_from(controller, &[topic], false).await?;
        let found = metadata.topic(topic)?;
        Ok(ErrorCode(found.error_code) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// Deletes a topic. Returns `false` if it does not exist.
    ///
    /// Kafka applies a request even after its connection has closed, so any request can meet a new
    /// topic of the same name. Each therefore has the topic's id, if that is known.
    pub async fn delete_topic(&self, topic: &str) -> Result<bool, RequestError> {
        let name = TopicName(text(topic)?);
        // The topic that an earlier request may have deleted. A retry must not delete its
        // successor.
        let mut in_doubt = None;
        // The ids that the controller does not know, although the metadata has had them.
        let mut stale = Vec::new();
        self.retry(async || {
            let metadata = self.metadata(&[], false).await?;
            let controller = self.controller(&metadata).await?;
            loop {
                // A broker that has stalled fails this lookup, and so is left with no deletion to
                // apply later.
                let metadata = self.metadata_from(&controller, &[topic], false).await?;
                let found = metadata.topic(topic).ok().map(|topic| topic.topic_id);
                let usable = found.filter(|id| !id.is_nil() && !stale.contains(id));
                let id = in_doubt.or(usable);
                let Err(error) = request_deletion(&controller, &name, id).await else {
                    return Ok(true);
                };
                match (error.code(), id) {
                    (Some(ErrorCode::UNKNOWN_TOPIC_ID), Some(id)) if in_doubt.is_none() => {
                        stale.push(id)
                    }
                    (
                        Some(ErrorCode::UNKNOWN_TOPIC_ID | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
                        _,
                    ) => return Ok(false),
                    // These precede the deletion. If a KRaft controller resigns later, the
                    // forwarding broker retries by itself.
                    (Some(ErrorCode::NOT_CONTROLLER | ErrorCode::THROTTLING_QUOTA_EXCEEDED), _) => {
                        return Err(error);
                    }
                    _ => {
                        in_doubt = id;
                        return Err(error);
                    }
                }
            }
        })
        .await
    }

    /// Requests all topics that the client may describe.
    pub async fn list_topics(&self) -> Result<TopicList, RequestError> {
        let api = ApiKey::Metadata;
        self.retry(async || {
            let broker = self.any_broker().await?;
            let version = broker.version(api, METADATA)?;
            let request = MetadataRequest::default()
                .with_topics(None)
                .with_allow_auto_topic_creation(false);
            let response = broker.call_version(version, request).await?;
            let view = codec::view(response, &RequestedTopics::All, version)
                .map_err(|code| RequestError::rejected(api, code))?;
            // A broker that is starting knows no topics yet.
            if view.brokers.is_empty() {
                return Err(RequestError::NO_BROKER);
            }
            Ok(listing::list(&view.topics).topics)
        })
        .await
    }

    /// Requests a topic's number of partitions. With `auto_create`, the broker may create the
    /// topic.
    pub async fn partition_count(
        &self,
        topic: &str,
        auto_create: bool,
    ) -> Result<usize, RequestError> {
        self.retry(async || {
            let metadata = self.metadata(&[topic], auto_create).await?;
            let topic = metadata.topic(topic)?;
            RequestError::check(ApiKey::Metadata, topic.error_code, None)?;
            Ok(topic.partitions.len())
        })
        .await
    }
}

/// Sends one DeleteTopics request, with `id` if the controller accepts ids.
async fn request_deletion(
    controller: &Connection,
    name: &TopicName,
    id: Option<Uuid>,
) -> Result<(), RequestError> {
    let api = ApiKey::DeleteTopics;
    let version = controller.version(api, DeleteTopicsRequest::VERSIONS)?;
    let request = DeleteTopicsRequest::default().with_timeout_ms(controller.timeout_ms());
    let entry = DeleteTopicState::default();
    let request = match id {
        _ if version < DELETE_BY_ID => request.with_topic_names(vec![name.clone()]),
        Some(id) => request.with_topics(vec![entry.with_name(None).with_topic_id(id)]),
        None => request.with_topics(vec![entry.with_name(Some(name.clone()))]),
    };
    let response = controller.call_version(version, request).await?;
    let result = RequestError::only(api, response.responses)?;
    RequestError::check(api, result.error_code, result.error_message.as_ref())
}
