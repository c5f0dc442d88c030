//! Which records a ShareFetch acquires.

use std::time::Duration;

use anyhow::Result;
use record_batch::Compression;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::group::{Group, Setting};
use crate::cases::transaction_log::{Step, TransactionLog};
use crate::clusters::TRANSACTIONS;
use crate::engine::Pair;
use crate::requests::share::{ACCEPT, GAP, RELEASE, ack, fetch, idle, open};

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    limits(pair).await?;
    waiting(pair).await?;
    large_batches(pair).await?;
    window(pair).await?;
    delivery_limit(pair).await?;
    retention(pair).await?;
    transactions(pair, "share-uncommitted", &[]).await?;
    transactions(pair, "share-committed", &[Setting::ReadCommitted]).await?;
    aborted_window(pair).await
}

async fn limits(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "limits", &[], 14).await?;
    group
        .run([
            ("3 records", open().records(3)),
            ("11 records", fetch().records(11)),
            ("exactly 3", fetch().exactly(3)),
            ("exactly 9", fetch().exactly(9)),
            ("rest of a batch", fetch().records(1)),
            ("0 records", fetch().records(0)),
            ("exactly 0", fetch().exactly(0)),
            ("zero limits", fetch().zero_limits().ack(0..=0, ACCEPT)),
            ("0 records, new partition", fetch().records(0).partition(1)),
            (
                "0 records, unknown partition",
                fetch().records(0).partition(9),
            ),
            ("0 records, forget", fetch().records(0).forget(1).forget(9)),
            ("0 bytes", fetch().max_bytes(0)),
            ("1 byte", fetch().max_bytes(1)),
            ("2.5 batches", fetch().max_bytes(480)),
            ("release 20", ack(10..=29, RELEASE)),
            ("1 of 20 released", fetch().records(1)),
            ("release 20 again", ack(10..=29, RELEASE)),
            ("exactly 1 of 20", fetch().exactly(1)),
            ("1 of 19 released", fetch().records(1)),
            ("release 1", ack(1..=1, RELEASE)),
            ("old and new", fetch().records(2)),
            ("batch size", fetch().batch_size(10)),
            ("release two batches", ack(120..=139, RELEASE)),
            ("1 of two batches", fetch().records(1)),
        ])
        .await
}

async fn waiting(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "waiting", &[Setting::Latest], 1).await?;
    // The wait covers the time that Kafka takes to load the partitions and look up their ends.
    group
        .run([
            ("latest", open().partition(1).wait(2000)),
            ("0 records", fetch().records(0)),
            ("0 bytes suffice", fetch().min_bytes(0)),
        ])
        .await?;
    group.send(&fetch()).await?;
    group.append(0).await?;
    group.compare("woken by an append", &fetch()).await?;
    let waiting = open().by("b").wait(2000);
    group.send(&waiting).await?;
    sleep(Duration::from_millis(500)).await;
    group.run([("release", ack(10..=19, RELEASE))]).await?;
    group.compare("not woken by a release", &waiting).await?;
    group.append(0).await?;
    group
        .run([("too few bytes", idle().min_bytes(10_000))])
        .await?;
    for partition in [0, 1].repeat(6) {
        group.append(partition).await?;
    }
    // After a response with records of both partitions, the order in which Kafka reads them varies
    // from run to run. A case whose result depends on that order therefore follows a response with
    // only one.
    group
        .run([
            ("rotation 1", fetch().records(10)),
            ("rotation 2", fetch().records(10)),
            ("rotation 3", fetch().records(10)),
            ("records are summed", fetch().exactly(60)),
        ])
        .await?;
    for _ in 0..2 {
        group.append(0).await?;
    }
    group
        .run([("bytes are divided", fetch().max_bytes(480))])
        .await
}

/// Each batch has about 190 bytes, and so exceeds its partition's part of `MaxBytes`.
async fn large_batches(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "large-batches", &[], 1).await?;
    group.run([("open", open().partition(1).late())]).await?;
    for partition in [0, 1] {
        group.append(partition).await?;
    }
    // The fetch offset has moved only in partition 0, so Kafka reads the two separately.
    group
        .run([("a batch from each read", fetch().max_bytes(300))])
        .await?;
    // Kafka's order of the partitions varies after a response with both, so one with only
    // partition 0 must precede the case that depends on that order.
    group.append(0).await?;
    group
        .run([("one partition", fetch()), ("idle", idle())])
        .await?;
    for partition in [0, 1].repeat(2) {
        group.append(partition).await?;
    }
    group
        .run([
            ("a batch from the only read", fetch().max_bytes(300)),
            ("two reads of one byte", fetch().max_bytes(1)),
            ("the last batch", fetch().max_bytes(300)),
        ])
        .await
}

