//! The two clusters that the tests share.

use std::mem::take;
use std::ops::RangeInclusive;
use std::sync::{Arc, RwLock};
use std::thread;

use anyhow::{Context, Result};
use integration_tests::kafka::{Cluster, Error};

use crate::run::{LONG_SESSION_MS, wait};

/// It has one partition, whose leader therefore coordinates every group.
const OFFSETS: &str = "__consumer_offsets";
const SHARE_STATE: &str = "__share_group_state";
const TRANSACTION_STATE: &str = "__transaction_state";
pub(crate) const CONTROLLER: i32 = 1;

/// The clusters of two and of three brokers, each started on first use.
static CLUSTERS: [RwLock<Option<Brokers>>; 2] = [RwLock::new(None), RwLock::new(None)];

/// A cluster whose controller is a separate node, as in Kafka's `isolated_kraft` mode.
pub(crate) struct Brokers {
    pub(crate) kafka: Arc<Cluster>,
    count: i32,
    /// Whether brokers may be down or out of sync.
    needs_repair: bool,
}

pub(crate) fn stop_all() {
    for cluster in &CLUSTERS {
        cluster.write().unwrap().take();
    }
}

impl Brokers {
    /// Calls `test`, which must not stop a broker, while other such tests may run.
    pub(crate) fn shared<T>(count: i32, test: impl FnOnce(&Self) -> T) -> Result<T> {
        let cluster = &CLUSTERS[usize::try_from(count - 2)?];
        loop {
            if let Some(brokers) = &*cluster.read().unwrap()
                && !brokers.needs_repair
            {
                return Ok(test(brokers));
            }
            Self::prepare(&mut cluster.write().unwrap(), count)?;
        }
    }

    /// Calls `test` while no other test uses the cluster.
    pub(crate) fn exclusive<T>(count: i32, test: impl FnOnce(&Self) -> T) -> Result<T> {
        let mut cluster = CLUSTERS[usize::try_from(count - 2)?].write().unwrap();
        let brokers = Self::prepare(&mut cluster, count)?;
        brokers.needs_repair = true;
        Ok(test(brokers))
    }

    /// Starts or repairs the cluster. If that fails, the next test starts a new one.
    fn prepare(cluster: &mut Option<Self>, count: i32) -> Result<&mut Self> {
        let mut brokers = cluster.take().map_or_else(|| Self::start(count), Ok)?;
        if take(&mut brokers.needs_repair) {
            brokers.repair()?;
        }
        Ok(cluster.insert(brokers))
    }

    fn repair(&self) -> Result<()> {
        let start = |node| -> Result<()> {
            if !self.kafka.is_running(node)? {
                self.kafka.start_node(node)?;
            }
            Ok(())
        };
        start(CONTROLLER)?;
        thread::scope(|scope| {
            let starts = Vec::from_iter(self.nodes().map(|node| scope.spawn(move || start(node))));
            starts
                .into_iter()
                .try_for_each(|start| start.join().unwrap())
        })?;
        self.await_in_sync(OFFSETS)
    }

    fn start(count: i32) -> Result<Self> {
        let kafka = Cluster::builder()
            .nodes(usize::try_from(count)? + 1)
            .isolated_controller()
            .jvm_option("-XX:+UnlockDiagnosticVMOptions")
            // Bytecode verification only slows the many restarts down.
            .jvm_option("-XX:-BytecodeVerificationRemote")
            .property("broker.session.timeout.ms", "6000")
            .property("broker.heartbeat.interval.ms", "500")
            .property("initial.broker.registration.timeout.ms", "300000")
            .property("auto.leader.rebalance.enable", "false")
            .property("offsets.topic.num.partitions", "1")
            .property("group.consumer.min.session.timeout.ms", "1000")
            .property("group.consumer.max.session.timeout.ms", LONG_SESSION_MS)
            .property("group.consumer.min.heartbeat.interval.ms", "500")
            .property("group.consumer.heartbeat.interval.ms", "500")
            .property(
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                "1000",
            )
            .short_share_timeouts()
            .property("group.share.heartbeat.interval.ms", "500")
            .start()?;
        // The first request for a coordinator creates the offsets topic.
        wait("a coordinator", || Ok(kafka.committed("none").is_ok()))?;
        Ok(Self {
            kafka: Arc::new(kafka),
            count,
            needs_repair: true,
        })
    }

    pub(crate) fn nodes(&self) -> RangeInclusive<i32> {
        2..=self.count + 1
    }

    /// All brokers, beginning with the group coordinator.
    pub(crate) fn coordinator_first(&self) -> Result<Vec<i32>> {
        let offsets = self.kafka.describe_topic(OFFSETS)?;
        let leader = offsets.partitions[&0].leader.context("no coordinator")?;
        let others = self.nodes().filter(|node| *node != leader);
        Ok([leader].into_iter().chain(others).collect())
    }

    /// Waits until every partition of `topic` and of the internal topics has a leader, and has
    /// exactly the running brokers in sync.
    pub(crate) fn await_in_sync(&self, topic: &str) -> Result<()> {
        let mut running = Vec::new();
        for node in self.nodes() {
            running.extend(self.kafka.is_running(node)?.then_some(node));
        }
        for topic in [topic, OFFSETS, SHARE_STATE, TRANSACTION_STATE] {
            wait(format_args!("{topic} to be in sync on {running:?}"), || {
                let description = match self.kafka.describe_topic(topic) {
                    // The first share group or transaction creates its state topic.
                    Err(Error::Command { kind, .. }) if kind.contains("UnknownTopic") => {
                        return Ok([SHARE_STATE, TRANSACTION_STATE].contains(&topic));
                    }
                    description => description?,
                };
                Ok(description.partitions.into_values().all(|mut partition| {
                    partition.isr.sort_unstable();
                    partition.leader.is_some() && partition.isr == running
                }))
            })?;
        }
        Ok(())
    }
}
