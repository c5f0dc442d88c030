//! The requests to the group coordinator.

use std::time::Duration;

use kafka_protocol::messages::{ApiKey, ShareGroupHeartbeatRequest};
use kafka_protocol::protocol::StrBytes;
use kafka_wire::control::Link;
use kafka_wire::share::PartitionKey;
use kafka_wire::{ErrorCode, WireError};

use crate::ShareConfig;
use crate::machine::{GroupResponse, Heartbeat};

pub(super) async fn find_coordinator(
    link: &Link,
    config: &ShareConfig,
) -> Result<GroupResponse, WireError> {
    let found = kafka_wire::control::find_coordinator(
        link.client().await?,
        &config.group_id,
        config.request_timeout,
    )
    .await?;
    found
        .map(GroupResponse::Coordinator)
        .map_err(|code| rejected(link, ApiKey::FindCoordinator, code))
}

/// Sends a ShareGroupHeartbeat. An error code in the response becomes [`WireError::Rejected`].
pub(super) async fn heartbeat(
    link: &Link,
    config: &ShareConfig,
    heartbeat: Heartbeat,
) -> Result<GroupResponse, WireError> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let names = heartbeat
        .subscription()
        .map(|topics| topics.iter().map(|topic| text(topic).into()).collect());
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(&config.group_id).into())
        .with_member_id(text(&config.member_id))
        .with_member_epoch(heartbeat.epoch)
        .with_rack_id(config.rack.as_deref().map(text))
        .with_subscribed_topic_names(names);
    let response = link
        .client()
        .await?
        .call(&request, config.request_timeout)
        .await?;
    let code = ErrorCode(response.error_code);
    if !code.is_ok() {
        return Err(rejected(link, ApiKey::ShareGroupHeartbeat, code));
    }
    let assignment = response.assignment.map(|assignment| {
        let topics = assignment.topic_partitions.iter();
        topics
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|index| PartitionKey::new(topic.topic_id, *index))
            })
            .collect()
    });
    Ok(GroupResponse::Heartbeat {
        epoch: response.member_epoch,
        interval: Duration::from_millis(response.heartbeat_interval_ms.try_into().unwrap_or(0)),
        assignment,
    })
}

fn rejected(link: &Link, api: ApiKey, code: ErrorCode) -> WireError {
    WireError::Rejected {
        peer: link.peer().clone(),
        api,
        code,
    }
}
