//! GetTelemetrySubscriptions and PushTelemetry (KIP-714). Unlike Kafka, the broker accepts requests
//! that are early.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};

use super::{RequestContext, text};
use crate::cluster::Cluster;

/// The default of `telemetry.max.bytes`.
const MAX_BYTES: i32 = 1 << 20;

/// The metrics that the cluster requests from all clients.
#[derive(Debug)]
pub(crate) struct MetricsSubscription {
    pub(crate) id: i32,
    pub(crate) prefixes: Vec<String>,
    pub(crate) interval: Duration,
}

impl Default for MetricsSubscription {
    fn default() -> Self {
        Self {
            id: 0,
            prefixes: Vec::new(),
            interval: Duration::from_secs(300),
        }
    }
}

pub(super) fn subscriptions(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let mut response =
        GetTelemetrySubscriptionsResponse::default().with_throttle_time_ms(context.throttle_ms);
    if let Some(forced) = context.forced_at_top() {
        return response.with_error_code(forced.error.code());
    }
    // As the schema specifies, only a newly assigned id is returned.
    if request.client_instance_id.is_nil() {
        response.client_instance_id = cluster.new_topic_id();
    }
    let subscription = &cluster.metrics_subscription;
    let prefixes = subscription.prefixes.iter();
    response
        .with_subscription_id(subscription.id)
        .with_push_interval_ms(
            subscription
                .interval
                .as_millis()
                .try_into()
                .unwrap_or(i32::MAX),
        )
        .with_telemetry_max_bytes(MAX_BYTES)
        .with_delta_temporality(true)
        .with_requested_metrics(prefixes.map(|prefix| text(prefix)).collect())
}

pub(super) fn push(
    cluster: &Cluster,
    context: &RequestContext,
    request: &PushTelemetryRequest,
) -> PushTelemetryResponse {
    let result = context.unless_forced(|| {
        if request.client_instance_id.is_nil() {
            Err(ResponseError::InvalidRequest)
        } else if request.subscription_id != cluster.metrics_subscription.id {
            Err(ResponseError::UnknownSubscriptionId)
        } else if request.metrics.len() > MAX_BYTES as usize {
            Err(ResponseError::TelemetryTooLarge)
        } else {
            Ok(())
        }
    });
    PushTelemetryResponse::default()
        .with_throttle_time_ms(context.throttle_ms)
        .with_error_code(result.map_or_else(|error| error.code(), |()| 0))
}
