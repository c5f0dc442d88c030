//! Pattern subscriptions follow new topics, new partitions and deleted topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use consumer_app::{Consumer, TopicPartition};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};
use tokio::task::{self, JoinHandle};

use super::member::{LIMIT, PROTOCOLS, builder, poll_until};
use super::shared::KAFKA;

async fn owns(consumer: &mut Consumer, count: usize) -> Result<()> {
    poll_until(
        consumer,
        |_, _| (),
        |consumer| consumer.assignment().len() == count,
    )
    .await
}

#[tokio::test]
async fn a_pattern_follows_created_grown_and_deleted_topics() -> Result<()> {
    let kafka = Cluster::builder()
        .property("group.initial.rebalance.delay.ms", "0")
        .start()?;
    for protocol in PROTOCOLS {
        let topic = |name: &str| format!("{protocol}-{name}");
        kafka.create_topic(&topic("orders-1"), 2, 1, &[])?;
        kafka.create_topic(&topic("other"), 2, 1, &[])?;
        let settings = [
            ("group.protocol", protocol),
            ("metadata.max.age.ms", "1000"),
        ];
        let mut consumer = builder(&kafka, &topic("group"), &settings).build().await?;
        consumer
            .subscribe_pattern(&format!("{protocol}-orders-.*"))
            .await?;
        owns(&mut consumer, 2).await?;
        kafka.create_topic(&topic("orders-2"), 3, 1, &[])?;
        owns(&mut consumer, 5).await?;
        kafka.create_partitions(&topic("orders-1"), 4)?;
        owns(&mut consumer, 7).await?;
        kafka.delete_topic(&topic("orders-2"))?;
        owns(&mut consumer, 4).await?;
        let prefix = topic("orders-1");
        ensure!(consumer.assignment().iter().all(|p| *p.topic() == *prefix));
        consumer.close(Duration::from_secs(5)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_pattern_matches_internal_topics_only_if_they_are_not_excluded() -> Result<()> {
    KAFKA.create_topic("own_offsets", 1, 1, &[])?;
    for protocol in PROTOCOLS {
        for excludes in [false, true] {
            let settings = [
                ("group.protocol", protocol),
                ("exclude.internal.topics", &excludes.to_string()),
                ("metadata.max.age.ms", "1000"),
            ];
            let group = format!("internal-{protocol}-{excludes}");
            let mut consumer = builder(&KAFKA, &group, &settings).build().await?;
            consumer.subscribe_pattern(".*_offsets").await?;
            let reads = |consumer: &Consumer, topic| {
                consumer
                    .assignment()
                    .iter()
                    .any(|name| name.topic() == topic)
            };
            let is_assigned = |consumer: &Consumer| {
                reads(consumer, "own_offsets")
                    && (excludes || reads(consumer, "__consumer_offsets"))
            };
            poll_until(&mut consumer, |_, _| (), is_assigned).await?;
            ensure!(
                reads(&consumer, "__consumer_offsets") != excludes,
                "{group}"
            );
            consumer.close(Duration::from_secs(5)).await?;
        }
    }
    Ok(())
}

const TOPICS: usize = 300;
/// The initial partition count of the growing topic. `AFTER` is its final count.
const BEFORE: i32 = 4;
const AFTER: i32 = BEFORE + 200;

/// Runs a blocking cluster operation while the consumer polls.
fn meanwhile<T: Send + 'static>(
    kafka: &Arc<Cluster>,
    work: impl FnOnce(&Cluster) -> Result<T> + Send + 'static,
) -> JoinHandle<Result<T>> {
    let kafka = Arc::clone(kafka);
    task::spawn_blocking(move || work(&kafka))
}

fn records(topic: &str, records: u64) -> ProduceSpec {
    ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        ..ProduceSpec::new(topic, records).surviving_new_leaders()
    }
}

/// Counts the delivered records, and checks that their offsets are consecutive.
#[derive(Default)]
struct Delivered {
    next: BTreeMap<TopicPartition, i64>,
    records: u64,
}

impl Delivered {
    /// Polls until `done`.
    async fn poll_until(
        &mut self,
        consumer: &mut Consumer,
        what: &str,
        mut done: impl FnMut(&Consumer, u64) -> bool,
    ) -> Result<()> {
        let begin = Instant::now();
        while !done(consumer, self.records) {
            ensure!(
                begin.elapsed() < LIMIT,
                "{what}: not within {LIMIT:?}; {} records, {} partitions",
                self.records,
                consumer.assignment().len()
            );
            for record in &consumer.poll(Duration::from_millis(200)).await? {
                let next = self
                    .next
                    .entry(record.topic_partition().clone())
                    .or_default();
                ensure!(
                    record.offset() == *next,
                    "{}: {} in place of {next}",
                    record.topic_partition(),
                    record.offset()
                );
                *next += 1;
                self.records += 1;
            }
        }
        Ok(())
    }
}

/// Returns the number of Metadata requests that the broker has served for all clients.
fn metadata_requests(kafka: &Cluster) -> Result<f64> {
    let bean = "kafka.network:type=RequestMetrics,name=RequestsPerSec,request=Metadata,version=*";
    Ok(kafka.metric_sum(1, bean, "Count")?)
}

/// Each record is delivered once, including those of partitions that are added during the read. The
/// number of Metadata requests depends on the elapsed time, and not on the number of topics or
/// partitions.
#[tokio::test]
async fn a_pattern_over_300_topics_finds_200_new_partitions_with_few_metadata_requests()
-> Result<()> {
    let kafka = Cluster::builder()
        .property("group.initial.rebalance.delay.ms", "0")
        .start()?;
    let growing = PROTOCOLS.map(|protocol| format!("many-growing-{protocol}"));
    for topic in &growing {
        kafka.create_topic(topic, BEFORE, 1, &[])?;
    }
    let others: Vec<String> = (growing.len()..TOPICS)
        .map(|number| format!("many-{number}"))
        .collect();
    thread::scope(|scope| {
        let create = |names: &[String]| {
            let mut names = names.iter();
            names.try_for_each(|topic| kafka.create_topic(topic, 1, 1, &[]))
        };
        let parts: Vec<_> = others
            .chunks(TOPICS / 6)
            .map(|names| scope.spawn(move || create(names)))
            .collect();
        let mut created = parts.into_iter();
        created.try_for_each(|part| {
            part.join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    })?;
    // Some of the other topics have records too.
    let mut expected = 0;
    for topic in others.iter().step_by(60) {
        expected += kafka.produce(records(topic, 100))?.all.records;
    }
    let kafka = Arc::new(kafka);
    let mut partitions = others.len() + growing.len() * BEFORE as usize;
    for (protocol, topic) in PROTOCOLS.into_iter().zip(growing) {
        let settings = [
            ("group.protocol", protocol),
            ("metadata.max.age.ms", "1000"),
            // An eager rebalance revokes all partitions and resumes them at their committed
            // offsets.
            ("enable.auto.commit", "true"),
        ];
        let mut consumer = builder(&kafka, protocol, &settings).build().await?;
        consumer.subscribe_pattern("many-.*").await?;
        let mut delivered = Delivered::default();
        let all = |consumer: &Consumer, records| {
            records == expected && consumer.assignment().len() == partitions
        };
        delivered
            .poll_until(&mut consumer, "the existing records", all)
            .await?;

        let (begun, before) = (Instant::now(), metadata_requests(&kafka)?);
        let second = begun + Duration::from_secs(5);
        let rest = |_: &Consumer, _| Instant::now() > second;
        delivered
            .poll_until(&mut consumer, "an idle period", rest)
            .await?;
        let (rested, requests) = (begun.elapsed(), metadata_requests(&kafka)? - before);
        println!("{protocol}: {requests} metadata requests in {rested:?} of rest");
        ensure!(requests <= rested.as_secs_f64() + 5.0, "{requests} at rest");

        let (begun, before) = (Instant::now(), metadata_requests(&kafka)?);
        let spec = records(&topic, 20_000);
        let early = meanwhile(&kafka, move |kafka| Ok(kafka.produce(spec)?));
        let spec = records(&topic, 20_400);
        let late = meanwhile(&kafka, move |kafka| {
            kafka.create_partitions(&spec.topic, AFTER)?;
            Ok(kafka.produce(spec)?)
        });
        expected += 40_400;
        partitions += 200;
        let all = |consumer: &Consumer, records| {
            records == expected && consumer.assignment().len() == partitions
        };
        delivered
            .poll_until(&mut consumer, "the new records", all)
            .await
            .with_context(|| {
                let running = [&early, &late]
                    .iter()
                    .filter(|task| !task.is_finished())
                    .count();
                format!("{running} producers are still running")
            })?;
        let mut written = BTreeMap::new();
        for produced in [early.await??, late.await??] {
            for (partition, produced) in produced.partitions {
                let end: &mut i64 = written.entry(partition).or_default();
                *end = (*end).max(produced.last_offset + 1);
            }
        }
        ensure!(
            written.len() == AFTER as usize,
            "{} partitions",
            written.len()
        );
        for (partition, end) in written {
            let partition = TopicPartition::new(topic.as_str(), partition);
            let next = delivered.next.get(&partition).context("a new partition")?;
            ensure!(*next == end, "{partition}: {next} of {end}");
        }
        let (grown, requests) = (begun.elapsed(), metadata_requests(&kafka)? - before);
        println!(
            "{protocol}: {} records of {} partitions; {requests} metadata requests in {grown:?} of growing",
            delivered.records, partitions
        );
        // The bound allows one request per second from our consumer, plus those of the two
        // producers and of the wait for new leaders.
        ensure!(
            requests <= grown.as_secs_f64() + 40.0,
            "{requests} while growing"
        );
        consumer.close(Duration::from_secs(5)).await?;
    }
    Ok(())
}
