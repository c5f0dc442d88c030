//! DeleteGroups.

use anyhow::Result;
use kafka_protocol::messages::{DeleteGroupsRequest, GroupId};

use super::super::versions;
use super::Classic;
use crate::engine::Pair;
use crate::requests::{beat, commit, full_beat, text};

const TOPIC: &str = "group-deletion";

fn delete(groups: &[&str]) -> DeleteGroupsRequest {
    let ids = groups.iter().map(|id| GroupId(text(id)));
    DeleteGroupsRequest::default().with_groups_names(ids.collect())
}

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    pair.create(TOPIC, &[&[1]]).await?;
    for version in versions::<DeleteGroupsRequest>() {
        let id = pair.group("deletion-offsets").await?;
        pair.compare("offsets alone", 8, |_| {
            commit(&id, "".into(), -1, (TOPIC, 0, 1), "")
        })
        .await?;
        pair.compare_at(2, "another node", version, |_| delete(&[&id]))
            .await?;
        for (case, times) in [("no group", 0), ("twice", 2), ("deleted", 1)] {
            pair.compare(case, version, |_| delete(&vec![id.as_str(); times]))
                .await?;
        }
    }
    let classic = Classic::with_offsets(pair, "deletion-classic", TOPIC, 9).await?;
    classic.enter(pair, "a").await?;
    pair.compare("a classic member", 2, |_| delete(&[&classic.id]))
        .await?;
    classic.leave(pair, "leave", &["a"]).await?;
    pair.compare("an empty classic group", 2, |_| delete(&[&classic.id]))
        .await?;

    let id = pair.group("deletion-consumer").await?;
    for (case, heartbeat) in [
        ("a consumer", full_beat(&id, text("b"), 0, &[TOPIC], vec![])),
        ("an empty consumer group", beat(&id, text("b"), -1)),
    ] {
        pair.compare(case, 1, |_| heartbeat.clone()).await?;
        pair.compare(case, 2, |_| delete(&[&id])).await?;
    }
    Ok(())
}
