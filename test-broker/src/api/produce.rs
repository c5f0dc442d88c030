use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::messages::{BrokerId, ProduceRequest, ProduceResponse};
use record_batch::BatchHeader;

use super::{RequestContext, text};
use crate::clock::client_time;
use crate::cluster::Cluster;
use crate::log::{AppendError, is_transactional, is_zstd};
use crate::transactions::{Participant, Producer, Protocol};

/// The first version that reports the current leader along with a leadership error (KIP-951).
const LEADER_HINTS: i16 = 10;
/// The first version whose response carries error messages, and names invalid records (KIP-467).
const ERROR_MESSAGES: i16 = 8;
/// The first version that allows zstd (KIP-110).
const ZSTD: i16 = 7;
/// The first version that knows TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 11;
/// The first version that adds its partitions to the transaction (KIP-890).
const TRANSACTIONS_V2: i16 = 12;
/// `add.partitions.to.txn.retry.backoff.max.ms`.
const MAX_HOLD: Duration = Duration::from_millis(100);

/// Until when a leader holds this request back. In transaction version 2 it waits briefly for the
/// markers of the previous transaction, which spares the client a CONCURRENT_TRANSACTIONS.
pub(crate) fn held_until(
    cluster: &Cluster,
    request: &ProduceRequest,
    version: i16,
    now: Duration,
) -> Option<Duration> {
    let id = request
        .transactional_id
        .as_ref()
        .filter(|_| version >= TRANSACTIONS_V2)?;
    let due = cluster.transactions.get(id)?.markers_due()?;
    Some(due.min(now + MAX_HOLD))
}

/// Appends batches. Replication is instant, so `acks=1` and `acks=all` behave alike.
pub(super) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ProduceRequest,
) -> ProduceResponse {
    // Transactional records require a transactional id.
    let unauthorized = request.transactional_id.is_none() && has_transactional_records(request);
    let id = request
        .transactional_id
        .as_ref()
        .map_or("", |id| id.as_str());
    let mut leaders = BTreeSet::new();
    let topics = merged(&request.topic_data);
    let mut responses = Vec::with_capacity(topics.len());
    for topic in &topics {
        let partitions = match topic_name(cluster, topic) {
            _ if !(-1..=1).contains(&request.acks) => {
                fail_all(topic, ResponseError::InvalidRequiredAcks)
            }
            _ if unauthorized => fail_all(topic, ResponseError::TransactionalIdAuthorizationFailed),
            Some(name) => append_all(cluster, context, id, &name, topic, &mut leaders),
            None => fail_all(topic, ResponseError::UnknownTopicId),
        };
        responses.push(
            TopicProduceResponse::default()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_partition_responses(partitions),
        );
    }
    ProduceResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_responses(responses)
        .with_node_endpoints(endpoints(cluster, &leaders))
}

/// Merges repeated topics and partitions. As in Kafka, which builds a map from the request, a
/// partition's last entry wins.
fn merged(topics: &[TopicProduceData]) -> Vec<TopicProduceData> {
    let mut merged: Vec<TopicProduceData> = Vec::with_capacity(topics.len());
    let mut topic_places = HashMap::new();
    let mut partition_places = HashMap::new();
    for topic in topics {
        let key = (&topic.name, topic.topic_id);
        let place = *topic_places.entry(key).or_insert(merged.len());
        if place == merged.len() {
            let empty = TopicProduceData::default().with_name(topic.name.clone());
            merged.push(empty.with_topic_id(topic.topic_id));
        }
        let Some(entry) = merged.get_mut(place) else {
            continue;
        };
        for data in &topic.partition_data {
            let next = entry.partition_data.len();
            let place = *partition_places.entry((key, data.index)).or_insert(next);
            match entry.partition_data.get_mut(place) {
                Some(earlier) => earlier.clone_from(data),
                None => entry.partition_data.push(data.clone()),
            }
        }
    }
    merged
}

pub(super) fn has_error(response: &ProduceResponse) -> bool {
    let partitions = response
        .responses
        .iter()
        .flat_map(|t| &t.partition_responses);
    partitions.into_iter().any(|p| p.error_code != 0)
}

fn has_transactional_records(request: &ProduceRequest) -> bool {
    let data = request
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data);
    data.filter_map(|data| data.records.as_ref())
        .any(|records| is_transactional(records))
}

fn topic_name(cluster: &Cluster, topic: &TopicProduceData) -> Option<String> {
    if topic.topic_id.is_nil() {
        return Some(topic.name.to_string());
    }
    let name = cluster.topics.name_of(topic.topic_id);
    name.map(|name| name.to_string())
}

fn failed(index: i32, error: ResponseError) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(error.code())
        .with_base_offset(-1)
        .with_log_append_time_ms(-1)
        .with_log_start_offset(-1)
}

fn fail_all(topic: &TopicProduceData, error: ResponseError) -> Vec<PartitionProduceResponse> {
    let partitions = topic.partition_data.iter();
    partitions.map(|data| failed(data.index, error)).collect()
}

fn append_all(
    cluster: &mut Cluster,
    context: &RequestContext,
    transactional_id: &str,
    name: &str,
    topic: &TopicProduceData,
    leaders: &mut BTreeSet<i32>,
) -> Vec<PartitionProduceResponse> {
    let mut responses = Vec::with_capacity(topic.partition_data.len());
    for data in &topic.partition_data {
        let forced = context.forced_at(name, data.index);
        if let Some(forced) = forced.filter(|forced| !forced.after_applying) {
            responses.push(failed(data.index, forced.error));
            continue;
        }
        let records = data.records.clone().unwrap_or_default();
        let appended = append(
            cluster,
            context,
            transactional_id,
            name,
            data.index,
            &records,
        );
        let response = match forced {
            Some(forced) => failed(data.index, forced.error),
            None => appended,
        };
        if response.current_leader.leader_id.0 >= 0 {
            leaders.insert(response.current_leader.leader_id.0);
        }
        responses.push(response);
    }
    responses
}

