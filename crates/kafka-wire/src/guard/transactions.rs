//! The schemas of the responses to an idempotent or transactional producer, in the versions that
//! this client sends.

use super::groups::COMMIT_RESULTS;
use super::schema::{Field, INT16, INT32, INT64, Kind, Schema, UUID};

/// InitProducerIdResponse, v0 to v5.
pub static INIT_PRODUCER_ID: Schema = Schema {
    name: "InitProducerIdResponse",
    versions: (0, 5),
    flexible_since: 2,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new("error_code", INT16),
        Field::new("producer_id", INT64),
        Field::new("producer_epoch", INT16),
    ],
};

/// AddPartitionsToTxnResponse, v0 to v3. Later versions are for brokers.
pub static ADD_PARTITIONS_TO_TXN: Schema = Schema {
    name: "AddPartitionsToTxnResponse",
    versions: (0, 3),
    flexible_since: 3,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "results_by_topic_v3_and_below",
            Kind::Array(&Kind::Struct(&[
                Field::new("name", Kind::String),
                Field::new(
                    "results_by_partition",
                    Kind::Array(&Kind::Struct(&[
                        Field::new("partition_index", INT32),
                        Field::new("partition_error_code", INT16),
                    ])),
                ),
            ])),
        ),
    ],
};

/// AddOffsetsToTxnResponse, v0 to v4.
pub static ADD_OFFSETS_TO_TXN: Schema = Schema {
    name: "AddOffsetsToTxnResponse",
    versions: (0, 4),
    flexible_since: 3,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new("error_code", INT16),
    ],
};

/// TxnOffsetCommitResponse, v0 to v6.
pub static TXN_OFFSET_COMMIT: Schema = Schema {
    name: "TxnOffsetCommitResponse",
    versions: (0, 6),
    flexible_since: 3,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new(
            "topics",
            Kind::Array(&Kind::Struct(&[
                Field::new("name", Kind::String).until(5),
                Field::new("topic_id", UUID).since(6),
                COMMIT_RESULTS,
            ])),
        ),
    ],
};

/// EndTxnResponse, v0 to v5.
pub static END_TXN: Schema = Schema {
    name: "EndTxnResponse",
    versions: (0, 5),
    flexible_since: 3,
    fields: &[
        Field::new("throttle_time_ms", INT32),
        Field::new("error_code", INT16),
        Field::new("producer_id", INT64).since(5),
        Field::new("producer_epoch", INT16).since(5),
    ],
};
