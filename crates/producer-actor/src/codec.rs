//! Sends the machine's Metadata, InitProducerId and Produce requests, and converts their responses.

mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    ApiKey, BrokerId, InitProducerIdRequest, InitProducerIdResponse, MetadataRequest,
    ProduceResponse, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes, VersionRange};
use kafka_types::{Address, ErrorCode, NodeId, TopicPartition};
use kafka_wire::control::ControlClient;

pub(crate) use self::transactions::coordinate;
use crate::machine::{
    Leaders, Metadata, Outgoing, Produced, ProducerId, Protocol, Rejection, Wire,
};
use crate::{ProduceError, ProducerConfig, Written};

/// Version 4 introduced `allow_auto_topic_creation`.
pub(crate) const METADATA_VERSIONS: VersionRange = versions(4, 13);

/// The leader epoch of a partition that a Metadata response omits.
const NO_LEADER_EPOCH: i32 = -1;

/// The Produce version of Kafka 2.4. Earlier brokers give two error codes a wider meaning.
const KAFKA_2_4: i16 = 8;

pub(crate) const fn versions(min: i16, max: i16) -> VersionRange {
    VersionRange { min, max }
}

/// Version 3 introduced v2 batches, and version 13 replaces topic names with ids. In a transaction,
/// version 12 selects protocol version 2.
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

/// A duration for a field of a request, limited to the largest value that the field can have.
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

/// Sends a request in the highest version that both sides support. The time for which it waits
/// behind batches that advance does not count against its `timeout`.
pub(crate) async fn call<R: Request<Response: Send + 'static>>(
    client: &ControlClient,
    (api, ours): (ApiKey, VersionRange),
    request: R,
    timeout: Duration,
) -> Wire<R::Response> {
    let version = client.versions().choose(api, ours)?;
    client.pipeline(version, &request, timeout).await
}

/// Requests the brokers and the leaders of `topics`. `check` receives the cluster's id.
pub(crate) async fn metadata(
    client: &ControlClient,
    topics: &BTreeSet<Arc<str>>,
    auto_create: bool,
    timeout: Duration,
) -> Wire<Metadata> {
    let topics = topics
        .iter()
        .map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.collect()))
        .with_allow_auto_topic_creation(auto_create);
    let api = (ApiKey::Metadata, METADATA_VERSIONS);
    let response = call(client, api, request, timeout).await?;
    let brokers = response
        .brokers
        .iter()
        .filter_map(|it| broker(it.node_id, &it.host, it.port));
    let topics = response
        .topics
        .iter()
        .filter_map(|topic| Some((topic.name.as_ref()?.as_str().into(), leaders(topic))));
    Ok(Metadata {
        brokers: brokers.collect(),
        topics: topics.collect(),
    })
}

/// A broker's id and address; `None` if the port is not valid.
pub(crate) fn broker(id: BrokerId, host: &str, port: i32) -> Option<(NodeId, Address)> {
    Some((NodeId(id.0), Address::new(host, port.try_into().ok()?)))
}

/// Converts a topic of a Metadata response. Its partitions may be listed in any order. The protocol
/// uses a negative id for no leader, and the nil UUID for no topic id.
fn leaders(topic: &MetadataResponseTopic) -> Result<Leaders, ErrorCode> {
    let code = ErrorCode(topic.error_code);
    if !code.is_ok() {
        return Err(code);
    }
    let mut leaders = vec![(None, NO_LEADER_EPOCH); topic.partitions.len()];
    for partition in &topic.partitions {
        if let Ok(index) = usize::try_from(partition.partition_index)
            && let Some(leader) = leaders.get_mut(index)
        {
            let node = Some(NodeId(partition.leader_id.0)).filter(|node| node.0 >= 0);
            *leader = (node, partition.leader_epoch);
        }
    }
    Ok(Leaders {
        id: Some(topic.topic_id).filter(|id| !id.is_nil()),
        nodes: leaders,
    })
}

