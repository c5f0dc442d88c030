//! Topics that an ACL denies to all principals and for all operations.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, DeleteAclsRequest, DeleteTopicsRequest,
    FetchRequest, ListOffsetsRequest, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};
use tokio::time::{Instant, sleep};

use super::administration::{create_partitions, delete_records};
use super::transactional_producer::Sender::Current;
use super::transactional_producer::{Protocol, Step, TransactionalProducer};
use super::{share, versions};
use crate::engine::{Names, Pair};
use crate::requests::{
    Fetch, ListOffsets, Produce, beat, commit, configs, create_topic, describe_consumer_groups,
    fetch_committed, full_beat, metadata, metadata_of, offset_for_leader_epoch, text, topic_name,
};

const OPEN: &str = "acls-open";
const SECRET: &str = "acls-secret";
/// This topic is denied and never created.
const ABSENT: &str = "acls-absent";

/// This constant and the next five are Kafka's codes for the parts of an ACL.
const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const LITERAL: i8 = 3;
const ALL: i8 = 2;
const CLUSTER_ACTION: i8 = 7;
const DENY: i8 = 2;
const ACLS: i16 = 3;
const METADATA: i16 = 12;
const FETCH: i16 = 17;
/// Kafka resolves a group's patterns at most every 10 s.
const NEXT_RESOLUTION: Duration = Duration::from_secs(12);

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    for topic in [OPEN, SECRET] {
        pair.create(topic, &[&[1]]).await?;
        let batch = pair.batch(&["record"]).build();
        pair.append(topic, 0, &batch).await?;
    }
    deny(pair, SECRET).await?;
    deny(pair, ABSENT).await?;
    // The listing of all topics comes first, because groups and transactions add internal topics in
    // Kafka.
    topic_metadata(pair).await?;
    administration(pair).await?;
    logs(pair).await?;
    session(pair).await?;
    offsets(pair).await?;
    subscription(pair).await?;
    for protocol in [Protocol::V1, Protocol::V2] {
        transaction(pair, protocol).await?;
    }
    share::acls::run(pair).await?;
    pattern(pair).await?;
    leader_epochs(pair).await
}

async fn create_acl(pair: &mut Pair, (kind, name): (i8, &str), operation: i8) -> Result<()> {
    let acl = AclCreation::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text("User:*"))
        .with_host(text("*"))
        .with_operation(operation)
        .with_permission_type(DENY);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    pair.real.call(1, &request, ACLS).await.map(drop)
}

pub(super) async fn deny(pair: &mut Pair, topic: &str) -> Result<()> {
    create_acl(pair, (TOPIC, topic), ALL).await?;
    pair.broker.deny_topic(topic);
    wait_for_acl(pair, topic, true).await
}

pub(super) async fn allow(pair: &mut Pair, topic: &str) -> Result<()> {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPIC)
        .with_resource_name_filter(Some(text(topic)))
        .with_pattern_type_filter(LITERAL)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ALL)
        .with_permission_type(DENY);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    pair.real.call(1, &request, ACLS).await?;
    pair.broker.allow_topic(topic);
    wait_for_acl(pair, topic, false).await
}

async fn wait_for_acl(pair: &mut Pair, topic: &str, is_denied: bool) -> Result<()> {
    let denied = ResponseError::TopicAuthorizationFailed.code();
    pair.real
        .wait_until(1, &metadata_of(&[topic]), METADATA, |response| {
            let mut topics = response.topics.iter();
            topics.all(|topic| (topic.error_code == denied) == is_denied)
        })
        .await
}

async fn topic_metadata(pair: &mut Pair) -> Result<()> {
    for version in versions::<MetadataRequest>() {
        let named = metadata_of(&[OPEN, SECRET, ABSENT])
            .with_include_topic_authorized_operations(version >= 8);
        pair.compare("by name", version, |_| named.clone()).await?;
        let all = MetadataRequest::default().with_topics((version == 0).then(Vec::new));
        pair.compare("all topics", version, |_| all.clone()).await?;
        if version >= METADATA {
            pair.compare("by id", version, |names| {
                let by_id = |topic| {
                    MetadataRequestTopic::default()
                        .with_name(None)
                        .with_topic_id(names.topic(topic))
                };
                metadata(vec![by_id(OPEN), by_id(SECRET)])
            })
            .await?;
        }
    }
    Ok(())
}

