//! Share sessions: epochs, partitions, closing and connections.

use anyhow::Result;

use super::group::Group;
use crate::engine::Pair;
use crate::requests::share::{ACCEPT, RELEASE, ack, acknowledge, fetch, idle, open};

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    for version in [1, 2] {
        epochs(pair, version).await?;
    }
    partitions(pair).await?;
    closing(pair).await?;
    connections(pair).await
}

async fn epochs(pair: &mut Pair, version: i16) -> Result<()> {
    let mut group = Group::with_batches(pair, &format!("epochs-{version}"), &[], 1).await?;
    group.version = version;
    group
        .run([
            ("no session", fetch().epoch(1)),
            ("no session", acknowledge().epoch(1)),
            ("close without a session", fetch().epoch(-1)),
            ("close without a session", acknowledge().epoch(-1)),
            ("epoch 0", acknowledge().epoch(0)),
            ("no member id", open().by("")),
            (
                "long member id",
                open().by("0123456789012345678901234567890123456"),
            ),
            ("open", open()),
            ("acknowledge at epoch 0", open().ack(0..=0, ACCEPT)),
            ("wrong epoch", fetch().epoch(7)),
            ("wrong epoch", acknowledge().epoch(7)),
            ("epoch -2", fetch().epoch(-2)),
            ("the session survived", ack(0..=0, ACCEPT).epoch(1)),
            ("no acknowledgements", acknowledge()),
            ("no batches", acknowledge().partition(0)),
            ("idle", idle()),
            ("reopen", open().wait(100)),
            ("the locks survived", idle().ack(1..=1, ACCEPT)),
        ])
        .await
}

async fn partitions(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "partitions", &[], 3).await?;
    group
        .run([
            ("empty session", fetch()),
            ("never fetched", ack(0..=0, ACCEPT)),
            ("add", fetch().partition(0).records(10)),
            (
                "acknowledge and forget",
                fetch().ack(0..=0, ACCEPT).forget(0),
            ),
            ("not in the session", ack(1..=1, ACCEPT)),
            ("ShareAcknowledge did not add it", fetch()),
            ("ShareFetch adds it", fetch().ack(2..=2, ACCEPT).records(10)),
            ("unknown partition", fetch().partition(9)),
            ("unknown and idle", idle()),
            (
                "unknown partition",
                acknowledge().batch(9, (0, 0), &[ACCEPT]),
            ),
            // The wait lets Kafka load the new partition's state, so that the next response has no
            // entry for it.
            (
                "add beside an acknowledgement",
                idle().wait(3000).ack(3..=3, ACCEPT).partition(1).forget(9),
            ),
            ("name again", idle().partition(1)),
            ("forget", idle().forget(0)),
            ("close", acknowledge().epoch(-1)),
            ("forgotten before the close", open().by("b").wait(500)),
        ])
        .await?;
    group.topic = "share-missing".to_owned();
    group
        .run([
            ("open", open()),
            ("acknowledge", ack(0..=0, ACCEPT)),
            ("acknowledge", fetch().ack(0..=0, ACCEPT)),
        ])
        .await
}

async fn closing(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "closing", &[], 1).await?;
    group
        .run([
            ("open", open()),
            ("close", ack(0..=8, ACCEPT).epoch(-1)),
            ("the rest was released", open().by("b").late()),
            ("closed", fetch().epoch(1)),
        ])
        .await?;
    group.append(0).await?;
    group
        .run([
            ("more", fetch().by("b")),
            (
                "close",
                fetch().by("b").ack(9..=18, ACCEPT).partition(1).epoch(-1),
            ),
            ("the rest was released again", open().late()),
            ("close with a bad range", ack(19..=20, ACCEPT).epoch(-1)),
            ("released despite the error", open().by("c").late()),
        ])
        .await
}

async fn connections(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "connections", &[], 1).await?;
    group.run([("open", open())]).await?;

    // If the release were applied first, the fetch would return the record.
    let (waiting, release) = (fetch().wait(500), ack(0..=0, RELEASE));
    group.send(&waiting).await?;
    group.send(&release).await?;
    group.compare("ahead of a release", &waiting).await?;
    group.compare("behind a waiting fetch", &release).await?;

    let first = group.connections.remove(&("a", 1));
    group
        .run([
            ("on a second connection", fetch()),
            ("on a second connection", ack(0..=8, ACCEPT)),
        ])
        .await?;
    group.connections.clear();
    group
        .run([("the second connection closed", open().by("b").wait(300))])
        .await?;
    drop(first);
    group
        .run([
            ("the first connection closed", fetch().by("b").late()),
            ("the session is gone", ack(9..=9, ACCEPT)),
        ])
        .await?;

    group.send(&fetch().by("b").wait(2000)).await?;
    group.connections.clear();
    group
        .run([
            ("closed during a wait", open().wait(300)),
            ("released after the wait", fetch().late().wait(3000)),
        ])
        .await?;

    let first = group.connections.remove(&("a", 1));
    group
        .run([("reopen on a second connection", open().wait(100))])
        .await?;
    drop(first);
    group
        .run([
            ("the replaced connection closed", open().by("c").wait(300)),
            ("the new session", ack(9..=9, ACCEPT)),
        ])
        .await
}
