//! The schemas of the telemetry responses (KIP-714).

use super::schema::{BOOLEAN, Field, INT16, INT32, Kind, Schema, UUID};

/// GetTelemetrySubscriptionsResponse, v0.
pub(super) static GET_TELEMETRY_SUBSCRIPTIONS: Schema = Schema {
    name: "GetTelemetrySubscriptionsResponse",
    versions: (0, 0),
    flexible_since: 0,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new("error_code", INT16),
        Field::new("client_instance_id", UUID),
        Field::new("subscription_id", INT32),
        Field::new("accepted_compression_types", Kind::Array(&Kind::Fixed(1))),
        Field::new("push_interval_ms", INT32),
        Field::new("telemetry_max_bytes", INT32),
        Field::new("delta_temporality", BOOLEAN),
        Field::new("requested_metrics", Kind::Array(&Kind::String)),
    ],
};

/// PushTelemetryResponse, v0.
pub(super) static PUSH_TELEMETRY: Schema = Schema {
    name: "PushTelemetryResponse",
    versions: (0, 0),
    flexible_since: 0,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new("error_code", INT16),
    ],
};