/// The ACL prevents neither a creation nor a deletion, because the principal has those rights on
/// the cluster.
async fn administration(pair: &mut Pair) -> Result<()> {
    for topic in [SECRET, ABSENT] {
        pair.compare(topic, 4, |_| configs::describe(topic)).await?;
        let change = [("retention.ms", configs::SET, Some("1"))];
        pair.compare(topic, 1, |_| configs::alter(topic, &change))
            .await?;
        pair.compare(topic, 3, |_| create_partitions(topic, 2))
            .await?;
        pair.compare(topic, 2, |_| delete_records(topic, &[(0, 1)]))
            .await?;
        let create = create_topic(topic, &[&[1]], &[]).with_validate_only(true);
        pair.compare(topic, 4, |_| create.clone()).await?;
    }
    let delete = DeleteTopicsRequest::default().with_timeout_ms(10_000);
    let delete = delete.with_topic_names(vec![topic_name(ABSENT)]);
    pair.compare(ABSENT, 5, |_| delete.clone()).await.map(drop)
}

/// Reads and writes an existing partition, a missing partition and a missing topic.
async fn logs(pair: &mut Pair) -> Result<()> {
    let batch = pair.batch(&["record"]).build();
    for (topic, partition) in [(SECRET, 0), (SECRET, 7), (ABSENT, 0)] {
        let case = format!("{topic}-{partition}");
        for version in versions::<ProduceRequest>() {
            let produce = Produce::to(topic, partition, &batch).and(OPEN, 0, &batch);
            pair.produce(&case, version, &produce).await?;
        }
        for version in versions::<FetchRequest>() {
            let alone = Fetch::of([(topic, partition, 0)]);
            pair.fetch(&case, version, &alone).await?;
            let both = Fetch::of([(topic, partition, 0), (OPEN, 0, 0)]);
            pair.fetch(format!("{case} and another"), version, &both)
                .await?;
        }
        for version in versions::<ListOffsetsRequest>() {
            pair.compare(&case, version, |_| {
                ListOffsets::of(topic, partition, -1).request(version)
            })
            .await?;
        }
    }
    let unacknowledged = Produce::to(SECRET, 0, &batch).acks(0);
    pair.produce("acks=0", 9, &unacknowledged).await
}

/// The ACL is added and removed while a fetch session holds the partition.
async fn session(pair: &mut Pair) -> Result<()> {
    allow(pair, SECRET).await?;
    let end = pair.broker.offsets(OPEN, 0)?.log_end_offset;
    let at_the_end = Fetch::of([(SECRET, 0, 1), (OPEN, 0, end)]).wait(0);
    pair.open_session("acls", FETCH, &at_the_end).await?;
    let next = |epoch| Fetch::next("acls", epoch).wait(300);
    deny(pair, SECRET).await?;
    pair.fetch("denied in a session", FETCH, &next(1)).await?;
    pair.fetch("still denied in a session", FETCH, &next(2))
        .await?;
    allow(pair, SECRET).await?;
    pair.fetch("allowed in a session", FETCH, &next(3)).await?;
    pair.fetch("still allowed in a session", FETCH, &next(4))
        .await
}

async fn offsets(pair: &mut Pair) -> Result<()> {
    let group = pair.group("acls-offsets").await?;
    let commit_all = |offset| {
        let of = |topic| commit(&group, text(""), -1, (topic, 0, offset), "");
        let topics = [SECRET, OPEN, ABSENT]
            .into_iter()
            .flat_map(|topic| of(topic).topics);
        of(OPEN).with_topics(topics.collect())
    };
    pair.compare("before the ACL", 9, |_| commit_all(1)).await?;
    deny(pair, SECRET).await?;
    for version in versions::<OffsetCommitRequest>() {
        pair.compare("denied", version, |_| commit_all(2)).await?;
    }
    let named: [(&str, &[i32]); 3] = [(SECRET, &[0]), (OPEN, &[0]), (ABSENT, &[0])];
    for version in versions::<OffsetFetchRequest>() {
        pair.compare("by name", version, |_| {
            fetch_committed(version, &group, Some(&named))
        })
        .await?;
        if version >= 2 {
            pair.compare("all offsets", version, |_| {
                fetch_committed(version, &group, None)
            })
            .await?;
        }
    }
    allow(pair, SECRET).await?;
    pair.compare("allowed again", 9, |_| fetch_committed(9, &group, None))
        .await
        .map(drop)
}

