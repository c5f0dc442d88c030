//! Generates random telemetry responses (KIP-714).

use kafka_protocol::messages::{ApiKey, GetTelemetrySubscriptionsResponse, PushTelemetryResponse};
use kafka_protocol::protocol::Message;
use kafka_wire::guard;

use crate::random::Random;
use crate::responses::{Case, decoded, encoded};

/// The schemas are private, so they are looked up.
pub(crate) fn cases() -> [Case; 2] {
    let schema = |api| guard::response(api).expect("a schema");
    [
        Case {
            schema: schema(ApiKey::GetTelemetrySubscriptions),
            versions: GetTelemetrySubscriptionsResponse::VERSIONS,
            encode: |random, version| encoded(&subscriptions(random), version),
            decode: decoded::<GetTelemetrySubscriptionsResponse>,
        },
        Case {
            schema: schema(ApiKey::PushTelemetry),
            versions: PushTelemetryResponse::VERSIONS,
            encode: |random, version| encoded(&push(random), version),
            decode: decoded::<PushTelemetryResponse>,
        },
    ]
}

fn subscriptions(random: &mut Random) -> GetTelemetrySubscriptionsResponse {
    GetTelemetrySubscriptionsResponse::default()
        .with_throttle_time_ms(random.i32())
        .with_error_code(random.i16())
        .with_client_instance_id(random.uuid())
        .with_subscription_id(random.i32())
        .with_accepted_compression_types(random.list(|random| random.0.i8(..)))
        .with_push_interval_ms(random.i32())
        .with_telemetry_max_bytes(random.i32())
        .with_delta_temporality(random.bool())
        .with_requested_metrics(random.list(Random::text))
        .with_unknown_tagged_fields(random.tags())
}

fn push(random: &mut Random) -> PushTelemetryResponse {
    PushTelemetryResponse::default()
        .with_throttle_time_ms(random.i32())
        .with_error_code(random.i16())
        .with_unknown_tagged_fields(random.tags())
}
