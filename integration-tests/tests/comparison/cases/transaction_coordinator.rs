//! The transaction coordinator in both protocol versions: scripts for the known cases, and seeded
//! walks for the rest.

use anyhow::Result;
use fastrand::Rng;

use super::groups::transactional;
use super::transactional_producer::Protocol::{self, V1, V2};
use super::transactional_producer::Sender::{self, Current, Epoch, OtherId, Remembered};
use super::transactional_producer::Step::{
    self, Abort, AddOffsets, AddPartition, Commit, Offsets, Resume, Start, Write, WritePlain,
};
use super::transactional_producer::TransactionalProducer;
use crate::engine::Pair;
use crate::requests::{find_coordinator, text};

const TRANSACTION: i8 = 1;
const OTHER_NODE: i32 = 2;
const WALKS: u64 = 3;
const WALK_STEPS: usize = 120;
const SHORT_TIMEOUT_MS: i32 = 1_000;
/// The highest epoch that a producer gets.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// The cases run one at a time. Kafka verifies concurrent writes in one batch, and chooses between
/// INVALID_TXN_STATE and TRANSACTION_ABORTABLE for all of them by the version of the first.
pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    invalid_requests(pair).await?;
    for protocol in [V1, V2] {
        scripts(pair, protocol).await?;
        for seed in 0..WALKS {
            walk(pair, protocol, seed, Offsets).await?;
        }
    }
    transactional::run(pair).await
}

/// Kafka 3.9 has no `transaction.version`, and lets no producer resume after its coordinator has
/// aborted.
pub(crate) async fn before_version_2(pair: &mut Pair) -> Result<()> {
    scripts(pair, V1).await?;
    for seed in 0..WALKS {
        // Offsets of another epoch would repeat the known difference of `stale_offsets` in all
        // later steps.
        walk(pair, V1, seed, |_| Offsets(Current)).await?;
    }
    Ok(())
}

async fn scripts(pair: &mut Pair, protocol: Protocol) -> Result<()> {
    life_cycle(pair, protocol).await?;
    sequences(pair, protocol).await?;
    fencing(pair, protocol).await?;
    stale_offsets(pair, protocol).await?;
    timeout(pair, protocol).await
}

/// Writes a record and an offset, as the protocol requires.
async fn fill(pair: &mut Pair, producer: &mut TransactionalProducer) -> Result<()> {
    if producer.protocol == V1 {
        producer
            .run(pair, &[AddPartition(Current), AddOffsets(Current)])
            .await?;
    }
    producer
        .run(pair, &[Write(Current, 0), Offsets(Current)])
        .await
}

async fn life_cycle(pair: &mut Pair, protocol: Protocol) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "life-cycle", protocol).await?;
    producer
        .run(pair, &[Commit(Current), Abort(Current)])
        .await?;
    // In version 1 nothing has been added, and the error depends on the request's version.
    for _ in 0..9 {
        producer
            .run(pair, &[Write(Current, 0), Offsets(Current)])
            .await?;
    }
    for end in [Commit, Abort] {
        fill(pair, &mut producer).await?;
        producer.remember(pair);
        let late = [
            Commit(Remembered),
            Abort(Remembered),
            Write(Remembered, 0),
            Offsets(Remembered),
        ];
        producer.run(pair, &[end(Current)]).await?;
        producer.run(pair, &late).await?;
        producer
            .run(pair, &[Resume(Remembered), Resume(Remembered)])
            .await?;
    }
    Ok(())
}

async fn sequences(pair: &mut Pair, protocol: Protocol) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "sequences", protocol).await?;
    producer
        .run(pair, &[AddPartition(Current), Write(Current, 3)])
        .await?;
    producer.run(pair, &[Write(Current, 0); 7]).await?;
    // The last five batches are duplicates; an older one and a gap are errors.
    producer
        .run(pair, &[-1, -5, -6, 1].map(|skip| Write(Current, skip)))
        .await?;
    producer
        .run(pair, &[WritePlain, Commit(Current), AddPartition(Current)])
        .await?;
    producer
        .run(
            pair,
            &[
                Write(Current, 8),
                Write(Current, 0),
                Abort(Current),
                WritePlain,
            ],
        )
        .await
}

async fn fencing(pair: &mut Pair, protocol: Protocol) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "fencing", protocol).await?;
    // The first request aborts the open transaction, and the second one gets its result.
    for init in [Resume(Remembered), Start] {
        fill(pair, &mut producer).await?;
        producer.remember(pair);
        producer.run(pair, &[init, init]).await?;
        for step in [AddPartition, AddOffsets, Offsets, Commit, Abort, Resume] {
            producer.run(pair, &[step(Remembered)]).await?;
        }
        producer.run(pair, &[Write(Remembered, 0)]).await?;
    }
    // The fenced instance returns while its successor has a transaction open.
    fill(pair, &mut producer).await?;
    producer
        .run(
            pair,
            &[
                Resume(OtherId),
                Resume(Remembered),
                Resume(Remembered),
                Commit(Epoch(-1)),
            ],
        )
        .await
}

