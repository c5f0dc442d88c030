//! Decodes requests after the wire guard has validated their counts and lengths.

mod api_versions;
mod offset_commit;
mod offset_fetch;
mod share;
mod summary;
mod txn_offset_commit;

use bytes::Bytes;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiKey, ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeatRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteGroupsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    DescribeGroupsRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest,
    GetTelemetrySubscriptionsRequest, HeartbeatRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest,
    ListOffsetsRequest, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest,
    OffsetForLeaderEpochRequest, ProduceRequest, PushTelemetryRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::Decodable;

pub(crate) use api_versions::ApiVersions;
pub(crate) use offset_commit::COMMIT_BY_TOPIC_ID;
pub(crate) use offset_fetch::LOOK_UP_BY_TOPIC_ID;
pub(crate) use share::{ShareFetchOptions, ShareRequest};
pub(crate) use txn_offset_commit::{TXN_COMMIT_BY_TOPIC_ID, TxnOffsetCommit};

use crate::cluster::{Cluster, PartitionId};
use crate::wire::{Malformed, check};

/// A decoded request of a supported API.
#[derive(Debug)]
pub(crate) enum Request {
    ApiVersions(ApiVersions),
    Metadata(MetadataRequest),
    CreateTopics(CreateTopicsRequest),
    DeleteTopics(DeleteTopicsRequest),
    CreatePartitions(CreatePartitionsRequest),
    DeleteRecords(DeleteRecordsRequest),
    DeleteGroups(DeleteGroupsRequest),
    DescribeConfigs(DescribeConfigsRequest),
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest),
    InitProducerId(InitProducerIdRequest),
    AddPartitionsToTxn(AddPartitionsToTxnRequest),
    AddOffsetsToTxn(AddOffsetsToTxnRequest),
    EndTxn(EndTxnRequest),
    TxnOffsetCommit(TxnOffsetCommit),
    Produce(ProduceRequest),
    Fetch(FetchRequest),
    ListOffsets(ListOffsetsRequest),
    OffsetForLeaderEpoch(OffsetForLeaderEpochRequest),
    FindCoordinator(FindCoordinatorRequest),
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    ListGroups(ListGroupsRequest),
    DescribeGroups(DescribeGroupsRequest),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest),
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest),
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest),
    ShareGroupDescribe(ShareGroupDescribeRequest),
    ShareFetch(ShareRequest, ShareFetchOptions),
    ShareAcknowledge(ShareRequest),
    OffsetCommit(OffsetCommitRequest),
    OffsetFetch(OffsetFetchRequest),
    GetTelemetrySubscriptions(GetTelemetrySubscriptionsRequest),
    PushTelemetry(PushTelemetryRequest),
    SaslHandshake(SaslHandshakeRequest),
    SaslAuthenticate(SaslAuthenticateRequest),
}

fn decoded<R: Decodable>(mut body: Bytes, version: i16) -> Result<R, Malformed> {
    R::decode(&mut body, version).map_err(|error| Malformed::Undecodable(error.to_string()))
}

