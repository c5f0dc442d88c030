//! A topic that is denied while a share group reads it.

use anyhow::Result;

use super::group::Group;
use crate::cases::acls::{allow, deny};
use crate::engine::Pair;
use crate::requests::share::{ACCEPT, ack, describe, fetch, heartbeat, open};

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "acls", &[], 2).await?;
    let (id, topic) = (group.id.clone(), group.topic.clone());
    group.run([("before the ACL", open().records(10))]).await?;
    deny(group.pair, &topic).await?;
    let join = heartbeat(&id, "b", 0, Some(&[&topic]));
    group.pair.compare("denied", 1, |_| join.clone()).await?;
    group.pair.compare("denied", 1, |_| describe(&id)).await?;
    group
        .run([
            ("a fetch", fetch()),
            ("another fetch", fetch()),
            ("an acknowledgement", ack(0..=4, ACCEPT)),
            ("a fetch that acknowledges", fetch().ack(0..=4, ACCEPT)),
            ("a new session", open().by("b")),
        ])
        .await?;
    allow(group.pair, &topic).await?;
    group
        .run([("allowed again", fetch().ack(0..=9, ACCEPT))])
        .await
}
