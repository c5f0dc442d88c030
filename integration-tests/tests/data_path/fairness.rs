//! Checks that fetches and polls serve the partitions of one node fairly.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::{Consumer, OffsetReset, Records, TopicPartition};
use integration_tests::kafka::{Cluster, Codec, ExplicitRecord, Partitioning, ProduceSpec, Value};
use integration_tests::read_to;

use super::shared::{KAFKA, consumer};

const PARTITIONS: i32 = 8;

/// Returns the difference between the most and the fewest delivered records of any partition, in
/// multiples of `unit`.
fn spread(delivered: &BTreeMap<i32, u64>, unit: u64) -> u64 {
    let most = delivered.values().max().copied().unwrap_or(0);
    let least = delivered.values().min().copied().unwrap_or(0);
    (most - least).div_ceil(unit)
}

/// The number of records per batch.
const BATCH: i64 = 16;
/// The number of batches per partition.
const BATCHES: i64 = 50;

#[tokio::test]
async fn fetches_rotate_among_partitions() -> Result<()> {
    // The broker's request log shows the offsets in each fetch.
    let kafka = Cluster::builder()
        .log_level("kafka.request.logger", "debug")
        .start()?;
    let topic = "fair-fetches";
    kafka.create_topic(topic, PARTITIONS, 1, &[])?;
    kafka.produce(ProduceSpec {
        values: vec![Value::Random(1000)],
        partitioning: Partitioning::RoundRobin,
        records_per_batch: Some(BATCH as u32),
        ..ProduceSpec::new(topic, (i64::from(PARTITIONS) * BATCHES * BATCH) as u64)
    })?;
    let log = kafka
        .data(1)?
        .join(format!("{topic}-0/00000000000000000000.log"));
    let one_batch = (std::fs::metadata(log)?.len() / BATCHES as u64 + 100).to_string();
    let ends = kafka.end_offsets(topic)?;

    // Each response has room for one batch. In the first two runs no partition reaches its prefetch
    // limit, so only the session fetches, in the broker's rotation. In the last run partitions
    // often reach it, and the second connection fetches what the session cannot.
    let mebibyte = "1048576";
    for (name, partition_limit, pause) in [
        ("quick", mebibyte, Duration::ZERO),
        ("slow", mebibyte, Duration::from_millis(5)),
        (
            "slow-at-credit",
            one_batch.as_str(),
            Duration::from_millis(5),
        ),
    ] {
        let mut consumer = Consumer::builder()
            .bootstrap_servers(kafka.bootstrap_servers())
            .auto_offset_reset(OffsetReset::Earliest)
            .client_id(name)
            .set("max.partition.fetch.bytes", partition_limit)
            .set("fetch.max.bytes", &one_batch)
            .build()
            .await?;
        let rest = |_: &Consumer, _: &Records| std::thread::sleep(pause);
        let reading = read_to(&mut consumer, topic, &ends, rest).await?;
        consumer.close(Duration::from_secs(5)).await?;
        let requests = requests(&std::fs::read_to_string(kafka.log(1)?)?, name)?;
        let widest = widest_spread(&requests);
        let metrics = &reading.metrics;
        println!(
            "fair fetches, {name}: the first partition is at most {widest} fetches ahead of the last; \
             {} data-bearing fetches of {} requests for {} batches, {} connections",
            metrics.data_bearing_responses,
            metrics.fetch_requests,
            i64::from(PARTITIONS) * BATCHES,
            metrics.fetch_connections,
        );
        assert_eq!(
            metrics.data_bearing_responses,
            (i64::from(PARTITIONS) * BATCHES) as u64
        );
        if partition_limit == mebibyte {
            assert_eq!(metrics.fetch_connections, 1);
            ensure!(widest <= 2, "{name}: {widest} fetches apart");
        }
    }
    Ok(())
}

/// Parses the partitions and offsets of a client's Fetch requests from the broker's log, in order.
fn requests(log: &str, client: &str) -> Result<Vec<Vec<(i64, i64)>>> {
    let mut requests = Vec::new();
    for line in log.lines() {
        let Some((_, request)) = line.split_once("Completed request:") else {
            continue;
        };
        let request: serde_json::Value = serde_json::from_str(request).context(line.to_owned())?;
        let header = &request["requestHeader"];
        if header["requestApiKeyName"] != "FETCH" || header["clientId"] != client {
            continue;
        }
        let topics = request["request"]["topics"].as_array();
        let partitions = topics.context("no topics")?.iter();
        let partitions = partitions.filter_map(|topic| topic["partitions"].as_array());
        let mut requested = Vec::new();
        for partition in partitions.flatten() {
            let number = |field: &str| partition[field].as_i64().context(partition.to_string());
            // A partition with limit 0 only stays in the session, and is not being fetched.
            if number("partitionMaxBytes")? > 0 {
                requested.push((number("partition")?, number("fetchOffset")?));
            }
        }
        requests.push(requested);
    }
    ensure!(
        !requests.is_empty(),
        "the broker logged no fetch of {client}"
    );
    Ok(requests)
}