impl Request {
    /// Checks and decodes the body of a request.
    pub(crate) fn decode(api: ApiKey, version: i16, body: Bytes) -> Result<Self, Malformed> {
        check(api, version, &body)?;
        Ok(match api {
            ApiKey::ApiVersions => Self::ApiVersions(ApiVersions::decode(body, version)?),
            ApiKey::Metadata => Self::Metadata(decoded(body, version)?),
            ApiKey::CreateTopics => Self::CreateTopics(decoded(body, version)?),
            ApiKey::DeleteTopics => Self::DeleteTopics(decoded(body, version)?),
            ApiKey::CreatePartitions => Self::CreatePartitions(decoded(body, version)?),
            ApiKey::DeleteRecords => Self::DeleteRecords(decoded(body, version)?),
            ApiKey::DeleteGroups => Self::DeleteGroups(decoded(body, version)?),
            ApiKey::DescribeConfigs => Self::DescribeConfigs(decoded(body, version)?),
            ApiKey::IncrementalAlterConfigs => {
                Self::IncrementalAlterConfigs(decoded(body, version)?)
            }
            ApiKey::InitProducerId => Self::InitProducerId(decoded(body, version)?),
            ApiKey::AddPartitionsToTxn => Self::AddPartitionsToTxn(decoded(body, version)?),
            ApiKey::AddOffsetsToTxn => Self::AddOffsetsToTxn(decoded(body, version)?),
            ApiKey::EndTxn => Self::EndTxn(decoded(body, version)?),
            ApiKey::TxnOffsetCommit => {
                Self::TxnOffsetCommit(TxnOffsetCommit::decode(body, version)?)
            }
            ApiKey::Produce => Self::Produce(decoded(body, version)?),
            ApiKey::Fetch => Self::Fetch(decoded(body, version)?),
            ApiKey::ListOffsets => Self::ListOffsets(decoded(body, version)?),
            ApiKey::OffsetForLeaderEpoch => Self::OffsetForLeaderEpoch(decoded(body, version)?),
            ApiKey::FindCoordinator => Self::FindCoordinator(decoded(body, version)?),
            ApiKey::JoinGroup => Self::JoinGroup(decoded(body, version)?),
            ApiKey::SyncGroup => Self::SyncGroup(decoded(body, version)?),
            ApiKey::Heartbeat => Self::Heartbeat(decoded(body, version)?),
            ApiKey::LeaveGroup => Self::LeaveGroup(decoded(body, version)?),
            ApiKey::ListGroups => Self::ListGroups(decoded(body, version)?),
            ApiKey::DescribeGroups => Self::DescribeGroups(decoded(body, version)?),
            ApiKey::ConsumerGroupHeartbeat => Self::ConsumerGroupHeartbeat(decoded(body, version)?),
            ApiKey::ConsumerGroupDescribe => Self::ConsumerGroupDescribe(decoded(body, version)?),
            ApiKey::ShareGroupHeartbeat => Self::ShareGroupHeartbeat(decoded(body, version)?),
            ApiKey::ShareGroupDescribe => Self::ShareGroupDescribe(decoded(body, version)?),
            ApiKey::ShareFetch => {
                let (request, options) = ShareRequest::decode_fetch(body, version)?;
                Self::ShareFetch(request, options)
            }
            ApiKey::ShareAcknowledge => {
                Self::ShareAcknowledge(ShareRequest::decode_acknowledge(body, version)?)
            }
            ApiKey::OffsetCommit => Self::OffsetCommit(offset_commit::decode(body, version)?),
            ApiKey::OffsetFetch => Self::OffsetFetch(offset_fetch::decode(body, version)?),
            ApiKey::GetTelemetrySubscriptions => {
                Self::GetTelemetrySubscriptions(decoded(body, version)?)
            }
            ApiKey::PushTelemetry => Self::PushTelemetry(decoded(body, version)?),
            ApiKey::SaslHandshake => Self::SaslHandshake(decoded(body, version)?),
            ApiKey::SaslAuthenticate => Self::SaslAuthenticate(decoded(body, version)?),
            _ => return Err(Malformed::Undecodable(format!("{api:?} is not supported"))),
        })
    }