fn append(
    cluster: &mut Cluster,
    context: &RequestContext,
    transactional_id: &str,
    name: &str,
    index: i32,
    records: &Bytes,
) -> PartitionProduceResponse {
    if let Err(error) = cluster.topics.authorize(name) {
        return failed(index, error);
    }
    let unknown = failed(index, ResponseError::UnknownTopicOrPartition);
    let Some(topic) = cluster.topics.get(name) else {
        return unknown;
    };
    let now = cluster.settings.clock.now();
    let limits = (topic.config).produce_limits(now, client_time(cluster.started, context.now));
    let id = (topic.id, index);
    let Some(partition) = topic.partition(index) else {
        return unknown;
    };
    if let Err(error) = partition.check_access(context.node, -1, true) {
        let mut response = failed(index, error);
        if context.version >= LEADER_HINTS {
            response.current_leader = LeaderIdAndEpoch::default()
                .with_leader_id(BrokerId(partition.leader.unwrap_or(-1)))
                .with_leader_epoch(partition.leader_epoch);
        }
        return response;
    }
    let log_start_offset = partition.log.log_start_offset();
    let reject = |error: AppendError| {
        tracing::debug!(topic = name, partition = index, %error, "batch rejected");
        let mut rejected = failed(index, error.response_error());
        if context.version >= ERROR_MESSAGES {
            rejected.error_message = error.message().map(|message| text(&message));
            rejected.record_errors = Vec::from_iter(error.records().iter().map(|record| {
                BatchIndexAndErrorMessage::default()
                    .with_batch_index(record.index)
                    .with_batch_index_error_message(Some(text(&record.message)))
            }));
        }
        match error.reports_log_start() {
            true => rejected.with_log_start_offset(log_start_offset),
            false => rejected,
        }
    };
    if context.version < ZSTD && is_zstd(records) {
        return reject(AppendError::Zstd);
    }
    let protocol = Protocol::of(context.version, TRANSACTIONS_V2);
    let header = BatchHeader::parse(records).ok();
    // Only a transaction's first write to a partition is verified, so a late one can join the next
    // transaction.
    if let Some(header) = header
        .filter(|header| header.is_transactional() && !partition.log.continues_transaction(header))
    {
        let producer = Producer {
            id: header.producer_id().unwrap_or(-1),
            epoch: header.producer_epoch(),
        };
        let admitted = match partition.log.is_fenced(&header) {
            true => Err(ResponseError::InvalidProducerEpoch),
            false
                if protocol == Protocol::V1
                    && !cluster.settings.transactions.verifies_partitions =>
            {
                Ok(())
            }
            false => cluster.transactions.admit_write(
                transactional_id,
                producer,
                Participant::Log(id),
                protocol,
                context.now,
            ),
        };
        if let Err(error) = admitted {
            return unverified(index, error, context.version);
        }
    }
    let Some((partition, decoder, _)) = cluster.partition_mut(name, index) else {
        return unknown;
    };
    let epoch = partition.leader_epoch;
    let appended = partition
        .log
        .append_verified(records, epoch, &limits, Some(protocol), decoder);
    let appended = match appended {
        Ok(appended) => appended,
        Err(error) => return reject(error),
    };
    if appended.duplicate.is_none() {
        cluster.purgatory.wake(id);
    } else if (partition.log).differs_from(appended.base_offset, records, decoder)
        && let Some(node) = cluster.nodes.get_mut(&context.node)
    {
        node.counters.count_reused_sequence();
    }
    // For a duplicate batch, Kafka returns its largest timestamp here, regardless of the timestamp
    // type.
    let log_append_time = appended.duplicate.or(limits.log_append_time);
    PartitionProduceResponse::default()
        .with_index(index)
        .with_base_offset(appended.base_offset)
        .with_log_append_time_ms(log_append_time.unwrap_or(-1))
        .with_log_start_offset(log_start_offset)
}

/// Translates the coordinator's error into one that a client of this version handles.
fn unverified(index: i32, error: ResponseError, version: i16) -> PartitionProduceResponse {
    let (error, message) = match error {
        ResponseError::TransactionAbortable if version < ABORTABLE => (
            ResponseError::InvalidTxnState,
            "the partition was not added to the transaction",
        ),
        ResponseError::ConcurrentTransactions if version < TRANSACTIONS_V2 => (
            ResponseError::NotEnoughReplicas,
            "the previous transaction is not complete",
        ),
        error => return failed(index, error),
    };
    failed(index, error).with_error_message((version >= ERROR_MESSAGES).then(|| text(message)))
}

fn endpoints(cluster: &Cluster, leaders: &BTreeSet<i32>) -> Vec<NodeEndpoint> {
    let nodes = cluster
        .live_nodes()
        .filter(|node| leaders.contains(&node.id));
    nodes
        .map(|node| {
            NodeEndpoint::default()
                .with_node_id(BrokerId(node.id))
                .with_host(text(&node.host))
                .with_port(i32::from(node.port))
                .with_rack(node.rack.as_deref().map(text))
        })
        .collect()
}
