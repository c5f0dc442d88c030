//! The inputs of a pipeline, and its handler.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Outage, Output, Permanent};
use test_broker::{BatchBuilder, ProducerRecord, TestBroker};
use tokio::time::{Instant, sleep};

use super::{Group, MAX_MESSAGE_BYTES, Plan};
use crate::checker::pipeline::{Fate, INPUT, Input, KEYS, OUTPUTS, PipelineChecker, TAG, Tag};
use crate::groups::{lock, millis};

pub(super) const HANDLER_TIMEOUT: Duration = Duration::from_secs(3);

/// Only a poison record fails this many calls.
pub(super) const MAX_ATTEMPTS: u32 = 3;

/// The producer id of the inputs that come from an earlier pipeline.
const UPSTREAM: i64 = 1 << 40;

/// Produces until `end`.
pub(super) async fn produce(
    group: &Group,
    broker: &TestBroker,
    plan: Plan,
    end: Instant,
) -> turmoil::Result {
    while Instant::now() < end {
        let (count, size) = match fastrand::u8(..60) {
            0 if plan.has_floods => (80, MAX_MESSAGE_BYTES / 3),
            _ => (fastrand::usize(1..8), fastrand::usize(..100)),
        };
        append(group, broker, fastrand::i32(0..INPUT.1), count, size)?;
        sleep(millis(10..300)).await;
    }
    Ok(())
}

pub(super) fn produce_everywhere(group: &Group, broker: &TestBroker) -> turmoil::Result {
    (0..INPUT.1).try_for_each(|partition| append(group, broker, partition, 12, 10))
}

/// Appends a batch whose outputs have `size` bytes. Some batches are transactions, whose markers leave gaps in the offsets.
fn append(
    group: &Group,
    broker: &TestBroker,
    partition: i32,
    count: usize,
    size: usize,
) -> turmoil::Result {
    let commits = (fastrand::u8(..6) == 0).then(fastrand::bool);
    let input = || {
        let outputs = fastrand::usize(..=3);
        let fate = match fastrand::u8(..100) {
            _ if commits == Some(false) => Fate::Hidden,
            0..3 => Fate::Poison,
            3 if outputs > 0 => Fate::Oversized(fastrand::usize(..outputs)),
            _ => Fate::Written,
        };
        Input {
            key: fastrand::usize(..KEYS.len()),
            outputs,
            size,
            fate,
        }
    };
    let mut inputs: Vec<_> = std::iter::repeat_with(input).take(count).collect();
    let records = inputs
        .iter()
        .map(|input| ProducerRecord::new("v").key(KEYS[input.key].0));
    let batch = records.fold(BatchBuilder::new(), BatchBuilder::record);
    let mut checker = group.checker();
    let log = &mut checker.inputs[partition as usize];
    if let Some(commits) = commits {
        let (first, (_, epoch)) = (log.len() as i64, broker.leader(INPUT.0, partition)?);
        let batch = batch
            .producer(UPSTREAM + first, 0, 0)
            .transactional()
            .base_offset(first);
        let marker = BatchBuilder::end_transaction(UPSTREAM + first, 0, commits)
            .base_offset(first + count as i64);
        for batch in [batch, marker] {
            broker.append_raw(INPUT.0, partition, &batch.leader_epoch(epoch).build())?;
        }
        inputs.push(Input {
            fate: Fate::Hidden,
            ..inputs[0]
        });
    } else {
        broker.append(INPUT.0, partition, &batch.build())?;
    }
    log.extend(inputs);
    Ok(())
}

pub(super) async fn handle(
    checker: Arc<Mutex<PipelineChecker>>,
    member: Arc<str>,
    record: Delivery,
) -> Result<Vec<Output>, BoxError> {
    let (partition, offset) = (record.partition() as usize, record.offset() as usize);
    let (input, call) = lock(&checker).called(&member, partition, offset);
    let may_fail = record.attempt() < MAX_ATTEMPTS;
    // Large outputs must come faster than transactions take them, or they would not fill the memory.
    if !lock(&checker).is_fast && input.size < 100 {
        match fastrand::u8(..100) {
            0 if may_fail => std::future::pending().await,
            1..4 => sleep(millis(300..2_500)).await,
            4..8 if may_fail => return Err("declined".into()),
            8 => return Err(Outage::new("down").into()),
            9..50 => sleep(millis(0..60)).await,
            _ => {}
        }
    }
    if input.fate == Fate::Poison {
        return Err(match offset % 2 {
            0 => Permanent::new("poison").into(),
            _ => "poison".into(),
        });
    }
    let output = |index| {
        let tag = Tag {
            partition,
            offset,
            index,
            call,
        };
        let mut value = vec![0; input.size];
        if input.fate == Fate::Oversized(index) {
            // No codec can shrink random bytes.
            value.resize(MAX_MESSAGE_BYTES, 0);
            fastrand::Rng::with_seed(0).fill(&mut value);
        }
        Output::to(OUTPUTS[tag.topic()].0)
            .key(KEYS[input.key].0)
            .value(value)
            .header(TAG, tag.encode())
    };
    Ok((0..input.outputs).map(output).collect())
}
