//! TxnOffsetCommit: which members it fences under both group protocols, and what a rejection leaves behind.

use anyhow::Result;
use kafka_protocol::messages::TxnOffsetCommitRequest;

use super::super::transactional_producer::Sender::Current;
use super::super::transactional_producer::Step::{AddOffsets, Commit, Offsets};
use super::super::transactional_producer::{Protocol, TransactionalProducer};
use super::{Classic, Consumers};
use crate::engine::{Names, Pair};
use crate::requests::{commit, group_id, text};

/// The versions that name a member.
const MEMBER_VERSIONS: [i16; 3] = [3, 4, 5];
/// The first version with a leader epoch.
const LEADER_EPOCHS: i16 = 2;
const OTHER_NODE: i32 = 2;
const LEAVE: i32 = -1;

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    classic(pair).await?;
    consumers(pair).await?;
    partitions(pair).await
}

async fn begin(pair: &mut Pair, name: &str) -> Result<TransactionalProducer> {
    let mut producer = TransactionalProducer::start(pair, name, Protocol::V1).await?;
    producer.run(pair, &[AddOffsets(Current)]).await?;
    Ok(producer)
}

/// Commits as several senders around the member `a` and its generation, each in a transaction of its own.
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
                pair.compare(format!("{case}, {partitions:?}"), version, request)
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
    pair.compare("no group", 3, request).await?;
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
    for version in 0..=5 {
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
        pair.compare("long metadata and an unknown partition", version, request)
            .await?;
        pair.compare_at(OTHER_NODE, "another node", version, request)
            .await?;
        pair.compare("no group id", version, |names| {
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
