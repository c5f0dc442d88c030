//! An unreadable partition causes few requests, and does not affect the other partitions.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use consumer_app::{Consumer, Error, PartitionError, TopicPartition};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};

/// `fetch.max.wait.ms`, in seconds: long, so that a long poll that is cut short is noticed.
const LONG_POLL: u64 = 5;
/// How long requests are counted.
const WINDOW: Duration = Duration::from_secs(12);

#[tokio::test]
async fn an_offset_out_of_range_causes_few_requests() -> Result<()> {
    let kafka = with_two_quiet_partitions()?;
    kafka.create_topic("other", 1, 1, &[])?;
    let lost = TopicPartition::new("other", 0);
    let mut consumer = consumer(&kafka, "none").await?;
    consumer
        .assign_at([
            (TopicPartition::new("quiet", 0), 10),
            (TopicPartition::new("quiet", 1), 10),
            (lost.clone(), 1_000_000),
        ])
        .await?;
    let cost = count(&kafka, &mut consumer, |error| {
        matches!(error, Error::Partition(PartitionError::OffsetOutOfRange { partition, offset: 1_000_000 }) if *partition == lost)
    })
    .await?;
    cost.check("out of range")?;
    // Each response with the error is reported once, so the remaining fetches are the other
    // partitions' long polls.
    let long_polls = cost.fetches.saturating_sub(cost.errors);
    ensure!(
        long_polls <= WINDOW.as_secs() / LONG_POLL + 3,
        "{long_polls} long polls"
    );
    other_partitions_are_still_read(&kafka, &mut consumer).await
}

#[tokio::test]
async fn a_deleted_topic_causes_few_requests() -> Result<()> {
    let kafka = with_two_quiet_partitions()?;
    kafka.create_topic("doomed", 1, 1, &[])?;
    let doomed = TopicPartition::new("doomed", 0);
    let mut consumer = consumer(&kafka, "earliest").await?;
    consumer
        .assign([
            TopicPartition::new("quiet", 0),
            TopicPartition::new("quiet", 1),
            doomed.clone(),
        ])
        .await?;
    consumer.await_position(&doomed).await?;
    let mut read = 0;
    while read < 20 {
        read += consumer.poll(Duration::from_secs(10)).await?.len();
    }
    kafka.delete_topic("doomed")?;
    let cost = count(&kafka, &mut consumer, |error| {
        matches!(error, Error::Partition(PartitionError::UnknownPartition { partition }) if *partition == doomed)
    })
    .await?;
    cost.check("deleted topic")?;
    ensure!(cost.errors > 0, "no error was reported");
    other_partitions_are_still_read(&kafka, &mut consumer).await
}

fn with_two_quiet_partitions() -> Result<Cluster> {
    let kafka = Cluster::builder().start()?;
    kafka.create_topic("quiet", 2, 1, &[])?;
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        ..ProduceSpec::new("quiet", 20)
    })?;
    Ok(kafka)
}

async fn consumer(kafka: &Cluster, reset: &str) -> Result<Consumer> {
    let consumer = Consumer::builder()
        .bootstrap_servers(kafka.bootstrap_servers())
        .set("auto.offset.reset", reset)
        .set("fetch.max.wait.ms", &(LONG_POLL * 1000).to_string());
    Ok(consumer.build().await?)
}

/// The requests and errors counted during the window.
struct Cost {
    seconds: f64,
    /// `retry.backoff.max.ms`, in seconds.
    max_backoff: f64,
    /// The Fetch requests by our metrics. `seen_by_broker` is the broker's count.
    fetches: u64,
    seen_by_broker: u64,
    /// All other requests that the broker saw.
    others: u64,
    errors: u64,
}

impl Cost {
    fn check(&self, what: &str) -> Result<()> {
        println!(
            "{what}: in {:.1} s {} fetch requests (the broker saw {}), {} other requests, {} errors reported",
            self.seconds, self.fetches, self.seen_by_broker, self.others, self.errors
        );
        // A request may be in flight at either end of the window.
        ensure!(self.fetches.abs_diff(self.seen_by_broker) <= 2);
        let long_polls = self.seconds / LONG_POLL as f64 + 1.0;
        let allowed = 2.0 * self.seconds / self.max_backoff + long_polls;
        let requests = self.fetches + self.others;
        ensure!(
            requests as f64 <= allowed,
            "{what}: {requests} requests, {allowed} are allowed"
        );
        Ok(())
    }
}

/// Waits for the first error, and then counts requests while it polls for [`WINDOW`]. Every error
/// must be `expected`, and no record may arrive.
async fn count(
    kafka: &Cluster,
    consumer: &mut Consumer,
    expected: impl Fn(&Error) -> bool,
) -> Result<Cost> {
    while consumer.poll(Duration::from_secs(1)).await.is_ok() {}
    // The broker's counters are read at both ends of the window. Reading them takes a kind of
    // request that is not counted.
    let (fetches, others) = requests(kafka)?;
    let before = consumer.metrics().await?.fetch_requests;
    let begin = Instant::now();
    let mut errors = 0;
    while begin.elapsed() < WINDOW {
        match consumer.poll(Duration::from_millis(250)).await {
            Ok(records) => ensure!(records.is_empty(), "{records:?}"),
            Err(error) if expected(&error) => errors += 1,
            Err(error) => return Err(error.into()),
        }
    }
    let seconds = begin.elapsed().as_secs_f64();
    let after = consumer.metrics().await?.fetch_requests;
    let (fetches_after, others_after) = requests(kafka)?;
    Ok(Cost {
        seconds,
        max_backoff: consumer.config().retry_backoff_max().as_secs_f64(),
        fetches: after - before,
        seen_by_broker: (fetches_after - fetches) as u64,
        others: (others_after - others) as u64,
        errors,
    })
}

/// Returns the broker's counts of Fetch requests and of other consumer requests.
fn requests(kafka: &Cluster) -> Result<(f64, f64)> {
    let count = |request| {
        let pattern = format!(
            "kafka.network:type=RequestMetrics,name=RequestsPerSec,request={request},version=*"
        );
        kafka.metric_sum(1, &pattern, "Count")
    };
    let mut others = 0.0;
    for request in [
        "Metadata",
        "ListOffsets",
        "OffsetForLeaderEpoch",
        "ApiVersions",
    ] {
        others += count(request)?;
    }
    Ok((count("Fetch")?, others))
}

async fn other_partitions_are_still_read(kafka: &Cluster, consumer: &mut Consumer) -> Result<()> {
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        ..ProduceSpec::new("quiet", 2)
    })?;
    let mut read = 0;
    while read < 2 {
        // Some polls return the unreadable partition's error instead of records.
        if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
            read += records.len();
        }
    }
    Ok(consumer.close(Duration::from_secs(5)).await?)
}
