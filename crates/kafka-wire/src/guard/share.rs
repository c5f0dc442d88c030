//! The schemas of the share group responses (KIP-932).

use super::CONSUMER_GROUP_HEARTBEAT;
use super::schema::{Field, INT16, INT32, INT64, Kind, Schema, UUID};

/// ShareGroupHeartbeatResponse, v1.
pub static SHARE_GROUP_HEARTBEAT: Schema = Schema {
    name: "ShareGroupHeartbeatResponse",
    versions: (1, 1),
    flexible_since: 0,
    fields: CONSUMER_GROUP_HEARTBEAT.fields,
};

/// ShareFetchResponse, v1 and v2.
pub static SHARE_FETCH: Schema = Schema {
    name: "ShareFetchResponse",
    versions: (1, 2),
    flexible_since: 0,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        ERROR_CODE,
        ERROR_MESSAGE,
        Field::new("acquisition_lock_timeout_ms", INT32),
        Field::new(
            "responses",
            Kind::Array(&Kind::Struct(&[
                Field::new("topic_id", UUID),
                Field::new("partitions", Kind::Array(&FETCHED)),
            ])),
        ),
        NODE_ENDPOINTS,
    ],
};

/// ShareAcknowledgeResponse, v1 and v2.
pub static SHARE_ACKNOWLEDGE: Schema = Schema {
    name: "ShareAcknowledgeResponse",
    versions: (1, 2),
    flexible_since: 0,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        ERROR_CODE,
        ERROR_MESSAGE,
        Field::new("acquisition_lock_timeout_ms", INT32).since(2),
        Field::new(
            "responses",
            Kind::Array(&Kind::Struct(&[
                Field::new("topic_id", UUID),
                Field::new("partitions", Kind::Array(&ACKNOWLEDGED)),
            ])),
        ),
        NODE_ENDPOINTS,
    ],
};

const FETCHED: Kind = Kind::Struct(&[
    Field::new("partition_index", INT32),
    ERROR_CODE,
    ERROR_MESSAGE,
    Field::new("acknowledge_error_code", INT16),
    Field::new("acknowledge_error_message", Kind::String).nullable_since(0),
    CURRENT_LEADER,
    Field::new("records", Kind::Bytes),
    Field::new(
        "acquired_records",
        Kind::Array(&Kind::Struct(&[
            Field::new("first_offset", INT64),
            Field::new("last_offset", INT64),
            Field::new("delivery_count", INT16),
        ])),
    ),
]);

const ACKNOWLEDGED: Kind = Kind::Struct(&[
    Field::new("partition_index", INT32),
    ERROR_CODE,
    ERROR_MESSAGE,
    CURRENT_LEADER,
]);

const ERROR_CODE: Field = Field::new("error_code", INT16);
const ERROR_MESSAGE: Field = Field::new("error_message", Kind::String).nullable_since(0);

const CURRENT_LEADER: Field = Field::new(
    "current_leader",
    Kind::Struct(&[
        Field::new("leader_id", INT32),
        Field::new("leader_epoch", INT32),
    ]),
);

const NODE_ENDPOINTS: Field = Field::new(
    "node_endpoints",
    Kind::Array(&Kind::Struct(&[
        Field::new("node_id", INT32),
        Field::new("host", Kind::String),
        Field::new("port", INT32),
        Field::new("rack", Kind::String).nullable_since(0),
    ])),
);
