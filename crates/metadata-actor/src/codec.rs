//! Converts between the machine's types and the Metadata, ListOffsets and OffsetForLeaderEpoch
//! messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use buffer_actor::{EpochAnswer, EpochEnd};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    BrokerId, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use kafka_types::{Address, ErrorCode, NodeId};
use kafka_wire::fetch::IsolationLevel;
use uuid::Uuid;

use super::lookups::{LookupApi, PartitionLookup, WantedOffset};
use super::machine::{EpochEndResult, Offset};
use super::request_queue::RequestedTopics;
use super::view::{MetadataView, PartitionView, TopicView};
use crate::model::{ListedOffset, OffsetSpec};

/// The first version of ListOffsets with a timeout for lookups in tiered storage (KIP-1075).
const LIST_OFFSETS_WITH_TIMEOUT: i16 = 10;

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// The first version of Metadata that can request topics by id (KIP-516).
const METADATA_BY_ID: i16 = 12;

/// The first version of Metadata that can name a topic without creating it.
const METADATA_WITHOUT_CREATION: i16 = 4;

/// Builds a Metadata request for `topics`. It requests all topics of the cluster instead in two
/// cases: `topics` are ids and `version` supports only names, or `auto_create` is false and
/// `version` always auto-creates the topics that it names.
pub(super) fn metadata_request(
    topics: &RequestedTopics,
    auto_create: bool,
    version: i16,
) -> MetadataRequest {
    let named = |name: &Arc<str>| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let with_id = |id: &Uuid| {
        MetadataRequestTopic::default()
            .with_topic_id(*id)
            .with_name(None)
    };
    let always_creates = version < METADATA_WITHOUT_CREATION;
    let topics = match topics {
        RequestedTopics::Names(names) if auto_create || !always_creates => {
            Some(names.iter().map(named).collect())
        }
        RequestedTopics::Ids(ids) if version >= METADATA_BY_ID => {
            Some(ids.iter().map(with_id).collect())
        }
        // Version 0 has no null array, so an empty array selects all topics.
        RequestedTopics::Names(_) | RequestedTopics::Ids(_) | RequestedTopics::All
            if version == 0 =>
        {
            Some(Vec::new())
        }
        RequestedTopics::Names(_) | RequestedTopics::Ids(_) | RequestedTopics::All => None,
    };
    MetadataRequest::default()
        .with_topics(topics)
        .with_allow_auto_topic_creation(auto_create || always_creates)
}

/// The first version of Metadata whose leader epochs can be used. During a reassignment, brokers
/// before 2.4 return a stale epoch and then reject requests that carry it (KAFKA-9212).
const RELIABLE_LEADER_EPOCHS: i16 = 9;

/// Converts a Metadata response to the machine's `MetadataView`. `requested` is the topic selection
/// of the request. Returns the response's top-level error code (KIP-1102) if the response is
/// unusable.
pub(super) fn view(
    response: MetadataResponse,
    requested: &RequestedTopics,
    version: i16,
) -> Result<MetadataView, ErrorCode> {
    let error = ErrorCode(response.error_code);
    if error == ErrorCode::REBOOTSTRAP_REQUIRED || (!error.is_ok() && response.topics.is_empty()) {
        return Err(error);
    }
    let racks = response
        .brokers
        .iter()
        .filter_map(|broker| Some((NodeId(broker.node_id.0), broker.rack.as_deref()?.into())))
        .collect();
    let brokers = response
        .brokers
        .into_iter()
        .filter_map(|broker| {
            let port = u16::try_from(broker.port).ok()?;
            Some((NodeId(broker.node_id.0), Address::new(&*broker.host, port)))
        })
        .collect();
    let mut topics: Vec<_> = response
        .topics
        .into_iter()
        .filter_map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .map(|partition| PartitionView {
                    index: partition.partition_index,
                    leader: (partition.leader_id.0 >= 0).then_some(NodeId(partition.leader_id.0)),
                    leader_epoch: match version {
                        RELIABLE_LEADER_EPOCHS.. => partition.leader_epoch,
                        _ => -1,
                    },
                    replicas: nodes(&partition.replica_nodes),
                    in_sync: nodes(&partition.isr_nodes),
                    offline: nodes(&partition.offline_replicas),
                })
                .collect();
            let name = match topic.name {
                Some(name) => name.0.to_string(),
                // A broker returns no name for a topic id that it cannot resolve, so the id stands
                // in for the name.
                None if topic.error_code != 0 => topic.topic_id.to_string(),
                None => return None,
            };
            Some(TopicView {
                name,
                id: topic.topic_id,
                error: ErrorCode(topic.error_code),
                internal: topic.is_internal,
                partitions,
            })
        })
        .collect();
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    let topics = match requested {
        RequestedTopics::Names(names) => select(topics, names),
        RequestedTopics::Ids(_) | RequestedTopics::All => topics,
    };
    Ok(MetadataView {
        cluster_id: response
            .cluster_id
            .as_deref()
            .filter(|id| !id.is_empty())
            .map(Arc::from),
        brokers,
        racks,
        topics,
    })
}

