//! Sample requests of the transaction APIs, for the guard's tests.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::*;

pub(super) fn samples(samples: &mut Vec<Sample>) {
    let id = || TransactionalId(text("id"));
    for version in 0..=3 {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(name("a"))
            .with_partitions(vec![0, 1]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id())
            .with_v3_and_below_topics(vec![topic.clone(), topic]);
        samples.push(sample(version, request));
    }
    all(samples, |_| {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(id())
            .with_group_id(GroupId(text("group")))
    });
    all(samples, |_| {
        EndTxnRequest::default().with_transactional_id(id())
    });
    all(samples, |version| {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_committed_metadata(Some(text("metadata")));
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(name("a"))
            .with_partitions(vec![partition.clone(), partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(id())
            .with_group_id(GroupId(text("group")))
            .with_topics(vec![topic.clone(), topic]);
        match version {
            0..=2 => request,
            _ => request
                .with_member_id(text("member"))
                .with_group_instance_id(Some(text("instance"))),
        }
    });
}
