//! Converts the responses of the transaction APIs into fields. Partitions are sorted, because their
//! order is unspecified.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey,
    DescribeTransactionsRequest, EndTxnRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::Compared;
use crate::engine::fields::Fields;
use crate::engine::names::Names;

impl Compared for AddPartitionsToTxnRequest {
    const API: ApiKey = ApiKey::AddPartitionsToTxn;

    fn fields(response: &AddPartitionsToTxnResponse, _names: &Names) -> Fields {
        let mut sorted = response.clone();
        let topics = &mut sorted.results_by_topic_v3_and_below;
        topics.sort_by_key(|topic| topic.name.to_string());
        for topic in topics {
            topic
                .results_by_partition
                .sort_by_key(|result| result.partition_index);
        }
        Fields::of(&sorted)
    }
}

impl Compared for AddOffsetsToTxnRequest {
    const API: ApiKey = ApiKey::AddOffsetsToTxn;
}

impl Compared for TxnOffsetCommitRequest {
    const API: ApiKey = ApiKey::TxnOffsetCommit;

    fn fields(response: &TxnOffsetCommitResponse, _names: &Names) -> Fields {
        let mut sorted = response.clone();
        sorted.topics.sort_by_key(|topic| topic.name.to_string());
        for topic in &mut sorted.topics {
            topic
                .partitions
                .sort_by_key(|partition| partition.partition_index);
        }
        Fields::of(&sorted)
    }
}

impl Compared for EndTxnRequest {
    const API: ApiKey = ApiKey::EndTxn;
}

/// Only Kafka serves this API. Its response is compared with `TestBroker::transactions`.
impl Compared for DescribeTransactionsRequest {
    const API: ApiKey = ApiKey::DescribeTransactions;
}
