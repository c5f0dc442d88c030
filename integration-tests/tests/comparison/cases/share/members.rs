//! ShareGroupHeartbeat, ShareGroupDescribe, and group ids that belong to another type of group.

use std::time::Duration;

use anyhow::Result;
use test_broker::ShareGroupConfig;

use super::group::Group;
use crate::engine::Pair;
use crate::requests::share::{ACCEPT, ack, describe, heartbeat, open};
use crate::requests::{self, commit, fetch_committed, full_beat, join, text};

const TOPIC: &str = "share-members";

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    let mut group = Group::configure(pair, "members", &[]).await?;
    group.pair.create(TOPIC, &[&[1]]).await?;
    group.join(1).await?;
    group.append(0).await?;
    group.run([("open", open())]).await?;
    let id = group.id.clone();
    group.pair.compare("assigned", 1, |_| describe(&id)).await?;
    let operations = describe(&id).with_include_authorized_operations(true);
    group
        .pair
        .compare("operations", 1, |_| operations.clone())
        .await?;
    let leave = heartbeat(&id, "a", -1, None);
    group.pair.compare("leave", 1, |_| leave.clone()).await?;
    group.run([("after leaving", ack(0..=9, ACCEPT))]).await?;
    epochs(pair).await?;
    other_types(pair, &id).await
}

/// The topics do not exist, so Kafka's epochs do not depend on when it initializes their state.
async fn epochs(pair: &mut Pair) -> Result<()> {
    let id = pair.group("share-heartbeats").await?;
    let config = ShareGroupConfig::default().heartbeat_interval(Duration::from_millis(200));
    pair.broker.configure_share_group(&id, config);
    let topics = Some(&["share-absent"][..]);
    let cases = [
        ("no group", "a", 1, None),
        ("leave no group", "a", -1, None),
        ("no member id", "", 0, topics),
        ("no subscription", "a", 0, None),
        ("empty subscription", "a", 0, Some(&[])),
        ("epoch -2", "a", -2, None),
        ("join", "a", 0, topics),
        ("unchanged", "a", 2, None),
        ("full", "a", 2, topics),
        ("second member", "b", 0, topics),
        ("new epoch", "a", 2, None),
        ("previous epoch", "a", 2, None),
        ("future epoch", "a", 9, None),
        ("resubscribe", "a", 3, Some(&["share-absent-too"])),
        ("old epoch", "a", 2, None),
        ("rejoin", "a", 0, topics),
        ("unsubscribe", "a", 5, Some(&[])),
        ("unknown member", "c", 2, None),
        ("unknown member leaves", "c", -1, None),
        ("leave", "b", -1, None),
        ("after leaving", "b", 3, None),
    ];
    for (case, member, epoch, topics) in cases {
        pair.compare(case, 1, |_| heartbeat(&id, member, epoch, topics))
            .await?;
        pair.compare(case, 1, |_| describe(&id)).await?;
    }
    pair.compare("no group id", 1, |_| heartbeat("", "a", 0, topics))
        .await?;
    pair.compare("no group id", 1, |_| describe("")).await?;
    pair.compare_at(2, "not the coordinator", 1, |_| describe(&id))
        .await?;
    pair.compare_at(2, "not the coordinator", 1, |_| {
        heartbeat(&id, "a", 0, topics)
    })
    .await?;
    Ok(())
}

async fn other_types(pair: &mut Pair, share: &str) -> Result<()> {
    let consumer = |id: &str| full_beat(id, text("a"), 0, &[TOPIC], Vec::new());
    let offsets = |id: &str| commit(id, text(""), -1, (TOPIC, 0, 1), "");
    let case = "an empty share group";
    pair.compare(case, 1, |_| consumer(share)).await?;
    pair.compare(case, 1, |_| describe(share)).await?;
    pair.compare(case, 1, |_| requests::describe_consumer_groups(&[share]))
        .await?;
    for version in [5, 6] {
        pair.compare(case, version, |_| requests::describe_groups(&[share]))
            .await?;
    }
    pair.compare(case, 9, |_| join(9, share, TOPIC, text("")))
        .await?;
    pair.compare(case, 4, |_| requests::heartbeat(share, text("a"), 1))
        .await?;
    for version in [7, 9] {
        pair.compare(case, version, |_| offsets(share)).await?;
        pair.compare(case, version, |_| fetch_committed(version, share, None))
            .await?;
    }
    let with_member = pair.group("share-consumer").await?;
    pair.compare("join", 1, |_| consumer(&with_member)).await?;
    let with_offsets = pair.group("share-offsets").await?;
    pair.compare("commit", 9, |_| offsets(&with_offsets))
        .await?;
    for id in [with_member, with_offsets] {
        pair.compare(&id, 1, |_| describe(&id)).await?;
        pair.compare(&id, 1, |_| heartbeat(&id, "b", 0, Some(&[TOPIC])))
            .await?;
    }
    Ok(())
}
