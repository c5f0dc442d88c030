//! Requests the current ids of topics from the coordinator, whose metadata is never older than its
//! assignments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};
use kafka_types::ErrorCode;
use kafka_wire::WireError;
use kafka_wire::control::ControlClient;
use uuid::Uuid;

use super::text;
use crate::model::Response;

/// The first version of Metadata that returns topic ids (KIP-516).
const METADATA_WITH_IDS: i16 = 10;

/// Each topic's error code and id.
type Described = BTreeMap<Arc<str>, (ErrorCode, Uuid)>;

pub(super) async fn send(
    client: &ControlClient,
    names: &[Arc<str>],
    limit: Duration,
) -> Result<Response, WireError> {
    let described = describe(client, names.iter(), limit).await?;
    let known = described.into_iter().flatten();
    let known = known.filter(|(_, (error, id))| error.is_ok() && !id.is_nil());
    Ok(Response::TopicIds(
        known.map(|(name, (_, id))| (name, id)).collect(),
    ))
}

/// Returns `None` without a request if there are no names, or if the broker has no topic ids.
pub(super) async fn describe(
    client: &ControlClient,
    names: impl Iterator<Item = &Arc<str>>,
    limit: Duration,
) -> Result<Option<Described>, WireError> {
    let topics =
        names.map(|name| MetadataRequestTopic::default().with_name(Some(TopicName(text(name)))));
    let topics: Vec<_> = topics.collect();
    let version = client.version::<MetadataRequest>().ok();
    let Some(version) =
        version.filter(|version| *version >= METADATA_WITH_IDS && !topics.is_empty())
    else {
        return Ok(None);
    };
    let request = MetadataRequest::default()
        .with_topics(Some(topics))
        .with_allow_auto_topic_creation(false);
    let response = client.call_version(version, &request, limit).await?;
    let described = response.topics.iter().filter_map(|topic| {
        let name = topic.name.as_ref()?.as_str().into();
        Some((name, (ErrorCode(topic.error_code), topic.topic_id)))
    });
    Ok(Some(described.collect()))
}
