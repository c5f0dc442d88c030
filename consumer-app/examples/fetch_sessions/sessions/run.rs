//! Runs one load with one policy, on a cluster of its own.

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::Policy;
use consumer_app::testing::test_broker::SessionCacheConfig;
use consumer_app::testing::{Link, TestBroker, builder};
use futures_util::future::{try_join, try_join_all};
use tokio::time::{Instant, interval, sleep, timeout};

use super::load::{Load, Supply};
use crate::cluster::{POLL_TIMEOUT, TOPIC, VALUE, start_consumer, write_backlog};

/// `max.partition.fetch.bytes`. A fixed size leaves the policy as the only difference, and a small
/// one shortens the run.
pub(super) const FETCH_SIZE: u64 = 128 << 10;
const NEWCOMER_TOPIC: &str = "empty";
pub(super) const NEWCOMER_INTERVAL: Duration = Duration::from_secs(9);
/// The simulated time after which a run counts as stalled.
const DEADLINE: Duration = Duration::from_secs(1_000);

/// The totals of a load's consumers, without the newcomers.
#[derive(Default)]
pub(super) struct Measured {
    /// As the brokers count them. A newcomer closes its session before that can be evicted.
    pub(super) evictions: u64,
    pub(super) fetch_requests: u64,
    /// The size of all requests, including the few for metadata and offsets.
    pub(super) bytes_sent: u64,
    /// The size of all Fetch responses.
    pub(super) bytes_fetched: u64,
    /// The most bytes of responses that one consumer held.
    pub(super) peak_buffered: u64,
    pub(super) has_exceeded_budget: bool,
    records: usize,
    elapsed: Duration,
}

impl Measured {
    pub(super) fn records_per_minute(&self) -> u64 {
        (self.records as f64 * 60.0 / self.elapsed.as_secs_f64()).round() as u64
    }
}

pub(super) async fn measure(load: &Load, policy: Policy) -> Result<Measured> {
    let broker = start_cluster(load)?;
    let totals = RefCell::default();
    let consumers = (0..load.consumers).map(|_| consume(&broker, load, policy, &totals));
    let work = try_join(write(&broker, load), try_join_all(consumers));
    let start = Instant::now();
    tokio::select! {
        biased;
        result = timeout(DEADLINE, work) => result.with_context(|| format!("{policy:?} stalled"))??,
        Err(error) = compete_for_slots(&broker, load) => return Err(error),
    };
    Ok(Measured {
        evictions: broker.counters().sessions_evicted,
        elapsed: start.elapsed(),
        ..totals.take()
    })
}

/// Starts brokers that have exactly one session slot for each consumer.
fn start_cluster(load: &Load) -> Result<TestBroker> {
    let mut cache = SessionCacheConfig::default();
    cache.slots = load.consumers;
    cache.shards = 1;
    let broker = TestBroker::builder()
        .nodes(load.round_trips.len().try_into()?)
        .topic(TOPIC, load.partitions)
        .topic(NEWCOMER_TOPIC, load.partitions)
        .session_cache(cache)
        .start_in_memory()?;
    for (node, &round_trip) in broker.node_ids().into_iter().zip(load.round_trips) {
        broker.set_node_link(node, Link::default().round_trip(round_trip))?;
    }
    Ok(broker)
}

async fn write(broker: &TestBroker, load: &Load) -> Result<()> {
    match load.supply {
        Supply::Backlog {
            records_per_partition,
        } => write_backlog(broker, load.partitions, records_per_partition),
        Supply::Bursts {
            bursts,
            records,
            period,
        } => {
            let mut periods = interval(period);
            let mut partitions = (0..load.partitions).cycle();
            for _ in 0..bursts {
                periods.tick().await;
                for partition in partitions.by_ref().take(records) {
                    broker.produce(TOPIC, partition, [VALUE])?;
                }
            }
            Ok(())
        }
    }
}

/// Processes all records of the load in one consumer, and adds its figures to `totals`.
async fn consume(
    broker: &TestBroker,
    load: &Load,
    policy: Policy,
    totals: &RefCell<Measured>,
) -> Result<()> {
    let settings = builder(broker)
        .fetch_policy(policy)
        .set("max.poll.records", &load.max_poll_records.to_string())
        .set("max.partition.fetch.bytes", &FETCH_SIZE.to_string());
    let mut consumer = start_consumer(settings, TOPIC, load.partitions).await?;
    let mut processed = 0;
    while processed < load.total_records() {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        sleep(load.work_per_record * u32::try_from(records.len())?).await;
        processed += records.len();
        // The buffer is fullest now, just before the application releases its records and polls
        // again.
        let memory = consumer.snapshot().await?.memory;
        let mut totals = totals.borrow_mut();
        totals.peak_buffered = totals.peak_buffered.max(memory.used - memory.reserved);
        totals.has_exceeded_budget |= memory.used > memory.limit;
    }
    let metrics = consumer.metrics().await?;
    let mut totals = totals.borrow_mut();
    totals.records += processed;
    totals.fetch_requests += metrics.fetch_requests;
    totals.bytes_sent += metrics.network.bytes_sent;
    totals.bytes_fetched += metrics.bytes_received;
    Ok(())
}

/// Starts one short-lived consumer after another. Each requests a session of the same size as the
/// load's consumers, and so can evict only one that has shrunk.
async fn compete_for_slots(broker: &TestBroker, load: &Load) -> Result<Infallible> {
    loop {
        sleep(NEWCOMER_INTERVAL).await;
        let mut newcomer = start_consumer(builder(broker), NEWCOMER_TOPIC, load.partitions).await?;
        newcomer.poll(POLL_TIMEOUT).await?;
        newcomer.close(Duration::from_secs(5)).await?;
    }
}
