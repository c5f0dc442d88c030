//! TxnOffsetCommit: which members it fences under both group protocols, what a rejection leaves
//! behind, and recreated topics.

use anyhow::Result;
use kafka_protocol::messages::{DeleteTopicsRequest, TxnOffsetCommitRequest};

use super::super::transactional_producer::Sender::Current;
use super::super::transactional_producer::Step::{Abort, AddOffsets, Commit, Offsets};
use super::super::transactional_producer::{Protocol, TransactionalProducer};
use super::{Classic, Consumers};
use crate::engine::{Names, Pair};
use crate::requests::{commit, group_id, text, topic_name};

/// The versions that name a member.
const MEMBER_VERSIONS: [i16; 4] = [3, 4, 5, BY_TOPIC_ID];
/// The first version with topic ids (KIP-1319).
const BY_TOPIC_ID: i16 = 6;
/// The first version with a leader epoch.
const LEADER_EPOCHS: i16 = 2;
const COORDINATOR: i32 = 1;
const OTHER_NODE: i32 = 2;
const LEAVE: i32 = -1;

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    classic(pair).await?;
    consumers(pair).await?;
    partitions(pair).await?;
    recreated_topic(pair).await
}

async fn begin(pair: &mut Pair, name: &str) -> Result<TransactionalProducer> {
    let mut producer = TransactionalProducer::start(pair, name, Protocol::V1).await?;
    producer.run(pair, &[AddOffsets(Current)]).await?;
    Ok(producer)
}

/// Commits as several senders around the member `a` and its generation, each in a transaction of
/// its own.
async fn senders(
    pair: &mut Pair,
    producer: &mut TransactionalProducer,
    state: &str,
    generation: i32,
) -> Result<()> {
    let rows = [
        ("", -1, None),
        ("", generation, None),
        ("", -1, Some("instance")),
        ("a", -1, None),
        ("a", generation - 1, None),
        ("a", generation, None),
        ("a", generation, Some("instance")),
        ("a", generation + 1, None),
        ("unknown", generation, None),
    ];
    for (offset, (member, generation, instance)) in (0..).zip(rows) {
        let case =
            format!("{state}: member {member:?}, generation {generation}, instance {instance:?}");
        for version in MEMBER_VERSIONS {
            for partitions in [&[0, 1][..], &[0], &[1]] {
                let request = |names: &Names| {
                    producer
                        .offsets(names, Current, offset, partitions)
                        .with_member_id(names.member(member))
                        .with_generation_id(generation)
                        .with_group_instance_id(instance.map(text))
                };
                pair.compare_txn_offsets(
                    COORDINATOR,
                    format!("{case}, {partitions:?}"),
                    version,
                    request,
                )
                .await?;
            }
        }
        producer
            .run(pair, &[Commit(Current), AddOffsets(Current)])
            .await?;
    }
    Ok(())
}

async fn classic(pair: &mut Pair) -> Result<()> {
    let producer = &mut begin(pair, "classic-offsets").await?;
    let group = Classic {
        id: producer.group.clone(),
        topic: producer.topic.clone(),
        step: 5,
    };
    let request = |names: &Names| {
        producer
            .offsets(names, Current, 0, &[0])
            .with_generation_id(1)
    };
    for version in MEMBER_VERSIONS {
        pair.compare_txn_offsets(COORDINATOR, "no group", version, request)
            .await?;
    }
    senders(pair, producer, "no members", 0).await?;
    let generation = group.enter(pair, "a").await?;
    senders(pair, producer, "completing a rebalance", generation).await?;
    group
        .sync(pair, "assigns partition 0", "a", generation, &["a"])
        .await?;
    senders(pair, producer, "stable", generation).await?;
    let request = |names: &Names| {
        let request = producer.offsets(names, Current, 77, &[0]);
        request
            .with_member_id(names.member("a"))
            .with_generation_id(generation)
    };
    pair.compare("before the member leaves", 3, request).await?;
    group.leave(pair, "with pending offsets", &["a"]).await?;
    producer
        .run(pair, &[Commit(Current), AddOffsets(Current)])
        .await?;
    senders(pair, producer, "left", generation).await
}