    /// Whether the request concerns a topic, or one partition of it. A Fetch concerns all
    /// partitions of its session.
    pub(crate) fn concerns(
        &self,
        cluster: &Cluster,
        node: i32,
        topic: &str,
        partition: Option<i32>,
    ) -> bool {
        let is = |own: i32| partition.is_none_or(|partition| own == partition);
        let id = cluster.topics.get(topic).map(|topic| topic.id);
        let is_id = |(topic, index): PartitionId| Some(topic) == id && is(index);
        match self {
            Self::ApiVersions(_)
            | Self::InitProducerId(_)
            | Self::AddOffsetsToTxn(_)
            | Self::EndTxn(_)
            | Self::FindCoordinator(_)
            | Self::ListGroups(_)
            | Self::DeleteGroups(_)
            | Self::DescribeGroups(_)
            | Self::ConsumerGroupHeartbeat(_)
            | Self::ConsumerGroupDescribe(_)
            | Self::ShareGroupHeartbeat(_)
            | Self::ShareGroupDescribe(_)
            | Self::JoinGroup(_)
            | Self::SyncGroup(_)
            | Self::Heartbeat(_)
            | Self::LeaveGroup(_)
            | Self::GetTelemetrySubscriptions(_)
            | Self::PushTelemetry(_)
            | Self::SaslHandshake(_)
            | Self::SaslAuthenticate(_) => false,
            Self::Metadata(request) => request.topics.as_ref().is_none_or(|topics| {
                let mut topics = topics.iter();
                topics.any(|own| match &own.name {
                    Some(name) => name.as_str() == topic,
                    None => Some(own.topic_id) == id,
                })
            }),
            Self::CreateTopics(request) => {
                let mut topics = request.topics.iter();
                topics.any(|own| own.name.as_str() == topic)
            }
            Self::DeleteTopics(request) => {
                let mut names = request.topic_names.iter();
                let mut topics = request.topics.iter();
                names.any(|own| own.as_str() == topic)
                    || topics.any(|own| match &own.name {
                        Some(name) => name.as_str() == topic,
                        None => Some(own.topic_id) == id,
                    })
            }
            Self::CreatePartitions(request) => {
                request.topics.iter().any(|own| own.name.as_str() == topic)
            }
            Self::DeleteRecords(request) => request.topics.iter().any(|own| {
                own.name.as_str() == topic && own.partitions.iter().any(|p| is(p.partition_index))
            }),
            Self::DescribeConfigs(request) => {
                let mut resources = request.resources.iter();
                resources.any(|own| own.resource_name.as_str() == topic)
            }
            Self::IncrementalAlterConfigs(request) => {
                let mut resources = request.resources.iter();
                resources.any(|own| own.resource_name.as_str() == topic)
            }
            Self::Produce(request) => request.topic_data.iter().any(|own| {
                (own.name.as_str() == topic || Some(own.topic_id) == id)
                    && own.partition_data.iter().any(|own| is(own.index))
            }),
            Self::ListOffsets(request) => request.topics.iter().any(|own| {
                own.name.as_str() == topic && own.partitions.iter().any(|p| is(p.partition_index))
            }),
            Self::OffsetForLeaderEpoch(request) => request.topics.iter().any(|own| {
                own.topic.as_str() == topic && own.partitions.iter().any(|p| is(p.partition))
            }),
            Self::OffsetCommit(request) => request.topics.iter().any(|own| {
                (own.name.as_str() == topic || Some(own.topic_id) == id)
                    && own.partitions.iter().any(|p| is(p.partition_index))
            }),
            Self::AddPartitionsToTxn(request) => request
                .v3_and_below_topics
                .iter()
                .any(|own| own.name.as_str() == topic && own.partitions.iter().any(|own| is(*own))),
            Self::TxnOffsetCommit(commit) => commit.topics().any(|(own_id, own)| {
                own_id.map_or_else(|| own.name.as_str() == topic, |own| Some(own) == id)
                    && own.partitions.iter().any(|p| is(p.partition_index))
            }),
            // A null topic list requests all topics.
            Self::OffsetFetch(request) => {
                let mut groups = request.groups.iter();
                let named = |own: &str, partitions: &[i32]| {
                    own == topic && partitions.iter().any(|own| is(*own))
                };
                let all = request.groups.is_empty() && request.topics.is_none();
                all || request
                    .topics
                    .iter()
                    .flatten()
                    .any(|own| named(&own.name, &own.partition_indexes))
                    || groups.any(|group| {
                        group.topics.as_ref().is_none_or(|topics| {
                            topics.iter().any(|own| {
                                let is_by_id = Some(own.topic_id) == id;
                                let name = if is_by_id { topic } else { &own.name };
                                named(name, &own.partition_indexes)
                            })
                        })
                    })
            }
            Self::ShareAcknowledge(request) => request.named().any(is_id),
            Self::ShareFetch(request, options) => {
                let session = cluster
                    .shares
                    .sessions
                    .get(&request.session(node))
                    .filter(|_| request.epoch > 0);
                let kept = session.into_iter().flat_map(|session| session.partitions());
                let kept = kept.filter(|id| !options.forgotten.contains(id));
                request.named().chain(kept).any(is_id)
            }
            Self::Fetch(request) => {
                let named = request.topics.iter().any(|own| {
                    (own.topic.as_str() == topic || Some(own.topic_id) == id)
                        && own.partitions.iter().any(|own| is(own.partition))
                });
                let node = cluster.nodes.get(&node);
                let covered = || {
                    node.is_some_and(|node| {
                        let mut covered = node.sessions.covered(request.session_id);
                        covered.any(|key| {
                            (key.topic.as_deref() == Some(topic) || Some(key.topic_id) == id)
                                && is(key.partition)
                        })
                    })
                };
                named || (request.session_epoch > 0 && covered())
            }
        }
    }
}