/// Returns one entry of a Metadata response for each of `names`, and discards the other topics. A
/// name that the response omits gets `UNKNOWN_TOPIC_OR_PARTITION`.
fn select(topics: Vec<TopicView>, names: &[Arc<str>]) -> Vec<TopicView> {
    let returned = topics.iter().map(|topic| &*topic.name);
    let requested = names.iter().map(|name| &**name);
    if returned.eq(requested) {
        return topics;
    }
    let mut by_name: BTreeMap<_, _> = topics
        .into_iter()
        .map(|topic| (topic.name.clone(), topic))
        .collect();
    let selected = names.iter().map(|name| {
        by_name.remove(&**name).unwrap_or_else(|| TopicView {
            name: name.to_string(),
            id: Uuid::nil(),
            error: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            internal: false,
            partitions: Vec::new(),
        })
    });
    selected.collect()
}

fn nodes(ids: &[BrokerId]) -> Vec<NodeId> {
    ids.iter().map(|id| NodeId(id.0)).collect()
}

const LIST_OFFSETS_WITH_ISOLATION: i16 = 2;

/// Returns the first version of ListOffsets that supports this lookup.
const fn first_version(wanted: WantedOffset) -> i16 {
    match wanted {
        WantedOffset::Offset(
            OffsetSpec::Earliest
            | OffsetSpec::Latest
            | OffsetSpec::HighWatermark
            | OffsetSpec::Timestamp(_),
        )
        | WantedOffset::Since(_) => 1,
        WantedOffset::Offset(OffsetSpec::MaxTimestamp) => 7,
        WantedOffset::Offset(OffsetSpec::EarliestLocal) => 8,
        WantedOffset::Offset(OffsetSpec::LatestTiered) => 9,
        // The end of a leader epoch is looked up with OffsetForLeaderEpoch, so no ListOffsets
        // version supports it.
        WantedOffset::EpochEnd(_) => i16::MAX,
    }
}

/// Returns the value of the ListOffsets `timestamp` field for a lookup. `now` is the Unix time in
/// milliseconds.
fn timestamp(wanted: WantedOffset, now: i64) -> Option<i64> {
    Some(match wanted {
        WantedOffset::Offset(OffsetSpec::Latest | OffsetSpec::HighWatermark) => -1,
        WantedOffset::Offset(OffsetSpec::Earliest) => -2,
        WantedOffset::Offset(OffsetSpec::MaxTimestamp) => -3,
        WantedOffset::Offset(OffsetSpec::EarliestLocal) => -4,
        WantedOffset::Offset(OffsetSpec::LatestTiered) => -5,
        WantedOffset::Offset(OffsetSpec::Timestamp(timestamp)) => timestamp,
        WantedOffset::Since(age) => {
            let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            now.saturating_sub(age).max(0)
        }
        WantedOffset::EpochEnd(_) => return None,
    })
}

