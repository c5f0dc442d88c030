//! Adds partitions to a topic, and finds their leaders.

use std::cell::OnceCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{ApiKey, CreatePartitionsRequest, TopicName};
use kafka_types::{ErrorCode, Peer};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::client::ClusterMetadata;
use super::{ClusterClient, Connection, RequestError, text};
use crate::unavailable::report_after;

/// The interval of lookups while a change has yet to reach a broker.
const PROPAGATION_POLL: Duration = Duration::from_millis(200);

/// The topic that a call has found first. CreatePartitions and DeleteRecords have only its name, so
/// the client must keep a retry from changing a new topic of that name.
#[derive(Debug)]
pub struct PinnedTopic<'a> {
    name: &'a str,
    id: OnceCell<Uuid>,
}

impl<'a> PinnedTopic<'a> {
    /// A topic that has not been looked up yet.
    pub const fn new(name: &'a str) -> Self {
        Self {
            name,
            id: OnceCell::new(),
        }
    }

    /// The topic's partitions, each with its leader if it has one.
    pub fn leaders(
        &self,
        metadata: &ClusterMetadata,
    ) -> Result<BTreeMap<i32, Option<Peer>>, RequestError> {
        let leaders = self.partitions(metadata)?.iter().map(|partition| {
            let leader = metadata.cluster.peer(partition.leader_id.0);
            (partition.partition_index, leader)
        });
        Ok(leaders.collect())
    }

    /// Fails if the response has another topic by this name, or none.
    pub fn confirm(&self, metadata: &ClusterMetadata) -> Result<(), RequestError> {
        self.partitions(metadata).map(drop)
    }

    fn partitions<'m>(
        &self,
        metadata: &'m ClusterMetadata,
    ) -> Result<&'m [MetadataResponsePartition], RequestError> {
        let topic = metadata.topic(self.name)?;
        RequestError::check(ApiKey::Metadata, topic.error_code, None)?;
        // Brokers before Kafka 2.8 have no ids.
        if !topic.topic_id.is_nil() {
            let first_id = *self.id.get_or_init(|| topic.topic_id);
            if topic.topic_id != first_id {
                return Err(RequestError::TopicRecreated);
            }
        }
        Ok(&topic.partitions)
    }
}

impl ClusterClient {
    /// Grows a topic to `total` partitions. Returns `false` if it has exactly that many.
    pub async fn create_partitions(&self, topic: &str, total: i32) -> Result<bool, RequestError> {
        let entry = CreatePartitionsTopic::default()
            .with_name(TopicName(text(topic)?))
            .with_count(total)
            .with_assignments(None);
        let api = ApiKey::CreatePartitions;
        let topic = PinnedTopic::new(topic);
        self.retry(async || {
            let metadata = self.metadata(&[], false).await?;
            let controller = self.controller(&metadata).await?;
            // This fails for a recreated topic, and leaves a stalled broker with no change to apply
            // later.
            self.count_at(&controller, &topic).await?;
            let request = CreatePartitionsRequest::default()
                .with_topics(vec![entry.clone()])
                .with_timeout_ms(controller.timeout_ms());
            let response = controller.call(request).await?;
            let result = RequestError::only(api, response.results)?;
            if ErrorCode(result.error_code) == ErrorCode::INVALID_PARTITIONS
                && self.has_exactly(&controller, &topic, total).await?
            {
                return Ok(false);
            }
            RequestError::check(api, result.error_code, result.error_message.as_ref())?;
            Ok(true)
        })
        .await
    }

    /// INVALID_PARTITIONS stands for both as many partitions as the topic has, and fewer. If the
    /// broker lists fewer than `total`, it has yet to learn of the latest change.
    async fn has_exactly(
        &self,
        broker: &Connection,
        topic: &PinnedTopic<'_>,
        total: i32,
    ) -> Result<bool, RequestError> {
        let deadline = Instant::now() + report_after(self.config.api_timeout);
        loop {
            match self.count_at(broker, topic).await?.cmp(&total) {
                Ordering::Less if Instant::now() < deadline => sleep(PROPAGATION_POLL).await,
                order => return Ok(order.is_eq()),
            }
        }
    }

    async fn count_at(
        &self,
        broker: &Connection,
        topic: &PinnedTopic<'_>,
    ) -> Result<i32, RequestError> {
        let metadata = self.metadata_from(broker, &[topic.name], false).await?;
        let count = topic.partitions(&metadata)?.len();
        Ok(count.try_into().unwrap_or(i32::MAX))
    }
}
