//! Sends the machine's Metadata, InitProducerId and Produce requests, and converts their responses.

mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, InitProducerIdRequest, InitProducerIdResponse, MetadataRequest, ProduceRequest,
    ProduceResponse, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes, VersionRange};
use kafka_types::{Address, ErrorCode, NodeId, TopicPartition};
use kafka_wire::WireError;
use kafka_wire::control::ControlClient;

pub(crate) use self::transactions::coordinate;
use crate::ProduceError;
use crate::machine::{Batches, Leaders, Metadata, Produced, ProducerId, Protocol};

/// Version 4 introduced `allow_auto_topic_creation`.
pub(crate) const METADATA_VERSIONS: VersionRange = versions(4, 13);

/// The Produce version of Kafka 2.4. Earlier brokers give two error codes a wider meaning.
const KAFKA_2_4: i16 = 8;

const ACKS_ALL: i16 = -1;

pub(crate) const fn versions(min: i16, max: i16) -> VersionRange {
    VersionRange { min, max }
}

/// Version 3 introduced v2 batches, and version 13 replaces topic names with ids. In a transaction, version 12 selects
/// protocol version 2.
const fn produce_versions(protocol: Option<Protocol>) -> VersionRange {
    match protocol {
        None => versions(3, 12),
        Some(Protocol::V1) => versions(3, 11),
        Some(Protocol::V2) => versions(12, 12),
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

pub(crate) fn millis(duration: Duration) -> i32 {
    duration.as_millis().try_into().unwrap_or(i32::MAX)
}

/// Groups a request's entries by topic.
fn by_topic<'a, T>(
    entries: impl Iterator<Item = (&'a TopicPartition, T)>,
) -> impl Iterator<Item = (TopicName, Vec<T>)> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (partition, entry) in entries {
        topics.entry(partition.topic()).or_default().push(entry);
    }
    topics
        .into_iter()
        .map(|(name, entries)| (topic_name(name), entries))
}

pub(crate) async fn call<R: Request<Response: Send + 'static>>(
    client: &ControlClient,
    (api, ours): (ApiKey, VersionRange),
    request: R,
    timeout: Duration,
) -> Result<R::Response, WireError> {
    let version = client.versions().choose(api, ours)?;
    client.call_version(version, &request, timeout).await
}

pub(crate) async fn metadata(
    client: &ControlClient,
    topics: &BTreeSet<Arc<str>>,
    auto_create: bool,
    timeout: Duration,
) -> Result<Metadata, WireError> {
    let topics = topics
        .iter()
        .map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.collect()))
        .with_allow_auto_topic_creation(auto_create);
    let response = call(
        client,
        (ApiKey::Metadata, METADATA_VERSIONS),
        request,
        timeout,
    )
    .await?;
    let brokers = response.brokers.iter().filter_map(|broker| {
        let address = Address::new(&*broker.host, broker.port.try_into().ok()?);
        Some((NodeId(broker.node_id.0), address))
    });
    let topics = response
        .topics
        .iter()
        .filter_map(|topic| Some((topic.name.as_ref()?.as_str().into(), leaders(topic))));
    Ok(Metadata {
        brokers: brokers.collect(),
        topics: topics.collect(),
    })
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
    Ok(Leaders {
        id: Some(topic.topic_id).filter(|id| !id.is_nil()),
        nodes: leaders,
    })
}

/// Requests a producer id without a transactional id. The inner error is the response's.
pub(crate) async fn producer_id(
    client: &ControlClient,
    timeout: Duration,
) -> Result<Result<ProducerId, ErrorCode>, WireError> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(i32::MAX);
    let response = call(
        client,
        (ApiKey::InitProducerId, versions(0, 5)),
        request,
        timeout,
    )
    .await?;
    Ok(assigned(&response))
}

fn assigned(response: &InitProducerIdResponse) -> Result<ProducerId, ErrorCode> {
    valid_id(
        response.error_code,
        response.producer_id.0,
        response.producer_epoch,
    )
}

/// The producer id in a response. A negative one would silently turn off the broker's checks.
const fn valid_id(error_code: i16, id: i64, epoch: i16) -> Result<ProducerId, ErrorCode> {
    match ErrorCode(error_code) {
        ErrorCode::NONE if id >= 0 && epoch >= 0 => Ok(ProducerId { id, epoch }),
        ErrorCode::NONE => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        code => Err(code),
    }
}

/// Queues the request before it returns, so that requests keep their order.
pub(crate) fn produce(
    client: &ControlClient,
    batches: Batches,
    timeout: Duration,
) -> impl Future<Output = Result<Produced, WireError>> + use<> {
    let partitions = batches.partitions.iter().map(|(partition, batch)| {
        let data = PartitionProduceData::default().with_index(partition.partition());
        (partition, data.with_records(Some(batch.clone())))
    });
    let topics = by_topic(partitions).map(|(name, partitions)| {
        TopicProduceData::default()
            .with_name(name)
            .with_partition_data(partitions)
    });
    let (id, protocol) = batches.transaction.unzip();
    let request = ProduceRequest::default()
        .with_transactional_id(id.map(|id| text(&id).into()))
        .with_acks(ACKS_ALL)
        .with_timeout_ms(millis(timeout))
        .with_topic_data(topics.collect());
    let version = client
        .versions()
        .choose(ApiKey::Produce, produce_versions(protocol));
    let sent = version.map(|version| (version, client.pipeline(version, &request, timeout)));
    async move {
        let (version, response) = sent?;
        Ok(produced(response.await?, version))
    }
}

fn produced(response: ProduceResponse, version: i16) -> Produced {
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
                ErrorCode::NONE => Ok(Some(partition.base_offset).filter(|offset| *offset >= 0)),
                ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Ok(None),
                // The partition may have left the broker after the append. If the topic is missing, the next lookup shows that.
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if version < KAFKA_2_4 => {
                    let reason = Some("this broker reports it as UNKNOWN_TOPIC_OR_PARTITION");
                    Err(ProduceError::from_code(
                        &name,
                        ErrorCode::NOT_LEADER_OR_FOLLOWER,
                        reason,
                    ))
                }
                // Since KIP-467, this code means only damage in transit, which a retry cures.
                ErrorCode::CORRUPT_MESSAGE if version < KAFKA_2_4 => {
                    let reason = Some("this broker reports it as CORRUPT_MESSAGE");
                    Err(ProduceError::from_code(
                        &name,
                        ErrorCode::INVALID_RECORD,
                        reason,
                    ))
                }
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
