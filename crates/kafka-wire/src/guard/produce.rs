//! The schema of the Produce response.

use super::schema::{Field, INT16, INT32, INT64, Kind, Schema, UUID};

/// ProduceResponse, v3 to v13.
pub static PRODUCE: Schema = Schema {
    name: "ProduceResponse",
    versions: (3, 13),
    flexible_since: 9,
    fields: &[
        Field::new(
            "responses",
            Kind::Array(&Kind::Struct(&[
                Field::new("name", Kind::String).until(12),
                Field::new("topic_id", UUID).since(13),
                Field::new("partition_responses", Kind::Array(&PARTITION)),
            ])),
        ),
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "node_endpoints",
            Kind::Array(&Kind::Struct(&[
                Field::new("node_id", INT32),
                Field::new("host", Kind::String),
                Field::new("port", INT32),
                Field::new("rack", Kind::String).nullable_since(10),
            ])),
        )
        .since(10)
        .tagged(0),
    ],
};

const PARTITION: Kind = Kind::Struct(&[
    Field::new("index", INT32),
    Field::new("error_code", INT16),
    Field::new("base_offset", INT64),
    Field::new("log_append_time_ms", INT64),
    Field::new("log_start_offset", INT64).since(5),
    Field::new(
        "record_errors",
        Kind::Array(&Kind::Struct(&[
            Field::new("batch_index", INT32),
            Field::new("batch_index_error_message", Kind::String).nullable_since(8),
        ])),
    )
    .since(8),
    Field::new("error_message", Kind::String)
        .since(8)
        .nullable_since(8),
    Field::new(
        "current_leader",
        Kind::Struct(&[
            Field::new("leader_id", INT32),
            Field::new("leader_epoch", INT32),
        ]),
    )
    .since(10)
    .tagged(0),
]);
