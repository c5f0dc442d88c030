//! Reads the committed offsets of a group.

use std::collections::BTreeMap;

use kafka_protocol::messages::{ApiKey, GroupId, OffsetFetchRequest};
use kafka_protocol::protocol::VersionRange;
use kafka_types::TopicPartition;

use super::{Connection, RequestError};

/// The versions that request all partitions of a single group.
const OFFSET_FETCH: VersionRange = VersionRange { min: 2, max: 7 };

/// Requests a group's offsets from its coordinator, which omits the topics that the client may not
/// describe.
pub async fn offsets_of(
    broker: &Connection,
    group: GroupId,
) -> Result<BTreeMap<TopicPartition, i64>, RequestError> {
    let api = ApiKey::OffsetFetch;
    let version = broker.version(api, OFFSET_FETCH)?;
    let request = OffsetFetchRequest::default()
        .with_group_id(group)
        .with_topics(None);
    let response = broker.call_version(version, request).await?;
    RequestError::check(api, response.error_code, None)?;
    let mut offsets = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions {
            RequestError::check(api, partition.error_code, None)?;
            if partition.committed_offset >= 0 {
                let name = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                offsets.insert(name, partition.committed_offset);
            }
        }
    }
    Ok(offsets)
}