/// A delayed TxnOffsetCommit of the previous epoch arrives while the next transaction has an offset
/// pending.
async fn stale_offsets(pair: &mut Pair, protocol: Protocol) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "stale-offsets", protocol).await?;
    producer.run(pair, &[Resume(Current)]).await?;
    fill(pair, &mut producer).await?;
    producer
        .run(pair, &[Offsets(Epoch(-1)), Commit(Current)])
        .await
}

async fn timeout(pair: &mut Pair, protocol: Protocol) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "timeout", protocol).await?;
    producer.timeout_ms = SHORT_TIMEOUT_MS;
    producer.run(pair, &[Start]).await?;
    producer.remember(pair);
    let begin = match protocol {
        V1 => AddPartition(Current),
        V2 => Write(Current, 0),
    };
    let case = producer.send(pair, begin).await?;
    producer
        .observe(pair, &case, |state| state == "CompleteAbort")
        .await?;
    let late = [
        Write(Remembered, 0),
        Commit(Remembered),
        Abort(Remembered),
        Resume(Remembered),
    ];
    producer.run(pair, &late).await
}

async fn walk(
    pair: &mut Pair,
    protocol: Protocol,
    seed: u64,
    offsets: fn(Sender) -> Step,
) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "walk", protocol).await?;
    // Earlier epochs must not be negative.
    producer.run(pair, &[Start, Start]).await?;
    let mut rng = Rng::with_seed(seed);
    for _ in 0..WALK_STEPS {
        let sender = match rng.u8(..12) {
            0..=1 => Epoch(-1),
            2 => Epoch(-2),
            3 => Epoch(1),
            4 => OtherId,
            _ => Current,
        };
        let step = match rng.u8(..16) {
            0 => Start,
            1..=2 => Resume(sender),
            3..=4 if protocol == V1 => AddPartition(sender),
            5..=6 if protocol == V1 => AddOffsets(sender),
            3..=4 | 7..=8 => Write(sender, 0),
            5..=6 | 9..=10 => offsets(sender),
            11..=13 => Commit(sender),
            _ => Abort(sender),
        };
        producer.run(pair, &[step]).await?;
    }
    Ok(())
}

async fn invalid_requests(pair: &mut Pair) -> Result<()> {
    let mut producer = TransactionalProducer::start(pair, "invalid", V1).await?;
    for version in 1..=6 {
        pair.compare("an id", version, |_| {
            find_coordinator(version, TRANSACTION, &producer.id)
        })
        .await?;
    }
    for timeout_ms in [-1, 0, 900_000, 900_001] {
        let request = producer.init().with_transaction_timeout_ms(timeout_ms);
        pair.compare(format!("timeout {timeout_ms}"), 5, |_| request.clone())
            .await?;
    }
    producer
        .observe(pair, "after the timeouts", |_| true)
        .await?;
    pair.compare("an unknown partition", 3, |names| {
        producer.add_partitions(names, Current, &[0, 2])
    })
    .await?;
    pair.compare_at(OTHER_NODE, "another node", 5, |_| producer.init())
        .await?;
    let (id, unused) = (producer.id.clone(), pair.transactional_id("unused").await?);
    for (case, node, id) in [
        ("another node", OTHER_NODE, id),
        ("an unknown id", 1, unused.clone()),
        ("an empty id", 1, String::new()),
    ] {
        producer.id = id;
        pair.compare_at(node, case, 3, |names| {
            producer.add_partitions(names, Current, &[0])
        })
        .await?;
        pair.compare_at(node, case, 4, |names| producer.add_offsets(names, Current))
            .await?;
        for version in [4, 5] {
            pair.compare_at(node, case, version, |names| producer.end(names, Current))
                .await?;
        }
    }
    // A coordinator that has forgotten an id ignores the producer id and epoch.
    let request = producer
        .init()
        .with_transactional_id(Some(text(&unused).into()));
    let request = request.with_producer_id(77.into()).with_producer_epoch(7);
    pair.compare("resumes an unknown id", 5, |_| request.clone())
        .await
        .map(drop)
}

/// Uses up the epochs of a producer id, in each of the ways that lead to a new one.
pub(crate) async fn overflow(pair: &mut Pair) -> Result<()> {
    let (resume, commit, abort) = (Resume(Remembered), Commit(Remembered), Abort(Remembered));
    let rows: [(Protocol, &[Step]); 3] = [
        (V1, &[resume, resume, abort, resume]),
        (V2, &[commit, commit, abort, resume]),
        (V2, &[Write(Current, 0), commit, resume]),
    ];
    for (protocol, late) in rows {
        let mut producer = TransactionalProducer::start(pair, "overflow", protocol).await?;
        let request = producer.init();
        for _ in 0..LAST_EPOCH {
            pair.compare("bumps", 5, |_| request.clone()).await?;
        }
        producer
            .observe(pair, "at the last epoch", |_| true)
            .await?;
        fill(pair, &mut producer).await?;
        producer.remember(pair);
        producer.run(pair, &[Commit(Current)]).await?;
        producer.run(pair, late).await?;
        fill(pair, &mut producer).await?;
        producer.run(pair, &[Commit(Current)]).await?;
    }
    Ok(())
}
