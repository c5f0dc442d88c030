//! The broker's side of a run with processors: faults in commits and dead letters, and what it must hold at the end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consumer_app::{Consumer, OffsetReset, TopicPartition};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::{Instant, sleep};

use super::{DEAD_LETTERS, is_poison, millis};
use crate::groups::{CHURN, GROUP, Group, LIMIT, NODES, PARTITIONS, TOPIC};
use crate::network::Dial;

const LETTER_PARTITIONS: i32 = 3;

/// Creates the dead-letter topic, then moves leaders. Unless the run is graceful, it also fails requests.
pub(in crate::groups) async fn disturb(group: Group, broker: TestBroker) -> turmoil::Result {
    broker.create_topic(DEAD_LETTERS, LETTER_PARTITIONS)?;
    let end = Instant::now() + CHURN;
    while Instant::now() < end {
        let node = fastrand::i32(1..=NODES);
        match fastrand::u8(..if group.setup.in_order { 2 } else { 10 }) {
            0 => broker.move_leader(TOPIC, fastrand::i32(0..PARTITIONS), node)?,
            1 => broker.move_leader(DEAD_LETTERS, fastrand::i32(0..LETTER_PARTITIONS), node)?,
            2 => broker.move_coordinator(GROUP, node)?,
            _ => {
                let fault = fault();
                group.checker().journal.note(format_args!("{fault:?}"));
                broker.inject(fault);
            }
        }
        sleep(millis(200..2_000)).await;
    }
    broker.clear_faults();
    Ok(())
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

/// Every partition is committed to its end, and exactly the poison records are dead letters: once each in a graceful run.
pub(in crate::groups) async fn verify(group: &Group, broker: &TestBroker) -> turmoil::Result {
    let (mut expected, deadline) = (Vec::new(), Instant::now() + LIMIT);
    for partition in 0..PARTITIONS {
        let end = broker.offsets(TOPIC, partition)?.high_watermark;
        while broker
            .committed(GROUP, TOPIC, partition)
            .is_none_or(|committed| committed.offset != end)
        {
            if Instant::now() > deadline {
                return Err(format!("partition {partition} was not committed up to {end}").into());
            }
            sleep(Duration::from_millis(50)).await;
        }
        expected.extend(
            (0..end)
                .filter(|offset| is_poison(*offset))
                .map(|offset| (i64::from(partition), offset)),
        );
    }
    let mut letters = dead_letters(group, broker).await?;
    for record in expected {
        let count = letters.remove(&record).unwrap_or(0);
        if count == 0 || (count > 1 && group.setup.in_order) {
            return Err(format!("{record:?} has {count} dead letters").into());
        }
    }
    if !letters.is_empty() {
        return Err(format!("unexpected dead letters: {letters:?}").into());
    }
    Ok(())
}

/// The number of letters by original partition and offset.
async fn dead_letters(
    group: &Group,
    broker: &TestBroker,
) -> turmoil::Result<BTreeMap<(i64, i64), u32>> {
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
            let number = |name| {
                str::from_utf8(record.headers().last(name)?.value()?)
                    .ok()?
                    .parse()
                    .ok()
            };
            let origin = number("__dlq.errors.partition").zip(number("__dlq.errors.offset"));
            *letters
                .entry(origin.ok_or("a dead letter lacks its origin")?)
                .or_default() += 1;
        }
        remaining.retain(|partition, end| consumer.position(partition) < Some(*end));
    }
    Ok(letters)
}