/// Returns the largest lead, in batches, that one partition ever had over another.
fn widest_spread(requests: &[Vec<(i64, i64)>]) -> i64 {
    let mut at: BTreeMap<i64, i64> = BTreeMap::new();
    let mut widest = 0;
    for request in requests {
        at.extend(
            request
                .iter()
                .map(|(partition, offset)| (*partition, offset / BATCH)),
        );
        let most = at.values().max().copied().unwrap_or(0);
        let least = at.values().min().copied().unwrap_or(0);
        widest = widest.max(most - least);
    }
    widest
}

#[tokio::test]
async fn polls_rotate_among_partitions() -> Result<()> {
    const POLL: u64 = 10;
    let topic = "fair-polls";
    KAFKA.create_topic(topic, PARTITIONS, 1, &[])?;
    KAFKA.produce(ProduceSpec {
        partitioning: Partitioning::RoundRobin,
        records_per_batch: Some(100),
        ..ProduceSpec::new(topic, PARTITIONS as u64 * 200)
    })?;
    let mut consumer = consumer()
        .set("max.poll.records", &POLL.to_string())
        .build()
        .await?;
    let ends = KAFKA.end_offsets(topic)?;
    let mut delivered: BTreeMap<i32, u64> = (0..PARTITIONS).map(|index| (index, 0)).collect();
    let (mut widest, mut order) = (0, Vec::new());
    let reading = read_to(&mut consumer, topic, &ends, |_, records| {
        for record in records {
            *delivered.entry(record.partition()).or_default() += 1;
        }
        let mut partitions: Vec<i32> = records.iter().map(|record| record.partition()).collect();
        partitions.dedup();
        order.extend(partitions);
        widest = widest.max(spread(&delivered, POLL));
    })
    .await?;
    println!(
        "fair polls: at most {widest} polls apart, {} data-bearing fetches, order {:?}...",
        reading.metrics.data_bearing_responses,
        &order[..16.min(order.len())]
    );
    assert_eq!(widest, 1);
    Ok(())
}

#[tokio::test]
async fn a_hot_partition_does_not_hold_up_a_quiet_one() -> Result<()> {
    let topic = "hot-and-quiet";
    KAFKA.create_topic(topic, 4, 1, &[])?;
    KAFKA.produce(ProduceSpec {
        values: vec![Value::Random(200)],
        partitioning: Partitioning::Fixed(0),
        batch_size: 65_536,
        linger_ms: 5,
        ..ProduceSpec::new(topic, 200_000)
    })?;
    let mut consumer = consumer()
        .set("max.poll.records", "10")
        // A long wait exposes a record that is delayed by a long poll.
        .set("fetch.max.wait.ms", "20000")
        .build()
        .await?;
    consumer
        .assign((0..4).map(|partition| TopicPartition::new(topic, partition)))
        .await?;
    let (mut polls_taken, mut requests_taken) = (Vec::new(), Vec::new());
    for round in 0..20 {
        let quiet = 1 + round % 3;
        // The hot partition reaches its prefetch limit, so no data arrives until the next poll.
        fill_buffer(&mut consumer).await?;
        let before = consumer.metrics().await?;
        KAFKA.produce_records(
            topic,
            Codec::None,
            &[ExplicitRecord {
                partition: Some(quiet),
                value: Some(round.to_string().into_bytes()),
                ..ExplicitRecord::default()
            }],
        )?;
        let arrived = await_buffered(&consumer, quiet).await?;
        requests_taken.push(arrived - before.fetch_requests);
        let mut polls = 0;
        loop {
            polls += 1;
            let records = consumer.poll(Duration::from_secs(10)).await?;
            if records.iter().any(|record| record.partition() == quiet) {
                break;
            }
            ensure!(polls < 1000, "the quiet record was not delivered");
        }
        polls_taken.push(polls);
    }
    let metrics = consumer.metrics().await?;
    println!(
        "hot and quiet: the quiet record came with poll {polls_taken:?} after its response; requests sent meanwhile {requests_taken:?}; \
         {} connections, {} sessions lost",
        metrics.fetch_connections, metrics.sessions_lost
    );
    // The first poll after the response must deliver the quiet record.
    assert!(polls_taken.iter().all(|polls| *polls == 1));
    assert!(requests_taken.iter().all(|requests| *requests <= 1));
    Ok(())
}

/// Polls once, and waits until the consumer has filled its prefetch buffer and stopped sending
/// requests.
async fn fill_buffer(consumer: &mut Consumer) -> Result<()> {
    consumer.poll(Duration::from_secs(10)).await?;
    let mut former = consumer.metrics().await?;
    for _ in 0..200 {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let now = consumer.metrics().await?;
        // The session is idle, and the second connection waits for the quiet partitions.
        let is_full = now.credit_depleted > former.credit_depleted && now.fetch_connections == 2;
        if is_full && now.fetch_requests == former.fetch_requests {
            return Ok(());
        }
        former = now;
    }
    anyhow::bail!("the hot partition did not reach its prefetch limit")
}

/// Waits without polling until the buffer has a record of `partition`; returns how many requests
/// had been sent then.
///
/// The number of responses would not do, because it rises before the buffer receives their records.
async fn await_buffered(consumer: &Consumer, partition: i32) -> Result<u64> {
    for _ in 0..1000 {
        let mut partitions = consumer.snapshot().await?.partitions.into_iter();
        if partitions.any(|state| state.partition == partition && state.buffered_records > 0) {
            return Ok(consumer.metrics().await?.fetch_requests);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    anyhow::bail!("the quiet record was not fetched within 10 s")
}