async fn consumers(pair: &mut Pair) -> Result<()> {
    let producer = &mut begin(pair, "consumer-offsets").await?;
    let group = Consumers {
        id: producer.group.clone(),
        topic: producer.topic.clone(),
        version: 1,
    };
    let epoch = group.join(pair, "joins", "a").await?;
    senders(pair, producer, "alone", epoch).await?;
    // The member keeps partition 0, and its epoch advances once it has revoked the other one.
    let other = group.join(pair, "joins too", "b").await?;
    group
        .beat(pair, "must revoke", ("a", epoch), Some(&[0, 1]))
        .await?;
    senders(pair, producer, "revoking", epoch).await?;
    let epoch = group
        .beat(pair, "has revoked", ("a", epoch), Some(&[0]))
        .await?;
    group.beat(pair, "takes over", ("b", other), None).await?;
    senders(pair, producer, "shared", epoch).await?;
    for member in ["a", "b"] {
        group.beat(pair, "leaves", (member, LEAVE), None).await?;
    }
    senders(pair, producer, "all left", epoch).await
}

async fn partitions(pair: &mut Pair) -> Result<()> {
    let producer = &mut begin(pair, "partition-offsets").await?;
    for version in 0..=BY_TOPIC_ID {
        let request = |names: &Names| -> TxnOffsetCommitRequest {
            let mut request = producer.offsets(names, Current, version.into(), &[0, 1, 2]);
            let partitions = request
                .topics
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions);
            for (partition, length) in partitions.zip([4096, 4097]) {
                partition.committed_metadata = Some(text(&"m".repeat(length)));
                partition.committed_leader_epoch = if version >= LEADER_EPOCHS { 3 } else { -1 };
            }
            request
        };
        pair.compare_txn_offsets(
            COORDINATOR,
            "long metadata and an unknown partition",
            version,
            request,
        )
        .await?;
        pair.compare_txn_offsets(OTHER_NODE, "another node", version, request)
            .await?;
        pair.compare_txn_offsets(COORDINATOR, "no group id", version, |names| {
            request(names).with_group_id(group_id(""))
        })
        .await?;
        producer
            .run(pair, &[Commit(Current), AddOffsets(Current)])
            .await?;
    }
    producer.run(pair, &[Offsets(Current)]).await?;
    let plain = commit(
        &producer.group,
        text(""),
        -1,
        (&producer.topic, 0, 99),
        "plain",
    );
    pair.compare("a plain commit after a pending one", 8, |_| plain.clone())
        .await?;
    producer.run(pair, &[Commit(Current)]).await
}

/// The id of a deleted topic is rejected, also after its name has been reused, and its pending
/// offsets are dropped.
async fn recreated_topic(pair: &mut Pair) -> Result<()> {
    const KEPT: &str = "offsets-by-id-kept";
    const FORMER: &str = "offsets-by-id-former";
    let mut producer = TransactionalProducer::start(pair, "offsets-by-id", Protocol::V2).await?;
    let topic = producer.topic.clone();
    pair.create(KEPT, &[&[1]]).await?;
    by_id(pair, &producer, "an id that never existed", &["unknown"]).await?;
    producer.run(pair, &[Abort(Current)]).await?;
    by_id(pair, &producer, "opens the transaction", &[&topic, KEPT]).await?;
    let delete = DeleteTopicsRequest::default()
        .with_timeout_ms(10_000)
        .with_topic_names(vec![topic_name(&topic)]);
    pair.compare("with pending offsets", 4, |_| delete.clone())
        .await?;
    pair.wait_until_gone(&topic).await?;
    by_id(pair, &producer, "deleted", &[&topic, KEPT]).await?;
    for side in [&mut pair.real, &mut pair.ours] {
        side.names.rename_topic(&topic, FORMER);
    }
    pair.create(&topic, &[&[1], &[1]]).await?;
    by_id(pair, &producer, "recreated", &[FORMER, KEPT]).await?;
    producer.run(pair, &[Commit(Current)]).await?;
    by_id(pair, &producer, "both ids of a name", &[FORMER, &topic]).await?;
    producer.run(pair, &[Commit(Current)]).await
}

/// Sends an offset for partition 0 of each topic.
async fn by_id(
    pair: &mut Pair,
    producer: &TransactionalProducer,
    case: &str,
    topics: &[&str],
) -> Result<()> {
    let request = |names: &Names| {
        let mut request = producer.offsets(names, Current, 7, &[0]);
        let entry = request.topics.remove(0);
        let topics = topics
            .iter()
            .map(|name| entry.clone().with_name(topic_name(name)));
        request.with_topics(topics.collect())
    };
    pair.compare_txn_offsets(COORDINATOR, case, BY_TOPIC_ID, request)
        .await
}
