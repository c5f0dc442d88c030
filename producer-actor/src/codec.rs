//! Converts between the machine's types and Metadata and Produce messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::VersionRange;
use kafka_types::{Address, ErrorCode, NodeId, TopicPartition};
use record_batch::encode::{BatchFields, put_record};

use crate::machine::{Batches, Leaders, Metadata, Produced};
use crate::{Message, ProduceError};

/// Version 3 introduced v2 batches; version 13 replaces topic names with ids.
pub(crate) const PRODUCE_VERSIONS: VersionRange = VersionRange { min: 3, max: 12 };

/// Version 4 introduced `allow_auto_topic_creation`.
pub(crate) const METADATA_VERSIONS: VersionRange = VersionRange { min: 4, max: 13 };

const ACKS_ALL: i16 = -1;

fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}

pub(crate) fn metadata_request(topics: &BTreeSet<Arc<str>>, auto_create: bool) -> MetadataRequest {
    let topics = topics
        .iter()
        .map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    MetadataRequest::default()
        .with_topics(Some(topics.collect()))
        .with_allow_auto_topic_creation(auto_create)
}

pub(crate) fn metadata(response: MetadataResponse) -> Metadata {
    let brokers = response.brokers.iter().filter_map(|broker| {
        let address = Address::new(&*broker.host, broker.port.try_into().ok()?);
        Some((NodeId(broker.node_id.0), address))
    });
    let topics = response
        .topics
        .iter()
        .filter_map(|topic| Some((topic.name.as_ref()?.as_str().into(), leaders(topic))));
    Metadata {
        brokers: brokers.collect(),
        topics: topics.collect(),
    }
}

fn leaders(topic: &MetadataResponseTopic) -> Result<Leaders, ErrorCode> {
    let code = ErrorCode(topic.error_code);
    if !code.is_ok() {
        return Err(code);
    }
    let mut leaders = vec![None; topic.partitions.len()];
    for partition in &topic.partitions {
        if let Ok(index) = usize::try_from(partition.partition_index)
            && let Some(leader) = leaders.get_mut(index)
        {
            *leader = Some(NodeId(partition.leader_id.0)).filter(|node| node.0 >= 0);
        }
    }
    Ok(leaders)
}

pub(crate) fn produce_request(
    batches: &Batches,
    timestamp: i64,
    timeout: Duration,
) -> ProduceRequest {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (partition, messages) in batches {
        let data = PartitionProduceData::default()
            .with_index(partition.partition())
            .with_records(Some(batch(messages, timestamp)));
        topics.entry(partition.topic()).or_default().push(data);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        TopicProduceData::default()
            .with_name(topic_name(name))
            .with_partition_data(partitions)
    });
    ProduceRequest::default()
        .with_acks(ACKS_ALL)
        .with_timeout_ms(timeout.as_millis().try_into().unwrap_or(i32::MAX))
        .with_topic_data(topics.collect())
}

fn batch(messages: &[Message], timestamp: i64) -> Bytes {
    let mut fields = BatchFields::default();
    (fields.base_timestamp, fields.max_timestamp) = (timestamp, timestamp);
    let mut records = Vec::with_capacity(messages.iter().map(Message::size).sum());
    for (delta, message) in (0..).zip(messages) {
        let (key, value) = (message.key.as_deref(), message.value.as_deref());
        put_record(&mut records, 0, delta, key, value, &message.headers);
        (fields.last_offset_delta, fields.record_count) = (delta, delta + 1);
    }
    fields.encode(&records)
}

pub(crate) fn produced(response: ProduceResponse) -> Produced {
    let mut partitions = BTreeMap::new();
    for topic in &response.responses {
        let name: Arc<str> = topic.name.as_str().into();
        for partition in &topic.partition_responses {
            let of_record = partition
                .record_errors
                .iter()
                .find_map(|error| error.batch_index_error_message.as_deref());
            let reason = of_record.or(partition.error_message.as_deref());
            let result = match ErrorCode(partition.error_code) {
                ErrorCode::NONE => Ok(()),
                code => Err(ProduceError::from_code(&name, code, reason)),
            };
            partitions.insert(
                TopicPartition::new(Arc::clone(&name), partition.index),
                result,
            );
        }
    }
    let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
    Produced {
        partitions,
        throttle,
    }
}
