//! Converts each API's responses into comparable fields.

mod configs;
mod groups;
mod share;
mod transactions;

use std::fmt::Debug;
use std::time::Duration;

use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, CreatePartitionsRequest, CreateTopicsRequest,
    CreateTopicsResponse, DeleteGroupsRequest, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, FetchRequest, FetchResponse, InitProducerIdRequest,
    ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
    OffsetForLeaderEpochRequest, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::fields::Fields;
use super::names::Names;
use super::records;

/// A request whose responses can be compared.
pub(crate) trait Compared: Request<Response: Debug> {
    const API: ApiKey;

    /// Returns the fields of a response.
    fn fields(response: &Self::Response, _names: &Names) -> Fields {
        Fields::of(response)
    }

    /// Returns how long the request allows the broker to wait, if it has such a limit.
    fn max_wait(&self) -> Option<Duration> {
        None
    }
}

impl Compared for ProduceRequest {
    const API: ApiKey = ApiKey::Produce;

    /// Sorts topics and partitions, whose order is unspecified.
    fn fields(response: &ProduceResponse, names: &Names) -> Fields {
        let mut sorted = response.clone();
        let topics = &mut sorted.responses;
        topics
            .sort_by_cached_key(|topic| sort_key(&Some(topic.name.clone()), topic.topic_id, names));
        for topic in topics {
            topic
                .partition_responses
                .sort_by_key(|partition| partition.index);
        }
        Fields::of(&sorted)
    }
}

impl Compared for ListOffsetsRequest {
    const API: ApiKey = ApiKey::ListOffsets;

    /// Sorts partitions, whose order is unspecified.
    fn fields(response: &ListOffsetsResponse, _names: &Names) -> Fields {
        let mut sorted = response.clone();
        for topic in &mut sorted.topics {
            topic
                .partitions
                .sort_by_key(|partition| partition.partition_index);
        }
        Fields::of(&sorted)
    }
}

impl Compared for OffsetForLeaderEpochRequest {
    const API: ApiKey = ApiKey::OffsetForLeaderEpoch;
}

impl Compared for DeleteTopicsRequest {
    const API: ApiKey = ApiKey::DeleteTopics;

    /// Sorts topics, whose order is unspecified.
    fn fields(response: &DeleteTopicsResponse, names: &Names) -> Fields {
        let mut sorted = response.clone();
        sorted
            .responses
            .sort_by_cached_key(|topic| sort_key(&topic.name, topic.topic_id, names));
        Fields::of(&sorted)
    }
}

impl Compared for CreatePartitionsRequest {
    const API: ApiKey = ApiKey::CreatePartitions;
}

impl Compared for DeleteGroupsRequest {
    const API: ApiKey = ApiKey::DeleteGroups;
}

impl Compared for DeleteRecordsRequest {
    const API: ApiKey = ApiKey::DeleteRecords;

    /// Sorts partitions, whose order is unspecified.
    fn fields(response: &DeleteRecordsResponse, _names: &Names) -> Fields {
        let mut sorted = response.clone();
        for topic in &mut sorted.topics {
            topic.partitions.sort_by_key(|it| it.partition_index);
        }
        Fields::of(&sorted)
    }
}

impl Compared for InitProducerIdRequest {
    const API: ApiKey = ApiKey::InitProducerId;
}

impl Compared for FetchRequest {
    const API: ApiKey = ApiKey::Fetch;

    fn fields(response: &FetchResponse, _names: &Names) -> Fields {
        let mut without = response.clone();
        let mut all_records = Fields::default();
        for (t, topic) in without.responses.iter_mut().enumerate() {
            for (p, partition) in topic.partitions.iter_mut().enumerate() {
                if let Some(records) = partition.records.take() {
                    let path = format!("responses[{t}].partitions[{p}].records");
                    all_records.extend(&path, records::fields(&records));
                }
            }
        }
        let mut fields = Fields::of(&without);
        fields.append(all_records);
        fields
    }

    fn max_wait(&self) -> Option<Duration> {
        let wait = u64::try_from(self.max_wait_ms).unwrap_or(0);
        Some(Duration::from_millis(wait))
    }
}

impl Compared for MetadataRequest {
    const API: ApiKey = ApiKey::Metadata;

    /// Sorts brokers and topics, whose order is unspecified.
    fn fields(response: &MetadataResponse, names: &Names) -> Fields {
        let mut sorted = response.clone();
        sorted.brokers.sort_by_key(|broker| broker.node_id);
        sorted
            .topics
            .sort_by_cached_key(|topic| sort_key(&topic.name, topic.topic_id, names));
        Fields::of(&sorted)
    }
}

impl Compared for ApiVersionsRequest {
    const API: ApiKey = ApiKey::ApiVersions;

    /// Indexes the APIs by key, because their order is unspecified.
    fn fields(response: &ApiVersionsResponse, _names: &Names) -> Fields {
        let mut without = response.clone();
        let mut fields = Fields::default();
        for api in without.api_keys.drain(..) {
            fields.extend(&format!("api_keys[{}]", api.api_key), Fields::of(&api));
        }
        fields.append(Fields::of(&without));
        fields
    }
}

impl Compared for CreateTopicsRequest {
    const API: ApiKey = ApiKey::CreateTopics;

    /// Indexes the configurations by name.
    fn fields(response: &CreateTopicsResponse, _names: &Names) -> Fields {
        let mut without = response.clone();
        let mut configs = Fields::default();
        for (t, topic) in without.topics.iter_mut().enumerate() {
            for config in topic
                .configs
                .iter_mut()
                .flat_map(|configs| configs.drain(..))
            {
                let path = format!("topics[{t}].configs[{}]", config.name.as_str());
                configs.extend(&path, Fields::of(&config));
            }
        }
        let mut fields = Fields::of(&without);
        fields.append(configs);
        fields
    }
}

/// Returns a sort key for a topic that is the same on both brokers.
fn sort_key(name: &Option<TopicName>, id: Uuid, names: &Names) -> (String, String) {
    let name = name.as_ref().map(|name| name.to_string());
    (
        name.unwrap_or_default(),
        names.normal("topic_id", id.to_string()),
    )
}
