//! The schemas of the responses about topics, their configurations and the members of groups.

use super::schema::{BOOLEAN, Field, INT8, INT16, INT32, INT64, Kind, Schema, UUID};

/// CreateTopicsResponse, v2 to v7.
pub(super) static CREATE_TOPICS: Schema = Schema {
    name: "CreateTopicsResponse",
    versions: (2, 7),
    flexible_since: 5,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "topics",
            Kind::Array(&Kind::Struct(&[
                Field::new("name", Kind::String),
                Field::new("topic_id", UUID).since(7),
                Field::new("error_code", INT16),
                Field::new("error_message", Kind::String).nullable_since(2),
                Field::new("num_partitions", INT32).since(5),
                Field::new("replication_factor", INT16).since(5),
                Field::new("configs", Kind::Array(&CREATED_CONFIG))
                    .since(5)
                    .nullable_since(5),
                Field::new("topic_config_error_code", INT16)
                    .since(5)
                    .tagged(0),
            ])),
        ),
    ],
};

const CREATED_CONFIG: Kind = Kind::Struct(&[
    Field::new("name", Kind::String),
    nullable("value"),
    Field::new("read_only", BOOLEAN),
    Field::new("config_source", INT8),
    Field::new("is_sensitive", BOOLEAN),
]);

/// DeleteTopicsResponse, v1 to v6.
pub(super) static DELETE_TOPICS: Schema = Schema {
    name: "DeleteTopicsResponse",
    versions: (1, 6),
    flexible_since: 4,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "responses",
            Kind::Array(&Kind::Struct(&[
                Field::new("name", Kind::String).nullable_since(6),
                Field::new("topic_id", UUID).since(6),
                Field::new("error_code", INT16),
                nullable("error_message").since(5),
            ])),
        ),
    ],
};

/// CreatePartitionsResponse, v0 to v3.
pub(super) static CREATE_PARTITIONS: Schema = Schema {
    name: "CreatePartitionsResponse",
    versions: (0, 3),
    flexible_since: 2,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "results",
            Kind::Array(&Kind::Struct(&[
                Field::new("name", Kind::String),
                Field::new("error_code", INT16),
                nullable("error_message"),
            ])),
        ),
    ],
};

/// DeleteRecordsResponse, v0 to v2.
pub(super) static DELETE_RECORDS: Schema = Schema {
    name: "DeleteRecordsResponse",
    versions: (0, 2),
    flexible_since: 2,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "topics",
            Kind::Array(&Kind::Struct(&[
                Field::new("name", Kind::String),
                Field::new(
                    "partitions",
                    Kind::Array(&Kind::Struct(&[
                        Field::new("partition_index", INT32),
                        Field::new("low_watermark", INT64),
                        Field::new("error_code", INT16),
                    ])),
                ),
            ])),
        ),
    ],
};

/// DeleteGroupsResponse, v0 to v2.
pub(super) static DELETE_GROUPS: Schema = Schema {
    name: "DeleteGroupsResponse",
    versions: (0, 2),
    flexible_since: 2,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "results",
            Kind::Array(&Kind::Struct(&[
                Field::new("group_id", Kind::String),
                Field::new("error_code", INT16),
            ])),
        ),
    ],
};

/// DescribeConfigsResponse, v1 to v4.
pub(super) static DESCRIBE_CONFIGS: Schema = Schema {
    name: "DescribeConfigsResponse",
    versions: (1, 4),
    flexible_since: 4,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "results",
            Kind::Array(&Kind::Struct(&[
                Field::new("error_code", INT16),
                nullable("error_message"),
                Field::new("resource_type", INT8),
                Field::new("resource_name", Kind::String),
                Field::new("configs", Kind::Array(&CONFIG)),
            ])),
        ),
    ],
};

const CONFIG: Kind = Kind::Struct(&[
    Field::new("name", Kind::String),
    nullable("value"),
    Field::new("read_only", BOOLEAN),
    Field::new("config_source", INT8),
    Field::new("is_sensitive", BOOLEAN),
    Field::new(
        "synonyms",
        Kind::Array(&Kind::Struct(&[
            Field::new("name", Kind::String),
            nullable("value"),
            Field::new("source", INT8),
        ])),
    ),
    Field::new("config_type", INT8).since(3),
    nullable("documentation").since(3),
]);

/// IncrementalAlterConfigsResponse, v0 to v1.
pub(super) static INCREMENTAL_ALTER_CONFIGS: Schema = Schema {
    name: "IncrementalAlterConfigsResponse",
    versions: (0, 1),
    flexible_since: 1,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "responses",
            Kind::Array(&Kind::Struct(&[
                Field::new("error_code", INT16),
                nullable("error_message"),
                Field::new("resource_type", INT8),
                Field::new("resource_name", Kind::String),
            ])),
        ),
    ],
};

/// ConsumerGroupDescribeResponse, v0 to v1.
pub(super) static CONSUMER_GROUP_DESCRIBE: Schema = Schema {
    name: "ConsumerGroupDescribeResponse",
    versions: (0, 1),
    flexible_since: 0,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "groups",
            Kind::Array(&Kind::Struct(&group(&Kind::Struct(&[
                Field::new("member_id", Kind::String),
                nullable("instance_id"),
                nullable("rack_id"),
                Field::new("member_epoch", INT32),
                Field::new("client_id", Kind::String),
                Field::new("client_host", Kind::String),
                Field::new("subscribed_topic_names", Kind::Array(&Kind::String)),
                nullable("subscribed_topic_regex"),
                Field::new("assignment", ASSIGNMENT),
                Field::new("target_assignment", ASSIGNMENT),
                Field::new("member_type", INT8).since(1),
            ])))),
        ),
    ],
};

/// ShareGroupDescribeResponse, v1.
pub(super) static SHARE_GROUP_DESCRIBE: Schema = Schema {
    name: "ShareGroupDescribeResponse",
    versions: (1, 1),
    flexible_since: 0,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "groups",
            Kind::Array(&Kind::Struct(&group(&Kind::Struct(&[
                Field::new("member_id", Kind::String),
                nullable("rack_id"),
                Field::new("member_epoch", INT32),
                Field::new("client_id", Kind::String),
                Field::new("client_host", Kind::String),
                Field::new("subscribed_topic_names", Kind::Array(&Kind::String)),
                Field::new("assignment", ASSIGNMENT),
            ])))),
        ),
    ],
};

const fn group(member: &'static Kind) -> [Field; 9] {
    [
        Field::new("error_code", INT16),
        nullable("error_message"),
        Field::new("group_id", Kind::String),
        Field::new("group_state", Kind::String),
        Field::new("group_epoch", INT32),
        Field::new("assignment_epoch", INT32),
        Field::new("assignor_name", Kind::String),
        Field::new("members", Kind::Array(member)),
        Field::new("authorized_operations", INT32),
    ]
}

const ASSIGNMENT: Kind = Kind::Struct(&[Field::new(
    "topic_partitions",
    Kind::Array(&Kind::Struct(&[
        Field::new("topic_id", UUID),
        Field::new("topic_name", Kind::String),
        Field::new("partitions", Kind::Array(&INT32)),
    ])),
)]);

/// A string that may be null in every version.
const fn nullable(name: &'static str) -> Field {
    Field::new(name, Kind::String).nullable_since(0)
}