/// A KIP-848 member subscribes by name.
async fn subscription(pair: &mut Pair) -> Result<()> {
    let group = pair.group("acls-names").await?;
    let full =
        |member, epoch, topics: &[&str]| full_beat(&group, text(member), epoch, topics, Vec::new());
    pair.compare("a missing topic", 1, |_| full("a", 0, &[OPEN, ABSENT]))
        .await?;
    let joined = pair
        .compare("before the ACL", 1, |_| full("a", 0, &[OPEN, SECRET]))
        .await?;
    let epoch = joined.real.context("no response")?.member_epoch;
    deny(pair, SECRET).await?;
    for (case, request) in [
        ("an unchanged subscription", beat(&group, text("a"), epoch)),
        ("a repeated subscription", full("a", epoch, &[OPEN, SECRET])),
        ("a new member", full("b", 0, &[OPEN, SECRET])),
        ("an invalid request", full("", 0, &[SECRET])),
    ] {
        pair.compare(case, 1, |_| request.clone()).await?;
    }
    pair.compare("an assigned topic", 1, |_| {
        describe_consumer_groups(&[&group])
    })
    .await
    .map(drop)
}

async fn transaction(pair: &mut Pair, protocol: Protocol) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "acls", protocol).await?;
    deny(pair, &producer.topic).await?;
    let steps = [
        Step::AddPartition(Current),
        Step::Write(Current, 0),
        Step::AddOffsets(Current),
        Step::Offsets(Current),
    ];
    producer.run(pair, &steps).await?;
    pair.compare("with an allowed topic", 3, |names: &Names| {
        let mut request = producer.add_partitions(names, Current, &[0]);
        let denied = request.v3_and_below_topics.clone();
        let allowed = denied
            .into_iter()
            .map(|topic| topic.with_name(topic_name(OPEN)));
        request.v3_and_below_topics.extend(allowed);
        request
    })
    .await?;
    allow(pair, &producer.topic).await?;
    producer.run(pair, &steps).await?;
    producer.run(pair, &[Step::Commit(Current)]).await
}

/// A KIP-848 member subscribes to a pattern. Kafka resolves it in the background, so only the
/// outcomes are compared.
async fn pattern(pair: &mut Pair) -> Result<()> {
    let group = pair.group("acls-pattern").await?;
    let mut epochs = [0, 0];
    let mut settle = async |pair: &mut Pair, case: &str| {
        let (end, mut counts) = (Instant::now() + NEXT_RESOLUTION, [0, 0]);
        while Instant::now() < end {
            let sides = [&mut pair.real, &mut pair.ours];
            for ((side, epoch), count) in sides.into_iter().zip(&mut epochs).zip(&mut counts) {
                let request = full_beat(&group, text("a"), *epoch, &[], Vec::new())
                    .with_subscribed_topic_regex(Some(text("acls-(open|secret)")));
                let received = side.call(1, &request, 1).await?;
                let response = received.response.map_err(anyhow::Error::msg)?;
                ensure!(response.error_code == 0, "{case}: {response:?}");
                *epoch = response.member_epoch;
                *count = response
                    .assignment
                    .context("no assignment")?
                    .topic_partitions
                    .len();
            }
            sleep(Duration::from_millis(500)).await;
        }
        pair.compare_fact::<ConsumerGroupHeartbeatRequest>(case, 1, counts[0], counts[1]);
        anyhow::Ok(())
    };
    settle(pair, "a pattern matches a denied topic").await?;
    allow(pair, SECRET).await?;
    settle(pair, "a matching topic is allowed").await?;
    pair.create("acls-unrelated", &[&[1]]).await?;
    settle(pair, "a topic is created after the ACL was removed").await?;
    deny(pair, SECRET).await?;
    settle(pair, "an assigned topic is denied").await?;
    pair.create("acls-unrelated-too", &[&[1]]).await?;
    settle(pair, "a topic is created after the ACL was added").await
}

/// Kafka checks no topic ACL for a principal that may act as a broker, which a client normally may
/// not. These cases come last, because the broker shares the principal and can no longer reach its
/// controller.
async fn leader_epochs(pair: &mut Pair) -> Result<()> {
    create_acl(pair, (CLUSTER, "kafka-cluster"), CLUSTER_ACTION).await?;
    let request = offset_for_leader_epoch(SECRET, 0, (0, 0), 4);
    pair.real
        .wait_until(1, &request, 4, |response| {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.all(|partition| partition.error_code != 0)
        })
        .await?;
    for (topic, partition) in [(OPEN, 0), (SECRET, 0), (SECRET, 7), (ABSENT, 0)] {
        for version in versions::<OffsetForLeaderEpochRequest>() {
            let request = |_: &Names| offset_for_leader_epoch(topic, partition, (0, 0), version);
            pair.compare(format!("{topic}-{partition}"), version, request)
                .await?;
        }
    }
    Ok(())
}