/// Requests a producer id without a transactional id. The inner error is the error code in the
/// broker's response.
pub(crate) async fn producer_id(
    client: &ControlClient,
    timeout: Duration,
) -> Wire<Result<ProducerId, ErrorCode>> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(i32::MAX);
    let api = (ApiKey::InitProducerId, versions(0, 5));
    Ok(assigned(&call(client, api, request, timeout).await?))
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

/// Sends a Produce request. It is queued on the connection before this function returns, so that
/// requests keep their order.
pub(crate) fn produce(
    client: &ControlClient,
    batches: Vec<Outgoing>,
    protocol: Option<Protocol>,
    config: &ProducerConfig,
) -> impl Future<Output = Wire<Produced>> + use<> {
    let batches = batches.into_iter().map(|(partition, fields, mut parts)| {
        parts.insert(0, Bytes::copy_from_slice(&fields.header(&parts)));
        (partition, parts)
    });
    let id = config.transactions.as_ref().map(|it| &*it.id);
    let timeout = config.request_timeout;
    let limit = config.silence_limit();
    let send =
        |version| client.produce(version, id, config.acks, batches.collect(), timeout, limit);
    let version = client
        .versions()
        .choose(ApiKey::Produce, produce_versions(protocol));
    let sent = version.map(|version| (version, send(version)));
    async move {
        let (version, response) = sent?;
        Ok(produced(response.await?, version))
    }
}

/// Converts a Produce response. The meaning of some error codes depends on the request's `version`.
fn produced(response: ProduceResponse, version: i16) -> Produced {
    let mut partitions = BTreeMap::new();
    for topic in &response.responses {
        let name: Arc<str> = topic.name.as_str().into();
        for partition in &topic.partition_responses {
            let key = TopicPartition::new(Arc::clone(&name), partition.index);
            partitions.insert(key, result_of(&name, partition, version));
        }
    }
    let hinted = response.node_endpoints.iter();
    let brokers = hinted.filter_map(|it| broker(it.node_id, &it.host, it.port));
    Produced {
        partitions,
        brokers: brokers.collect(),
        throttle: Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0)),
    }
}

/// Converts one partition's response into the place of its batch's first record, or into the
/// rejection of the batch.
fn result_of(
    topic: &Arc<str>,
    response: &PartitionProduceResponse,
    version: i16,
) -> Result<Written, Box<Rejection>> {
    let written = |offset| Written {
        partition: response.index,
        offset,
        timestamp: response.log_append_time_ms,
    };
    let (code, reason) = match ErrorCode(response.error_code) {
        ErrorCode::NONE => {
            let offset = (response.base_offset >= 0).then_some(response.base_offset);
            return Ok(written(offset));
        }
        // An earlier attempt is in the log, but the broker no longer knows its offset.
        ErrorCode::DUPLICATE_SEQUENCE_NUMBER => return Ok(written(None)),
        // The partition may have left the broker after the append. If the topic is missing, the
        // next lookup shows that.
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if version < KAFKA_2_4 => (
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Some("this broker reports it as UNKNOWN_TOPIC_OR_PARTITION"),
        ),
        // Since KIP-467, this code means only damage in transit, which a retry cures.
        ErrorCode::CORRUPT_MESSAGE if version < KAFKA_2_4 => (
            ErrorCode::INVALID_RECORD,
            Some("this broker reports it as CORRUPT_MESSAGE"),
        ),
        code => (code, response.error_message.as_deref()),
    };
    let mut rejection = Rejection::of(ProduceError::from_code(topic, code, reason));
    if rejection.error.is_caused_by_record() {
        for record in &response.record_errors {
            let Ok(position) = usize::try_from(record.batch_index) else {
                continue;
            };
            let record_reason = record.batch_index_error_message.as_deref();
            let error = ProduceError::from_code(topic, code, record_reason.or(reason));
            rejection.records.insert(position, error);
        }
    }
    // The broker names the partition's new leader if it knows one (KIP-951).
    let hint = &response.current_leader;
    if hint.leader_id.0 >= 0 {
        rejection.leader = Some((NodeId(hint.leader_id.0), hint.leader_epoch));
    }
    Err(rejection)
}
