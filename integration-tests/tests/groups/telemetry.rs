//! Our consumer and Kafka's console consumer push their metrics to a broker plugin (KIP-714).

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use consumer_app::Consumer;
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};
use integration_tests::{Client, Member};
use serde::Deserialize;

use super::member::{LIMIT, builder};

const GROUP: &str = "telemetry";
const INTERVAL: Duration = Duration::from_secs(1);
const PREFIX: &str = "org.apache.kafka.consumer.";
/// The consumer metrics that KIP-714 defines, after [`PREFIX`].
const STANDARD: [&str; 13] = [
    "connection.creation.total",
    "connection.creation.rate",
    "node.request.latency.avg",
    "node.request.latency.max",
    "poll.idle.ratio.avg",
    "fetch.manager.fetch.latency.avg",
    "fetch.manager.fetch.latency.max",
    "coordinator.assigned.partitions",
    "coordinator.commit.latency.avg",
    "coordinator.commit.latency.max",
    "coordinator.rebalance.latency.avg",
    "coordinator.rebalance.latency.max",
    "coordinator.rebalance.latency.total",
];

/// A data point as `TelemetryReceiver.java` logs it.
#[derive(Debug, Deserialize)]
struct Point {
    client_id: String,
    instance_id: String,
    terminating: bool,
    resource: BTreeMap<String, String>,
    name: String,
    kind: String,
    attributes: BTreeMap<String, String>,
    value: String,
}

fn points(kafka: &Cluster, client_id: &str) -> Result<Vec<Point>> {
    let log = std::fs::read_to_string(kafka.log(1)?)?;
    let whole = log.rsplit_once('\n').map_or("", |(whole, _)| whole);
    let lines = whole
        .lines()
        .filter_map(|line| line.strip_prefix("telemetry "));
    let mut points: Vec<Point> = lines.map(serde_json::from_str).collect::<Result<_, _>>()?;
    points.retain(|point| point.client_id == client_id);
    Ok(points)
}

/// The name, kind and attribute names of each of Apache's metrics.
fn shapes(points: &[Point]) -> BTreeSet<(&str, &str, Vec<&String>)> {
    let shapes = points.iter().filter_map(|point| {
        Some((
            point.name.strip_prefix(PREFIX)?,
            &*point.kind,
            point.attributes.keys().collect(),
        ))
    });
    shapes.collect()
}

fn has_standard_metrics(points: &[Point]) -> bool {
    let shapes = shapes(points);
    STANDARD
        .iter()
        .all(|name| shapes.iter().any(|shape| shape.0 == *name))
}

/// Polls until `is_done`, and returns the number of records.
async fn poll_until(
    consumer: &mut Consumer,
    what: &str,
    mut is_done: impl FnMut(&Consumer) -> Result<bool>,
) -> Result<usize> {
    let (begin, mut records) = (Instant::now(), 0);
    while !is_done(consumer)? {
        ensure!(begin.elapsed() < LIMIT, "timed out waiting for {what}");
        records += consumer.poll(Duration::from_millis(500)).await?.len();
    }
    Ok(records)
}

#[tokio::test]
async fn the_plugin_receives_our_metrics_in_the_form_of_the_java_client() -> Result<()> {
    let kafka = Cluster::builder()
        .property("metric.reporters", "TelemetryReceiver")
        .start()?;
    kafka.create_topic(GROUP, 2, 1, &[])?;
    kafka.subscribe_to_metrics(INTERVAL, &format!("--name all --metrics {PREFIX}"))?;
    let settings = |id| {
        [
            ("client.id", id),
            ("client.rack", "r"),
            ("enable.auto.commit", "true"),
            ("auto.commit.interval.ms", "500"),
        ]
    };
    let folder = tempfile::tempdir()?;
    let _java = Member::start(
        &kafka,
        GROUP,
        Client::Java,
        &settings("java"),
        folder.path(),
        "java",
    )?;
    let mut consumer = builder(&kafka, GROUP, &settings("ours")).build().await?;
    consumer.subscribe([GROUP]).await?;
    let is_shared = |consumer: &Consumer| Ok(consumer.assignment().len() == 1);
    poll_until(&mut consumer, "the rebalance", is_shared).await?;
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        ..ProduceSpec::new(GROUP, 2_000)
    })?;
    let has_java_name = |name: &str| {
        Ok::<_, anyhow::Error>(
            points(&kafka, "java")?
                .iter()
                .any(|point| point.name.ends_with(name)),
        )
    };
    let mut records = poll_until(&mut consumer, "the standard metrics", |_| {
        Ok(has_standard_metrics(&points(&kafka, "ours")?)
            && has_standard_metrics(&points(&kafka, "java")?)
            && has_java_name("records.lag.avg")?)
    })
    .await?;

    // A second subscription changes the subscription id, and selects this consumer by its instance
    // id.
    let id = consumer
        .client_instance_id()
        .context("no instance id")?
        .to_owned();
    kafka.subscribe_to_metrics(
        INTERVAL,
        &format!("--name one --metrics consumer_app. --match client_instance_id={id}"),
    )?;
    records += poll_until(&mut consumer, "the second subscription", |_| {
        Ok(points(&kafka, "ours")?
            .iter()
            .any(|point| point.name == "consumer_app.buffer.memory.used"))
    })
    .await?;
    let member_id = consumer.group_metadata().await?.member_id;
    consumer.close(LIMIT).await?;

    let consumed = |points: &[Point]| -> Result<f64> {
        let name = format!("{PREFIX}fetch.manager.records.consumed.total");
        let deltas = points
            .iter()
            .filter(|point| point.name == name && point.attributes.is_empty());
        Ok(deltas
            .map(|point| point.value.parse::<f64>())
            .sum::<Result<_, _>>()?)
    };
    let begin = Instant::now();
    while !points(&kafka, "ours")?
        .iter()
        .any(|point| point.terminating && point.name.ends_with("records.consumed.total"))
    {
        ensure!(begin.elapsed() < LIMIT, "no terminating push");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let (ours, java) = (points(&kafka, "ours")?, points(&kafka, "java")?);
    assert_eq!((consumed(&ours)?, records), (1_000.0, 1_000));
    assert!(ours.iter().all(|point| point.instance_id == id));

    let (our_shapes, java_shapes) = (shapes(&ours), shapes(&java));
    println!(
        "{} series from our client, {} from Java",
        our_shapes.len(),
        java_shapes.len()
    );
    let only_ours: Vec<_> = our_shapes.difference(&java_shapes).collect();
    assert!(only_ours.is_empty(), "Java does not send {only_ours:?}");
    let is_member =
        |point: &&Point| point.resource.contains_key("group_member_id") && !point.terminating;
    let [our_resource, java_resource] =
        [&ours, &java].map(|points| &points.iter().rfind(is_member).unwrap().resource);
    assert!(
        our_resource.keys().eq(java_resource.keys()),
        "{our_resource:?}, {java_resource:?}"
    );
    assert_eq!(*our_resource["group_member_id"], *member_id);
    for points in [&ours, &java] {
        assert!(points.iter().any(|point| {
            point
                .attributes
                .get("node_id")
                .is_some_and(|node| node == "node-1")
        }));
    }
    Ok(())
}
