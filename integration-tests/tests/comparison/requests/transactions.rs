//! Requests that write transaction markers (KIP-98) directly, without a coordinator.

use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{ProducerId, WriteTxnMarkersRequest};

use super::topic_name;

/// Builds the request with which a coordinator ends a transaction on partition 0. The producer
/// epoch is always 0.
pub(crate) fn end_transaction(topic: &str, producer: i64, commit: bool) -> WriteTxnMarkersRequest {
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(ProducerId(producer))
        .with_transaction_result(commit)
        .with_topics(vec![topic]);
    WriteTxnMarkersRequest::default().with_markers(vec![marker])
}
