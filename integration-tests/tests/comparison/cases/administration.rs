//! CreatePartitions and DeleteRecords.

use anyhow::Result;
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{BrokerId, CreatePartitionsRequest, DeleteRecordsRequest};

use super::versions;
use crate::engine::Pair;
use crate::requests::topic_name;

const UNKNOWN: &str = "administration-unknown";

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    for version in versions::<CreatePartitionsRequest>() {
        partitions(pair, version).await?;
    }
    for version in versions::<DeleteRecordsRequest>() {
        records(pair, version).await?;
    }
    for (number, policy) in ["compact", "compact,delete", ""].into_iter().enumerate() {
        let topic = format!("administration-policy-{number}");
        pair.create_with(&topic, &[&[1]], &[("cleanup.policy", policy)])
            .await?;
        pair.compare(format!("cleanup.policy={policy}"), 2, |_| {
            delete_records(&topic, &[(0, 0)])
        })
        .await?;
    }
    Ok(())
}

pub(super) fn create_partitions(topic: &str, total: i32) -> CreatePartitionsRequest {
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(topic))
        .with_count(total)
        .with_assignments(None);
    CreatePartitionsRequest::default()
        .with_timeout_ms(10_000)
        .with_topics(vec![topic])
}

pub(super) fn delete_records(topic: &str, offsets: &[(i32, i64)]) -> DeleteRecordsRequest {
    let partitions = offsets.iter().map(|&(index, offset)| {
        DeleteRecordsPartition::default()
            .with_partition_index(index)
            .with_offset(offset)
    });
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(partitions.collect());
    DeleteRecordsRequest::default()
        .with_timeout_ms(10_000)
        .with_topics(vec![topic])
}

async fn partitions(pair: &mut Pair, version: i16) -> Result<()> {
    let topic = format!("administration-partitions-{version}");
    pair.create(&topic, &[&[1]]).await?;
    let to = |total| create_partitions(&topic, total);
    let assigned = |total, nodes: &[i32]| {
        let nodes = nodes.iter().copied().map(BrokerId).collect();
        let assignment = CreatePartitionsAssignment::default().with_broker_ids(nodes);
        let mut request = to(total);
        request.topics[0].assignments = Some(vec![assignment]);
        request
    };
    for (case, request) in [
        ("validation", to(9).with_validate_only(true)),
        ("more", to(3)),
        ("as many", to(3)),
        ("fewer", to(2)),
        ("negative", to(-1)),
        ("unknown topic", create_partitions(UNKNOWN, 2)),
        ("no topic", to(4).with_topics(vec![])),
        (
            "twice",
            to(4).with_topics([to(4).topics, to(5).topics].concat()),
        ),
        ("too few assignments", assigned(5, &[1])),
        ("too many replicas", assigned(4, &[1, 2])),
        ("unknown node", assigned(4, &[9])),
        ("assigned", assigned(4, &[2])),
    ] {
        pair.compare(case, version, |_| request.clone()).await?;
    }
    Ok(())
}

async fn records(pair: &mut Pair, version: i16) -> Result<()> {
    let topic = format!("administration-records-{version}");
    pair.create(&topic, &[&[1], &[2]]).await?;
    let batch = pair.batch(&["record"; 9]).build();
    pair.append(&topic, 0, &batch).await?;
    for (case, offsets) in [
        ("no partition", &[] as &[(i32, i64)]),
        ("within a batch", &[(0, 2)]),
        ("before the start", &[(0, 1)]),
        ("after the end", &[(0, 10)]),
        ("negative", &[(0, -2)]),
        ("twice", &[(0, 5), (0, 3)]),
        (
            "another leader and an unknown partition",
            &[(0, 4), (1, 0), (7, 0)],
        ),
        ("high watermark", &[(0, -1)]),
    ] {
        pair.compare(case, version, |_| delete_records(&topic, offsets))
            .await?;
    }
    pair.compare("unknown topic", version, |_| {
        delete_records(UNKNOWN, &[(0, 0)])
    })
    .await
    .map(drop)
}
