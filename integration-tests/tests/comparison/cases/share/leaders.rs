//! Leader changes, topic deletion, compaction and broker restarts.

use std::time::Duration;

use anyhow::Result;
use integration_tests::kafka::Cluster;
use kafka_protocol::messages::DeleteTopicsRequest;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::group::Group;
use crate::cases::session_moves::move_leader;
use crate::engine::Pair;
use crate::requests::share::{ACCEPT, GAP, RELEASE, ack, fetch, idle, open};
use crate::requests::{Produce, topic_name};

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    moves(pair, "election", &[1, 2]).await?;
    moves(pair, "reassignment", &[1]).await?;
    deletion(pair).await
}

/// Leaves offsets 0 to 2 accepted, 3 held on its second delivery, and 4 to 9 held on their first.
async fn hold_records(group: &mut Group<'_>) -> Result<()> {
    group
        .run([
            ("open", open()),
            ("acknowledge", ack(0..=2, ACCEPT).ack(3..=3, RELEASE)),
            ("redelivery", fetch()),
        ])
        .await
}

async fn moves(pair: &mut Pair, name: &str, replicas: &[i32]) -> Result<()> {
    let mut group = Group::configure(pair, name, &[]).await?;
    group.pair.create(&group.topic, &[replicas; 2]).await?;
    group.join(2).await?;
    group.append(0).await?;
    hold_records(&mut group).await?;
    group.run([("not the leader", open().at(2))]).await?;
    move_leader(group.pair, &group.topic, 2).await?;
    group
        .run([
            ("old leader", ack(4..=4, ACCEPT)),
            ("old leader", fetch().ack(4..=4, ACCEPT)),
            ("0 records", fetch().records(0).ack(4..=4, ACCEPT)),
            ("still in the session", fetch()),
            ("beside an idle partition", idle().partition(1)),
            ("forget", idle().forget(0)),
            ("new leader, before a fetch", ack(4..=4, ACCEPT).at(2)),
            ("new leader", fetch().at(2).exactly(3)),
            ("the lock was lost", ack(9..=9, ACCEPT).at(2)),
            ("the rest", fetch().at(2)),
        ])
        .await?;
    let waiting = fetch().at(2).wait(3000);
    group.send(&waiting).await?;
    sleep(Duration::from_millis(500)).await;
    move_leader(group.pair, &group.topic, 1).await?;
    group.compare("moved during a wait", &waiting).await?;
    group.run([("moved back", fetch().partition(0))]).await
}

async fn deletion(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "deletion", &[], 1).await?;
    hold_records(&mut group).await?;
    let request = DeleteTopicsRequest::default()
        .with_timeout_ms(10_000)
        .with_topic_names(vec![topic_name(&group.topic)]);
    group.pair.compare("delete", 4, |_| request.clone()).await?;
    group.pair.wait_until_gone(&group.topic).await?;
    group
        .run([
            ("deleted", ack(4..=4, ACCEPT)),
            ("deleted", fetch()),
            ("forget", fetch().forget(0)),
        ])
        .await
}

/// Compacts a log and restarts the broker, so it needs its own cluster.
pub(crate) async fn disruptions(pair: &mut Pair) -> Result<()> {
    compaction(pair).await?;
    let mut group = Group::with_batches(pair, "restart", &[], 1).await?;
    hold_records(&mut group).await?;
    // The test broker is killed first, because Kafka's restart may outlast the locks.
    group.pair.broker.kill_node(1).await?;
    let kafka = group.pair.kafka;
    spawn_blocking(|| kafka.kill(1).and_then(|()| kafka.start_node(1))).await??;
    group.pair.broker.restart_node(1).await?;
    group
        .pair
        .wait_until_known(1, &group.topic, 0, true)
        .await?;
    group.connections.clear();
    group
        .run([
            ("the session is gone", ack(4..=4, ACCEPT)),
            ("reopen", open().wait(30_000)),
        ])
        .await
}

async fn compaction(pair: &mut Pair) -> Result<()> {
    let mut group = Group::configure(pair, "compaction", &[]).await?;
    let (kafka, topic) = (group.pair.kafka, group.topic.clone());
    group.pair.create(&topic, &[&[1]]).await?;
    group.join(1).await?;
    // Only the last x survives: offsets 0, 1, 3, 5 to 8, 10 and 11 are removed.
    for keys in ["xx", "axb", "xxxx", "c", "xx", "dx"] {
        let records = keys.chars().map(|key| (key.to_string(), "value"));
        let batch = records.fold(group.pair.batch(&[]), |batch, record| batch.record(record));
        let request = Produce::to(&topic, 0, &batch.build()).request(9, &group.pair.real.names);
        group.pair.real.call(1, &request, 9).await?;
    }
    spawn_blocking(move || {
        let configs = Cluster::COMPACTED.map(|(key, value)| (key, Some(value)));
        kafka.alter_topic_configs(&topic, &configs)?;
        kafka.compact(&topic)
    })
    .await??;
    group.pair.copy_log(1, &group.topic, 0).await?;
    group
        .run([
            ("after a removed batch", open().exactly(1)),
            ("only a removed record", fetch().exactly(1)),
            ("into a removed batch", fetch().exactly(2)),
            ("across a removed batch", fetch().records(4)),
            ("gaps", ack(3..=3, GAP).ack(10..=11, GAP)),
            ("across offsets never acquired", ack(4..=9, ACCEPT)),
        ])
        .await
}
