//! Share consumers against the test broker.
//!
//! Other clients have had the faults below. The names of the tests carry their ids.
//!
//! | | hazard | rule |
//! |---|---|---|
//! | SG1 | acknowledgements at epoch 0, or retried forever (KAFKA-19485, KAFKA-18164) | they fail with their session; other retriable errors are retried only while the lock lasts |
//! | SG2 | they go to a new leader (KAFKA-18618) | each names its acquisition, and thus its broker |
//! | SG3 | a restart between requests goes unnoticed (KAFKA-20330) | idle connections are read |
//! | SG4 | a partition stays in its former leader's session (KAFKA-20736) | it is forgotten, or the session is closed |
//! | SG5 | acknowledging a partition adds it to the session | unassigned partitions use ShareAcknowledge; a turn forgets the omitted partitions that it acknowledges |
//! | SG6 | errors stall or spin | every error has a backoff, and early empty responses have a bounded rate |
//! | SG7 | transaction markers leak | the reader acknowledges them as gaps |

mod acknowledging;
mod acquiring;
mod failures;
pub(crate) mod quotas;
mod reading;
mod sessions;

use std::time::Duration;

use consumer_app::share::{AcknowledgeError, AcknowledgeType, ShareRecords};
use consumer_app::{ShareConsumer, testing};
use test_broker::{
    ApiKey, BatchBuilder, ShareGroupConfig, ShareOffsetReset, ShareRecordState, ShareSummary,
    TestBroker,
};

use crate::support::tp;

const SECOND: Duration = Duration::from_secs(1);
const EXPLICIT: (&str, &str) = ("share.acknowledgement.mode", "explicit");

/// A member of group `g`, subscribed to `t`.
async fn member(broker: &TestBroker, keys: &[(&str, &str)]) -> ShareConsumer {
    let builder = keys.iter().fold(
        testing::share_builder(broker, "g"),
        |builder, (key, value)| builder.set(key, value),
    );
    let mut consumer = builder.spawn_share_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

fn earliest() -> ShareGroupConfig {
    ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest)
}

/// Appends an aborted transaction to an empty partition, and makes the group skip its records.
pub(crate) fn abort_records(broker: &TestBroker, partition: i32, count: i64) {
    broker.configure_share_group("g", earliest().read_committed(true));
    let batch = (0..count).fold(BatchBuilder::new(), |batch, _| batch.record("aborted"));
    let batch = batch.producer(1, 0, 0).transactional();
    let marker = BatchBuilder::end_transaction(1, 0, false).base_offset(count);
    broker.append_raw("t", partition, &batch.build()).unwrap();
    broker.append_raw("t", partition, &marker.build()).unwrap();
}

async fn poll(consumer: &mut ShareConsumer) -> ShareRecords {
    consumer.poll(SECOND * 5).await.unwrap()
}

/// Polls until a poll returns no records, and returns the delivered offsets.
async fn drain(consumer: &mut ShareConsumer) -> Vec<i64> {
    let mut all = Vec::new();
    loop {
        let records = poll(consumer).await;
        if records.is_empty() {
            return all;
        }
        all.extend(records.iter().map(|record| record.offset()));
    }
}

/// Returns the offset and delivery count of each record.
fn deliveries(records: &ShareRecords) -> Vec<(i64, u16)> {
    records
        .iter()
        .map(|record| (record.offset(), record.delivery_count()))
        .collect()
}

fn acknowledge(consumer: &mut ShareConsumer, records: &ShareRecords, kind: AcknowledgeType) {
    records
        .iter()
        .for_each(|record| consumer.acknowledge(&record, kind).unwrap());
}

/// Commits, and returns the result for partition 0.
async fn commit(consumer: &mut ShareConsumer) -> Result<(), AcknowledgeError> {
    consumer.commit().await.unwrap()[&tp(0)].clone()
}

/// The offsets in this state, partition after partition.
pub(crate) fn in_state(broker: &TestBroker, state: ShareRecordState) -> Vec<i64> {
    let partitions = (0..).map_while(|partition| broker.share_progress("g", "t", partition).ok());
    partitions
        .flat_map(|progress| progress.offsets(state))
        .collect()
}

/// The delivery attempts spent on all records.
pub(crate) fn attempts(broker: &TestBroker) -> usize {
    let partitions = (0..).map_while(|partition| broker.share_progress("g", "t", partition).ok());
    partitions
        .flat_map(|progress| progress.records.into_values())
        .map(|record| usize::from(record.delivery_count))
        .sum()
}

/// Each ShareFetch and ShareAcknowledge, with its node.
fn requests(broker: &TestBroker) -> Vec<(i32, ShareSummary)> {
    broker
        .requests()
        .iter()
        .filter_map(|request| Some((request.node, request.share()?.clone())))
        .collect()
}

fn fetches(broker: &TestBroker) -> usize {
    broker.requests_of(ApiKey::ShareFetch).len()
}

fn leader(broker: &TestBroker, partition: i32) -> i32 {
    broker.leader("t", partition).unwrap().0.unwrap()
}
