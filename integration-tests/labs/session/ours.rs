//! Our consumers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::{
    Consumer, ConsumerHandle, Policy, RebalanceContext, RebalanceListener, TopicPartition,
};
use integration_tests::lab::partitions;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::TOPIC;
use super::setting::{Habit, Load, PARTITIONS, PAUSE, VISIT};

const POLL: Duration = Duration::from_millis(500);
const CLOSE: Duration = Duration::from_secs(5);

/// Consumers of one policy that read until this is dropped.
pub(crate) struct Readers {
    policy: Policy,
    load: Load,
    servers: String,
    counts: Arc<Counts>,
    handles: Vec<ConsumerHandle>,
    tasks: JoinSet<Result<()>>,
    // The runtime is dropped last, because the tasks run in it.
    runtime: Runtime,
}

/// Counters that all consumers share.
#[derive(Debug, Default)]
struct Counts {
    records: AtomicU64,
    /// Partitions that were paused or revoked.
    released: AtomicU64,
}

impl Readers {
    pub(crate) fn start(policy: Policy, load: &Load, servers: &str) -> Result<Self> {
        let mut readers = Self {
            policy,
            load: *load,
            servers: servers.to_owned(),
            counts: Arc::default(),
            handles: Vec::new(),
            tasks: JoinSet::new(),
            runtime: Runtime::new()?,
        };
        for reader in 0..load.readers {
            let mut consumer = readers
                .runtime
                .block_on(readers.factory(reader).consumer())?;
            readers.handles.push(consumer.handle());
            let (load, counts) = (*load, Arc::clone(&readers.counts));
            let reading = async move { read(&mut consumer, load, &counts).await };
            readers.tasks.spawn_on(reading, readers.runtime.handle());
        }
        Ok(readers)
    }

    fn factory(&self, reader: u32) -> Factory {
        Factory {
            policy: self.policy,
            load: self.load,
            servers: self.servers.clone(),
            reader,
            counts: Arc::clone(&self.counts),
        }
    }

    /// Starts a second member for each consumer's group, which repeatedly joins and leaves.
    pub(crate) fn visit(&mut self) {
        for reader in 0..self.load.readers {
            let visiting = visit(self.factory(reader));
            self.tasks.spawn_on(visiting, self.runtime.handle());
        }
    }

    pub(crate) fn records(&self) -> u64 {
        self.counts.records.load(Ordering::Relaxed)
    }

    /// The number of partitions paused or revoked so far.
    pub(crate) fn released(&self) -> u64 {
        self.counts.released.load(Ordering::Relaxed)
    }

    /// The number of requests so far that only kept a session alive, over all consumers.
    pub(crate) fn touches(&self) -> Result<u64> {
        self.runtime.block_on(async {
            let mut touches = 0;
            for handle in &self.handles {
                touches += handle.metrics().await?.session_touches;
            }
            Ok(touches)
        })
    }

    /// Fails if a consumer has failed.
    pub(crate) fn check(&mut self) -> Result<()> {
        match self.tasks.try_join_next() {
            Some(ended) => ended?.context("a reader of ours failed"),
            None => Ok(()),
        }
    }
}

/// Builds the consumers of one reader.
struct Factory {
    policy: Policy,
    load: Load,
    servers: String,
    reader: u32,
    counts: Arc<Counts>,
}

impl Factory {
    async fn consumer(&self) -> Result<Consumer> {
        let mut builder = Consumer::builder()
            .client_id(&format!("reader-{}", self.reader))
            .fetch_policy(self.policy);
        for (key, value) in self.load.properties(&self.servers) {
            builder = builder.set(key, &value);
        }
        if let Some(bytes) = self.load.buffer_memory {
            builder = builder.set("buffer.memory", &bytes.to_string());
        }
        if self.load.habit == Habit::InGroup {
            let consumer = builder
                .set("group.id", &format!("group-{}", self.reader))
                .set("group.protocol", "consumer")
                .rebalance_listener(CountsRevoked(Arc::clone(&self.counts)))
                .build()
                .await?;
            consumer.subscribe([TOPIC]).await?;
            return Ok(consumer);
        }
        let consumer = builder.build().await?;
        consumer.assign(partitions(TOPIC, PARTITIONS)).await?;
        Ok(consumer)
    }
}

struct CountsRevoked(Arc<Counts>);

impl RebalanceListener for CountsRevoked {
    async fn revoked(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        let revoked = partitions.len() as u64;
        self.0.released.fetch_add(revoked, Ordering::Relaxed);
    }
}

async fn visit(factory: Factory) -> Result<()> {
    loop {
        let mut consumer = factory.consumer().await?;
        let reading = read(&mut consumer, factory.load, &factory.counts);
        // Cancelling the read is safe: `poll` loses no records, and this lab commits none.
        if let Ok(ended) = tokio::time::timeout(VISIT, reading).await {
            return ended;
        }
        consumer.close(CLOSE).await?;
        tokio::time::sleep(VISIT).await;
    }
}

async fn read(consumer: &mut Consumer, load: Load, counts: &Counts) -> Result<()> {
    let (shortest, longest) = load.work;
    let mut all = partitions(TOPIC, PARTITIONS);
    let mut paused = Instant::now();
    loop {
        if load.habit == Habit::Pausing && paused.elapsed() >= PAUSE {
            paused = Instant::now();
            fastrand::shuffle(&mut all);
            let (half, rest) = all.split_at(all.len() / 2);
            let before = consumer.paused();
            let more = half.iter().filter(|one| !before.contains(one)).count();
            counts.released.fetch_add(more as u64, Ordering::Relaxed);
            consumer.pause(half).await?;
            consumer.resume(rest).await?;
        }
        let count = consumer.poll(POLL).await?.len();
        counts.records.fetch_add(count as u64, Ordering::Relaxed);
        if count > 0 {
            let work = shortest + (longest - shortest).mul_f64(fastrand::f64());
            tokio::time::sleep(work).await;
        }
    }
}