/// Builds a ListOffsets request without the lookups that `version` does not support. `now` is the
/// Unix time in milliseconds.
pub(super) fn offsets_request(
    requested: &[PartitionLookup],
    isolation: IsolationLevel,
    version: i16,
    now: i64,
    limit: Duration,
) -> ListOffsetsRequest {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for requested in requested {
        let Some(timestamp) = timestamp(requested.wanted, now) else {
            continue;
        };
        if version < first_version(requested.wanted) {
            continue;
        }
        let partitions = topics.entry(requested.name.topic()).or_default();
        // Lookups of the same offset are adjacent, and a broker would reject the second entry.
        let previous = partitions.last().map(|last| last.partition_index);
        if previous == Some(requested.name.partition()) {
            continue;
        }
        partitions.push(
            ListOffsetsPartition::default()
                .with_partition_index(requested.name.partition())
                .with_current_leader_epoch(requested.leader_epoch)
                .with_timestamp(timestamp),
        );
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| {
            ListOffsetsTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions)
        })
        .collect();
    let isolation = match requested.first().map(|first| first.wanted.api()) {
        Some(LookupApi::ListHighWatermarks) => IsolationLevel::ReadUncommitted,
        // A broker that lacks the field has no transactions either.
        _ if version < LIST_OFFSETS_WITH_ISOLATION => IsolationLevel::ReadUncommitted,
        _ => isolation,
    };
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(isolation as i8)
        .with_topics(topics);
    match version {
        LIST_OFFSETS_WITH_TIMEOUT.. => {
            request.with_timeout_ms(i32::try_from(limit.as_millis()).unwrap_or(i32::MAX))
        }
        _ => request,
    }
}

/// Returns one result per requested partition, in the same order. A partition that the response
/// omits gets an error.
pub(super) fn offsets(
    response: &ListOffsetsResponse,
    requested: &[PartitionLookup],
    version: i16,
) -> Vec<Offset> {
    let mut results: BTreeMap<(&str, i32), Offset> = BTreeMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let result = match ErrorCode(partition.error_code) {
                ErrorCode::NONE => Ok((partition.offset >= 0).then_some(ListedOffset {
                    offset: partition.offset,
                    timestamp: (partition.timestamp >= 0).then_some(partition.timestamp),
                    leader_epoch: (partition.leader_epoch >= 0).then_some(partition.leader_epoch),
                })),
                error => Err(error),
            };
            results.insert((&topic.name.0, partition.partition_index), result);
        }
    }
    let missing = |requested: &PartitionLookup| {
        Err(if version < first_version(requested.wanted) {
            ErrorCode::UNSUPPORTED_VERSION
        } else {
            ErrorCode::UNKNOWN_SERVER_ERROR
        })
    };
    requested
        .iter()
        .map(|requested| {
            let key = (requested.name.topic(), requested.name.partition());
            results
                .get(&key)
                .copied()
                .unwrap_or_else(|| missing(requested))
        })
        .collect()
}

/// The first version of OffsetForLeaderEpoch that consumers may use (KIP-320).
pub(super) const EPOCHS_FOR_CONSUMERS: i16 = 3;

pub(super) fn epochs_request(requested: &[PartitionLookup]) -> OffsetForLeaderEpochRequest {
    let mut topics: BTreeMap<&str, Vec<OffsetForLeaderPartition>> = BTreeMap::new();
    for requested in requested {
        let name = &requested.name;
        let WantedOffset::EpochEnd(leader_epoch) = requested.wanted else {
            continue;
        };
        topics.entry(name.topic()).or_default().push(
            OffsetForLeaderPartition::default()
                .with_partition(name.partition())
                .with_current_leader_epoch(requested.leader_epoch)
                .with_leader_epoch(leader_epoch),
        );
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| {
            OffsetForLeaderTopic::default()
                .with_topic(topic_name(name))
                .with_partitions(partitions)
        })
        .collect();
    OffsetForLeaderEpochRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(topics)
}

/// Returns one result per requested partition, in the same order. A partition that the response
/// omits gets an error.
pub(super) fn epochs(
    response: &OffsetForLeaderEpochResponse,
    requested: &[PartitionLookup],
) -> Vec<EpochEndResult> {
    let mut results: BTreeMap<(&str, i32), EpochEndResult> = BTreeMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let leader_epoch = partition.leader_epoch;
            let offset = partition.end_offset;
            let result = if partition.error_code != 0 {
                Err(ErrorCode(partition.error_code))
            } else if leader_epoch < 0 || offset < 0 {
                Ok(EpochAnswer::Undefined)
            } else {
                Ok(EpochAnswer::Ends(EpochEnd {
                    leader_epoch,
                    offset,
                }))
            };
            results.insert((&topic.topic.0, partition.partition), result);
        }
    }
    requested
        .iter()
        .map(|requested| {
            let name = &requested.name;
            results
                .get(&(name.topic(), name.partition()))
                .copied()
                .unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
        })
        .collect()
}