async fn window(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "window", &[Setting::Window(105)], 13).await?;
    group
        .run([
            ("exactly the window", open().exactly(500)),
            ("the rest of its last batch", fetch()),
            ("full", idle()),
            ("two are held", ack(2..=104, ACCEPT)),
            ("still full", idle()),
            ("release", ack(1..=1, RELEASE)),
            ("redelivery while full", fetch()),
            ("free one offset", ack(0..=0, ACCEPT)),
            ("still over the limit", idle()),
            ("free the rest", ack(1..=1, ACCEPT)),
            ("open again", fetch()),
        ])
        .await
}

async fn delivery_limit(pair: &mut Pair) -> Result<()> {
    let schedules = [
        (2, vec![0..=9, 0..=9]),
        (
            5,
            vec![
                0..=9,
                0..=9,
                0..=9,
                0..=4,
                0..=0,
                1..=1,
                2..=2,
                3..=3,
                4..=4,
                5..=9,
            ],
        ),
    ];
    for (limit, deliveries) in schedules {
        let settings = [Setting::DeliveryLimit(limit)];
        let mut group =
            Group::with_batches(pair, &format!("attempts-{limit}"), &settings, 1).await?;
        for (round, offsets) in deliveries.into_iter().enumerate() {
            let case = format!("round {round}");
            group
                .run([
                    (&*case, fetch().partition(0)),
                    (&*case, ack(offsets, RELEASE)),
                ])
                .await?;
        }
        group.append(0).await?;
        group.run([("with new records", fetch())]).await?;
    }
    Ok(())
}

async fn retention(pair: &mut Pair) -> Result<()> {
    let mut group = Group::with_batches(pair, "retention", &[], 3).await?;
    group.run([("open", open().records(10))]).await?;
    let (kafka, topic) = (group.pair.kafka, group.topic.clone());
    group.pair.broker.delete_records(&topic, 0, 25)?;
    spawn_blocking(move || kafka.delete_records(&topic, 0, 25)).await??;
    group
        .run([
            ("below the log start", fetch()),
            ("from the log start", fetch().min_bytes(0)),
            ("deleted while held", ack(0..=9, ACCEPT)),
        ])
        .await
}

async fn transactions(pair: &mut Pair, topic: &'static str, settings: &[Setting]) -> Result<()> {
    let mut group = Group::configure(pair, topic.trim_start_matches("share-"), settings).await?;
    let mut log = TransactionLog::create(group.pair, topic).await?;
    group.join(1).await?;
    let data = |producer| Step::Data(producer, 2, Compression::None);
    let steps = [
        data(1),
        Step::Abort(1),
        data(1),
        data(2),
        Step::Commit(1),
        Step::Abort(2),
        Step::Plain(1),
        data(3),
    ];
    log.write(group.pair, &steps).await?;
    let cases = [
        ("only aborted records", open().exactly(2)),
        ("only a marker", fetch().exactly(1)),
        ("the rest", fetch()),
        ("a marker as a gap", ack(7..=7, GAP)),
        ("aborted records", ack(5..=6, GAP)),
        ("open transaction", idle()),
    ];
    group
        .run(cases.map(|(case, request)| (case, request.at(TRANSACTIONS))))
        .await?;
    log.write(group.pair, &[Step::Abort(3)]).await?;
    group
        .run([("aborted at last", fetch().at(TRANSACTIONS))])
        .await
}

/// Aborted records count towards the lock window until an acknowledgement moves it.
async fn aborted_window(pair: &mut Pair) -> Result<()> {
    let settings = [Setting::ReadCommitted, Setting::Window(100)];
    let mut group = Group::configure(pair, "aborted-window", &settings).await?;
    let mut log = TransactionLog::create(group.pair, "share-aborted-window").await?;
    group.join(1).await?;
    let data = |batches| Step::Data(1, batches, Compression::None);
    let steps = [
        data(99),
        Step::Abort(1),
        Step::Plain(1),
        data(101),
        Step::Abort(1),
        Step::Plain(1),
    ];
    log.write(group.pair, &steps).await?;
    let cases = [
        ("only aborted records", open().exactly(50)),
        ("the marker fills the window", fetch()),
        ("full", idle()),
        ("the marker as a gap", ack(99..=99, GAP)),
        ("open again", fetch().exactly(1)),
        ("accept", ack(100..=100, ACCEPT)),
        ("a window of aborted records", fetch()),
        ("stalled", idle()),
    ];
    group
        .run(cases.map(|(case, request)| (case, request.at(TRANSACTIONS))))
        .await
}
