//! Runs each service and its port with the same settings, on a topic with aborted transactions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use integration_tests::kafka::Cluster;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tokio::time::timeout;

use crate::{PATIENCE, original, ported};

pub(crate) const TOPIC: &str = "events";
pub(crate) const PARTITIONS: i32 = 3;
/// The records of each partition in one write.
const RECORDS: usize = 40;

pub(crate) type Settings = Vec<(String, String)>;
type Entry = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

/// A service's database. Clones share the entries.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    entries: Arc<Mutex<BTreeMap<i32, Vec<Entry>>>>,
    expected: usize,
}

impl Ledger {
    pub(crate) fn write(
        &self,
        partition: i32,
        offset: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        let entry = (offset, key.map(Vec::from), value.map(Vec::from));
        self.entries
            .lock()
            .unwrap()
            .entry(partition)
            .or_default()
            .push(entry);
    }

    /// The offset after the partition's last entry.
    pub(crate) fn checkpoint(&self, partition: i32) -> Option<i64> {
        Some(self.entries.lock().unwrap().get(&partition)?.last()?.0 + 1)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.entries.lock().unwrap().values().flatten().count() >= self.expected
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Write {
    Plain,
    Committed,
    Aborted,
}

fn write(kafka: &Cluster, kind: Write) -> Result<()> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka.bootstrap_servers());
    if kind != Write::Plain {
        config.set("transactional.id", "writer");
    }
    let producer: BaseProducer = config.create()?;
    if kind != Write::Plain {
        producer.init_transactions(PATIENCE)?;
        producer.begin_transaction()?;
    }
    for number in 0..RECORDS as i32 * PARTITIONS {
        let text = number.to_string();
        let mut record = BaseRecord::<str, str>::to(TOPIC).partition(number % PARTITIONS);
        record.key = [Some(&*text), Some(""), None, Some("k")][number as usize % 4];
        record.payload = (number % 5 > 0).then_some(&text);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    producer.flush(PATIENCE)?;
    match kind {
        Write::Plain => return Ok(()),
        Write::Committed => producer.commit_transaction(PATIENCE)?,
        Write::Aborted => producer.abort_transaction(PATIENCE)?,
    }
    // A successor waits until the markers are written.
    Ok(config
        .create::<BaseProducer>()?
        .init_transactions(PATIENCE)?)
}

fn committed(kafka: &Cluster, group: &str) -> Result<BTreeMap<i32, i64>> {
    Ok(kafka
        .committed(group)?
        .iter()
        .map(|commit| (commit.partition, commit.offset))
        .collect())
}

/// Runs both versions three times, each after further writes, and compares what they deliver and
/// commit.
async fn compare(
    keys: &[(&str, &str)],
    old: impl AsyncFn(&Settings, Ledger) -> Result<()>,
    new: impl AsyncFn(&Settings, Ledger) -> Result<()>,
) -> Result<()> {
    use Write::{Aborted, Committed, Plain};
    let kafka = Cluster::builder().start()?;
    kafka.create_topic(TOPIC, PARTITIONS as _, 1, &[])?;
    let settings = |group| {
        let common = [
            ("bootstrap.servers", kafka.bootstrap_servers()),
            ("group.id", group),
        ];
        Settings::from_iter(
            common
                .iter()
                .chain(keys)
                .map(|&(key, value)| (key.into(), value.into())),
        )
    };
    let (mut before, mut after) = (Ledger::default(), Ledger::default());
    for writes in [
        [Aborted, Committed, Plain],
        [Plain, Aborted, Committed],
        [Committed, Plain, Aborted],
    ] {
        for kind in writes {
            write(&kafka, kind)?;
        }
        before.expected += 2 * RECORDS * PARTITIONS as usize;
        after.expected = before.expected;
        timeout(PATIENCE, old(&settings("old"), before.clone())).await??;
        timeout(PATIENCE, new(&settings("new"), after.clone())).await??;
        assert!(before.is_complete());
        assert_eq!(
            *before.entries.lock().unwrap(),
            *after.entries.lock().unwrap()
        );
        let offsets = committed(&kafka, "old")?;
        assert_eq!(offsets.len(), PARTITIONS as usize);
        assert_eq!(offsets, committed(&kafka, "new")?);
    }
    Ok(())
}

#[tokio::test]
async fn a_service_that_keeps_its_offsets_elsewhere_behaves_the_same() -> Result<()> {
    compare(
        &[("enable.auto.commit", "false")],
        original::indexer,
        ported::indexer,
    )
    .await
}

#[tokio::test]
async fn a_service_with_a_task_per_partition_behaves_the_same() -> Result<()> {
    compare(
        &[
            ("enable.auto.offset.store", "false"),
            ("auto.offset.reset", "smallest"),
        ],
        original::ingress,
        ported::ingress,
    )
    .await
}
