//! Makes the calls of each row about offsets in `docs/equivalent-calls.md` on both clients. Java's
//! admin client reads what they have committed.

mod commits;
mod positions;
mod stores;
mod transactions;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use anyhow::{Context, Result};
use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig, TopicPartition};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};
use rdkafka::consumer::{CommitMode, Consumer as _, ConsumerContext, StreamConsumer};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

use crate::PATIENCE;

type Keys<'a> = &'a [(&'a str, &'a str)];
/// The committed offset of each partition that has one.
type Commits = Vec<(i32, i64)>;

const MANUAL_COMMITS: Keys<'_> = &[("enable.auto.commit", "false")];
const MANUAL_STORES: Keys<'_> = &[("enable.auto.offset.store", "false")];
const RECORDS: i64 = 1000;
/// The groups of rdkafka and of this client end with these names.
const CLIENTS: [&str; 2] = ["old", "new"];

/// Tests that overlap share a broker, and the last of them stops it.
pub(crate) fn shared_cluster() -> Result<Arc<Cluster>> {
    static RUNNING: Mutex<Weak<Cluster>> = Mutex::new(Weak::new());
    let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(kafka) = running.upgrade() {
        return Ok(kafka);
    }
    let kafka = Arc::new(Cluster::builder().start()?);
    *running = Arc::downgrade(&kafka);
    Ok(kafka)
}

/// Fails instead of hanging if a client never delivers.
async fn in_time<T>(call: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(PATIENCE, call).await;
    result.expect("the call returns")
}

/// A test's own topic with two partitions, and a group for each client.
#[derive(Clone)]
struct Topic {
    kafka: Arc<Cluster>,
    name: String,
}

impl Topic {
    fn empty() -> Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("offsets-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let kafka = shared_cluster()?;
        kafka.create_topic(&name, 2, 1, &[])?;
        Ok(Self { kafka, name })
    }

    /// Only partition 0 has records, so both clients deliver them in the same order.
    fn filled() -> Result<Self> {
        let topic = Self::empty()?;
        topic.kafka.produce(topic.spec(0, RECORDS))?;
        Ok(topic)
    }

    fn spec(&self, partition: i32, records: i64) -> ProduceSpec {
        let spec = ProduceSpec {
            partitioning: Partitioning::Fixed(partition),
            linger_ms: 100,
            ..ProduceSpec::new(&self.name, records.unsigned_abs())
        };
        spec.surviving_new_leaders()
    }

    fn partition(&self, partition: i32) -> TopicPartition {
        TopicPartition::new(self.name.as_str(), partition)
    }

    fn list(&self, offsets: &[(i32, Offset)]) -> Result<TopicPartitionList> {
        let mut list = TopicPartitionList::new();
        for &(partition, offset) in offsets {
            list.add_partition_offset(&self.name, partition, offset)?;
        }
        Ok(list)
    }

    fn group(&self, client: &str) -> String {
        format!("{}-{client}", self.name)
    }

    /// Both clients get the same settings, except for their groups.
    fn configure(&self, keys: Keys<'_>) -> Result<(ClientConfig, ConsumerBuilder)> {
        let [old, new] = CLIENTS.map(|client| {
            let group = self.group(client);
            let common = [
                ("bootstrap.servers", self.kafka.bootstrap_servers()),
                ("group.id", &group),
                ("auto.offset.reset", "earliest"),
                // No commit depends on a timer, unless a test sets this key.
                ("auto.commit.interval.ms", "3600000"),
            ];
            let pairs = common.iter().chain(keys);
            BTreeMap::from_iter(pairs.map(|&(key, value)| (key.to_owned(), value.to_owned())))
        });
        let new = ConsumerConfig::librdkafka().with_pairs(new)?;
        Ok((old.into_iter().collect(), Consumer::builder().config(&new)))
    }

    /// What rdkafka and this client have committed.
    fn committed(&self) -> Result<[Commits; 2]> {
        let [old, new] = CLIENTS.map(|client| -> Result<Commits> {
            let commits = self.kafka.committed(&self.group(client))?.into_iter();
            let offsets =
                BTreeMap::from_iter(commits.map(|commit| (commit.partition, commit.offset)));
            Ok(offsets.into_iter().collect())
        });
        Ok([old?, new?])
    }
}

fn both(commits: &[(i32, i64)]) -> [Commits; 2] {
    [commits.to_vec(), commits.to_vec()]
}

/// An rdkafka consumer and its port.
struct Pair {
    old: StreamConsumer,
    new: Consumer,
    topic: Topic,
}

impl Pair {
    fn unassigned(topic: Topic, keys: Keys<'_>) -> Result<Self> {
        let (old, new) = topic.configure(keys)?;
        Ok(Self {
            old: old.create()?,
            new: new.build_blocking()?,
            topic,
        })
    }

    async fn subscribed(topic: Topic, keys: Keys<'_>) -> Result<Self> {
        let pair = Self::unassigned(topic, keys)?;
        pair.old.subscribe(&[&pair.topic.name])?;
        pair.new.subscribe([&pair.topic.name]).await?;
        Ok(pair)
    }

    /// Both have subscribed, and received the first `count` records.
    async fn after(count: i64, keys: Keys<'_>) -> Result<Self> {
        let mut pair = Self::subscribed(Topic::filled()?, keys).await?;
        pair.receive(0..count).await?;
        Ok(pair)
    }

    async fn receive(&mut self, offsets: Range<i64>) -> Result<()> {
        for offset in offsets {
            assert_eq!(in_time(self.old.recv()).await?.offset(), offset);
            assert_eq!(in_time(self.new.recv()).await?.offset(), offset);
        }
        Ok(())
    }

    /// Commits what both have consumed or stored, and returns the committed offsets.
    async fn commit(&self) -> Result<[Commits; 2]> {
        self.old.commit_consumer_state(CommitMode::Sync)?;
        self.new.commit().await?;
        self.topic.committed()
    }

    /// Stops both as an application should, and returns the committed offsets.
    async fn close(mut self) -> Result<[Commits; 2]> {
        stop(self.old)?;
        self.new.close(PATIENCE).await?;
        self.topic.committed()
    }
}

/// rdkafka's `Drop` polls and discards records, whose offsets it may store and commit. A pause
/// prevents that race.
fn stop<C: ConsumerContext + 'static>(old: StreamConsumer<C>) -> Result<()> {
    Ok(old.pause(&old.assignment()?)?)
}

/// The entry of partition 0.
fn first_offset(list: &TopicPartitionList) -> Result<Offset> {
    let mut entries = list.elements().into_iter();
    let entry = entries.find(|entry| entry.partition() == 0);
    Ok(entry.context("partition 0 is not listed")?.offset())
}
