//! Generates random responses to an idempotent or transactional producer.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::VersionRange;
use kafka_wire::guard;

use crate::random::Random;
use crate::responses::{Case, case, decoded, encoded};

pub(crate) const INIT_PRODUCER_ID: Case = Case {
    // Version 6 is for two-phase commits (KIP-939).
    versions: VersionRange { min: 0, max: 5 },
    ..case!(InitProducerIdResponse, INIT_PRODUCER_ID, |random, _| {
        InitProducerIdResponse::default()
            .with_throttle_time_ms(random.i32())
            .with_error_code(random.i16())
            .with_producer_id(random.i64().into())
            .with_producer_epoch(random.i16())
            .with_unknown_tagged_fields(random.tags())
    })
};

pub(crate) const ADD_PARTITIONS_TO_TXN: Case = Case {
    // Later versions are for brokers.
    versions: VersionRange { min: 0, max: 3 },
    ..case!(
        AddPartitionsToTxnResponse,
        ADD_PARTITIONS_TO_TXN,
        add_partitions
    )
};

pub(crate) const ADD_OFFSETS_TO_TXN: Case =
    case!(AddOffsetsToTxnResponse, ADD_OFFSETS_TO_TXN, |random, _| {
        AddOffsetsToTxnResponse::default()
            .with_throttle_time_ms(random.i32())
            .with_error_code(random.i16())
            .with_unknown_tagged_fields(random.tags())
    });

pub(crate) const TXN_OFFSET_COMMIT: Case = Case {
    schema: &guard::TXN_OFFSET_COMMIT,
    versions: VersionRange { min: 0, max: 6 },
    // The crate lacks version 6, which has the layout of OffsetCommit v10.
    encode: |random, version| match version {
        6 => encoded(&crate::responses::offset_commit(random, 10), 10),
        _ => encoded(&offset_commit(random), version),
    },
    decode: |bytes, version| match version {
        6 => decoded::<OffsetCommitResponse>(bytes, 10),
        _ => decoded::<TxnOffsetCommitResponse>(bytes, version),
    },
};

pub(crate) const END_TXN: Case = case!(EndTxnResponse, END_TXN, |random, version| {
    EndTxnResponse::default()
        .with_throttle_time_ms(random.i32())
        .with_error_code(random.i16())
        .with_producer_id(if version >= 5 { random.i64() } else { -1 }.into())
        .with_producer_epoch(if version >= 5 { random.i16() } else { -1 })
        .with_unknown_tagged_fields(random.tags())
});

fn add_partitions(random: &mut Random, _: i16) -> AddPartitionsToTxnResponse {
    use kafka_protocol::messages::add_partitions_to_txn_response::*;
    let topics = random.list(|random| {
        let partitions = random.list(|random| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(random.i32())
                .with_partition_error_code(random.i16())
                .with_unknown_tagged_fields(random.tags())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(random.text().into())
            .with_results_by_partition(partitions)
            .with_unknown_tagged_fields(random.tags())
    });
    AddPartitionsToTxnResponse::default()
        .with_throttle_time_ms(random.i32())
        .with_results_by_topic_v3_and_below(topics)
        .with_unknown_tagged_fields(random.tags())
}

fn offset_commit(random: &mut Random) -> TxnOffsetCommitResponse {
    use kafka_protocol::messages::txn_offset_commit_response::*;
    let topics = random.list(|random| {
        let partitions = random.list(|random| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(random.i32())
                .with_error_code(random.i16())
                .with_unknown_tagged_fields(random.tags())
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(random.text().into())
            .with_partitions(partitions)
            .with_unknown_tagged_fields(random.tags())
    });
    TxnOffsetCommitResponse::default()
        .with_throttle_time_ms(random.i32())
        .with_topics(topics)
        .with_unknown_tagged_fields(random.tags())
}
