//! The broker's side of a run with processors: faults in commits and dead letters, and what it must hold at the end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consumer_app::{Consumer, OffsetReset, TopicPartition};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::{Instant, sleep_until};

use super::{DEAD_LETTERS, Group, is_poison, millis, partitions, workload};
use crate::groups::{GROUP, NODES};
use crate::network::Dial;

pub(super) const LETTER_PARTITIONS: i32 = 3;

/// Moves leaders and enforces quotas until `end`. Unless the run is graceful, it also fails requests.
pub(super) async fn disturb(group: Group, broker: TestBroker, end: Instant) -> turmoil::Result {
    while Instant::now() < end {
        let node = fastrand::i32(1..=NODES);
        let inject = |fault: Fault| {
            group.checker().journal.note(format_args!("{fault:?}"));
            broker.inject(fault);
        };
        match fastrand::u8(..if group.setup.is_graceful { 3 } else { 12 }) {
            0 => {
                let partition = fastrand::choice(partitions()).ok_or("no partitions")?;
                if group.checker().log(&partition).is_some() {
                    broker.move_leader(partition.topic(), partition.partition(), node)?;
                }
            }
            1 => broker.move_leader(DEAD_LETTERS, fastrand::i32(0..LETTER_PARTITIONS), node)?,
            // A byte quota throttles fetches, and a request quota any request.
            2 => inject(quota().on(ApiKey::Fetch)),
            3 => inject(quota().node(node)),
            4 => broker.move_coordinator(GROUP, node)?,
            _ => inject(fault()),
        }
        sleep_until(end.min(Instant::now() + millis(200..2_000))).await;
    }
    broker.clear_faults();
    Ok(())
}

fn quota() -> Fault {
    Fault::throttle(millis(50..3_000)).times(fastrand::u32(1..6))
}

fn fault() -> Fault {
    let (api, error) = match fastrand::u8(..6) {
        0..2 => (ApiKey::Produce, ResponseError::NotEnoughReplicas),
        2 => (ApiKey::OffsetCommit, ResponseError::CoordinatorNotAvailable),
        3 => (ApiKey::OffsetCommit, ResponseError::RequestTimedOut),
        4 => (
            ApiKey::OffsetFetch,
            ResponseError::CoordinatorLoadInProgress,
        ),
        _ => (ApiKey::Fetch, ResponseError::FetchSessionIdNotFound),
    };
    let fault = match fastrand::u8(..6) {
        0 => Fault::close(),
        1 => Fault::close().after_applying(),
        2 => Fault::silence(),
        3 => Fault::delay(millis(10..2_500)).after_applying(),
        _ => Fault::error(error),
    };
    fault.on(api).times(fastrand::u32(1..4))
}

/// Exactly the poison records are dead letters: once each where no record may be repeated.
pub(super) async fn verify_dead_letters(group: &Group, broker: &TestBroker) -> turmoil::Result {
    let mut letters = dead_letters(group, broker).await?;
    let checker = group.checker();
    for (id, log) in checker.logs().iter().enumerate() {
        for offset in (0..log.end()).filter(|offset| is_poison(*offset)) {
            let count = letters.remove(&(id, offset)).unwrap_or(0);
            let is_missing = count == 0 && !log.was_excused(offset);
            if is_missing || (count > 1 && group.setup.is_graceful && !log.is_disturbed()) {
                return Err(format!("offset {offset} of {log} has {count} dead letters").into());
            }
        }
    }
    if !letters.is_empty() {
        return Err(format!("unexpected dead letters: {letters:?}").into());
    }
    Ok(())
}

/// The number of letters by original log and offset.
async fn dead_letters(
    group: &Group,
    broker: &TestBroker,
) -> turmoil::Result<BTreeMap<(usize, i64), u32>> {
    let mut remaining = BTreeMap::new();
    for partition in 0..LETTER_PARTITIONS {
        let end = broker.offsets(DEAD_LETTERS, partition)?.high_watermark;
        remaining.insert(TopicPartition::new(DEAD_LETTERS, partition), end);
    }
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .client_id("auditor")
        .auto_offset_reset(OffsetReset::Earliest)
        .connector(Arc::new(Dial {
            client: "director".into(),
            cuts: group.cuts.clone(),
        }))
        .spawn_local()?;
    consumer.assign(remaining.keys().cloned()).await?;
    let mut letters = BTreeMap::new();
    while !remaining.is_empty() {
        for record in &consumer.poll(Duration::from_secs(1)).await? {
            let offset = workload::number(record.headers(), "__dlq.errors.offset");
            let origin = workload::number(record.headers(), workload::LOG_HEADER).zip(offset);
            *letters
                .entry(origin.ok_or("a dead letter lacks its origin")?)
                .or_default() += 1;
        }
        remaining.retain(|partition, end| consumer.position(partition) < Some(*end));
    }
    Ok(letters)
}
