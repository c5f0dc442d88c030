//! Checks that the consumer receives no more bytes than the log holds, plus the partial batches
//! that the broker sends at a request's size limits.

use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::{Consumer, ConsumerBuilder, TopicPartition};
use integration_tests::kafka::{Partitioning, ProduceSpec, Value};
use integration_tests::{Reading, read_to};

use super::shared::{KAFKA, consumer};

/// The value of `max.partition.fetch.bytes`. Without one, the size of a fetch depends on the
/// broker's latency.
const PARTITION_LIMIT: u64 = 1 << 20;

/// An allowance for the header of a response, and for each partition's fields other than its
/// records.
const FRAME: u64 = 128;

/// Writes 1,000-byte records in batches of about `batch_size` bytes. Returns the batch lengths of
/// each partition.
fn fill(topic: &str, partitions: i32, records: u64, batch_size: u32) -> Result<Vec<Vec<u64>>> {
    let limit = [("max.message.bytes", "4000000")];
    KAFKA.create_topic(topic, partitions, 1, &limit)?;
    let max_request = [("max.request.size", "4000000")];
    KAFKA.produce(ProduceSpec {
        values: vec![Value::Random(1_000)],
        partitioning: Partitioning::RoundRobin,
        batch_size,
        linger_ms: 200,
        properties: max_request
            .map(|(key, value)| (key.into(), value.into()))
            .into(),
        ..ProduceSpec::new(topic, records)
    })?;
    (0..partitions)
        .map(|partition| batches(topic, partition))
        .collect()
}

/// Reads the batch lengths from a partition's only segment. Each batch starts with its base offset
/// and the length of its remainder.
fn batches(topic: &str, partition: i32) -> Result<Vec<u64>> {
    let folder = KAFKA.data(1)?.join(format!("{topic}-{partition}"));
    let log = fs::read(folder.join("00000000000000000000.log"))?;
    let mut rest = log.as_slice();
    let mut lengths = Vec::new();
    while let Some((head, body)) = rest.split_first_chunk::<12>() {
        let length = u32::from_be_bytes([head[8], head[9], head[10], head[11]]);
        rest = body.get(length as usize..).context("a whole batch")?;
        lengths.push(12 + u64::from(length));
    }
    ensure!(rest.is_empty(), "the log ends in half a batch");
    Ok(lengths)
}

/// Returns the bytes that a broker sends for these batches if each request starts after the last
/// complete batch. A response is cut off at `limit`, but always includes its first batch.
fn sent(batches: &[u64], limit: u64) -> u64 {
    let mut sent = 0;
    let mut rest = batches;
    while let Some(first) = rest.first() {
        let most = limit.max(*first);
        let (mut whole, mut count) = (0, 0);
        while let Some(next) = rest.get(count)
            && whole + next <= most
        {
            whole += next;
            count += 1;
        }
        rest = &rest[count..];
        sent += if rest.is_empty() { whole } else { most };
    }
    sent
}

#[test]
fn expected_bytes_include_truncated_batches() {
    assert_eq!(sent(&[], 100), 0);
    assert_eq!(sent(&[40, 40], 100), 80);
    // The first response holds 40 + 40 bytes and 20 of the third batch, which is then sent again.
    assert_eq!(sent(&[40, 40, 40], 100), 100 + 40);
    assert_eq!(sent(&[300, 40], 100), 300 + 40);
}

/// Reads a whole topic, and checks the received bytes against the bound that its batches imply.
/// Returns the ratio of received bytes to log bytes.
async fn check(
    what: &str,
    topic: &str,
    logs: &[Vec<u64>],
    consumer: ConsumerBuilder,
    application: impl FnMut(&Consumer),
) -> Result<f64> {
    let consumer = consumer.set("max.partition.fetch.bytes", &PARTITION_LIMIT.to_string());
    let (mut consumer, mut application) = (consumer.build().await?, application);
    let ends = KAFKA.end_offsets(topic)?;
    let Reading { total, metrics, .. } = read_to(&mut consumer, topic, &ends, |consumer, _| {
        application(consumer)
    })
    .await?;
    ensure!(total.records == ends.values().sum::<i64>() as u64);
    let log: u64 = logs.iter().flatten().sum();
    let largest = logs.iter().flatten().copied().max().unwrap_or(0);
    let by_partition: u64 = logs.iter().map(|log| sent(log, PARTITION_LIMIT)).sum();
    // When partitions share a response, the response's own limit may cut one more batch.
    let by_response = match logs.len() {
        1 => 0,
        _ => metrics.data_bearing_responses * largest,
    };
    let frames = metrics.fetch_responses * FRAME * (1 + logs.len() as u64);
    let explained = by_partition + by_response + frames;
    let ratio = metrics.bytes_received as f64 / log as f64;
    println!(
        "bytes, {what}: {} received for {log} in the log ({ratio:.4}), {:.4} explained; batches of {} on average, {} of {} responses carried data",
        metrics.bytes_received,
        explained as f64 / log as f64,
        log / logs.iter().map(Vec::len).sum::<usize>() as u64,
        metrics.data_bearing_responses,
        metrics.fetch_responses,
    );
    ensure!(metrics.bytes_received >= log, "{what}: {metrics:?}");
    ensure!(
        metrics.bytes_received <= explained,
        "{what}: {} received, {explained} explained: {metrics:?}",
        metrics.bytes_received
    );
    ensure!(metrics.sessions_lost == 0);
    Ok(ratio)
}

/// Reads 105 MB in 64 KiB batches with a fast application, a slow one, and four that poll one
/// record at a time.
#[tokio::test]
async fn batches_of_64_kib_add_at_most_3_percent_of_traffic() -> Result<()> {
    let topic = "bytes-64-kib";
    let logs = fill(topic, 1, 105_000, 65_536)?;
    ensure!(logs.iter().flatten().sum::<u64>() > 100_000_000);
    let quick = check("64 KiB", topic, &logs, consumer(), |_| ()).await?;
    let slow = |_: &Consumer| thread::sleep(Duration::from_millis(5));
    let slow = check("64 KiB, slow", topic, &logs, consumer(), slow).await?;
    let single = || {
        let single = consumer().set("max.poll.records", "1");
        check("64 KiB, max.poll.records=1", topic, &logs, single, |_| ())
    };
    let (a, b, c, d) = tokio::try_join!(single(), single(), single(), single())?;
    let (mut default, ends) = (consumer().build().await?, KAFKA.end_offsets(topic)?);
    let Reading { metrics, .. } = read_to(&mut default, topic, &ends, |_, _| ()).await?;
    let automatic = metrics.bytes_received as f64 / logs.iter().flatten().sum::<u64>() as f64;
    for ratio in [quick, slow, a, b, c, d, automatic] {
        ensure!(ratio <= 1.03, "{ratio}");
    }
    Ok(())
}

#[tokio::test]
async fn only_truncated_batches_are_refetched_at_any_batch_size() -> Result<()> {
    for (what, records, batch_size) in [
        ("16 KiB", 30_000, 16_384),
        ("500 KB", 60_000, 500_000),
        ("larger than a partition's limit", 30_000, 2_500_000),
    ] {
        let topic = format!("bytes-{batch_size}");
        let logs = fill(&topic, 1, records, batch_size)?;
        check(what, &topic, &logs, consumer(), |_| ()).await?;
    }
    Ok(())
}

/// A slow application repeatedly pauses half of the partitions. Their prefetched records must not
/// be fetched again.
#[tokio::test]
async fn only_truncated_batches_are_refetched_with_several_partitions_and_pauses() -> Result<()> {
    let topic = "bytes-partitions";
    let logs = fill(topic, 6, 60_000, 65_536)?;
    check("6 partitions", topic, &logs, consumer(), |_| ()).await?;
    let half: Vec<_> = (0..3)
        .map(|index| TopicPartition::new(topic, index))
        .collect();
    let mut polls = 0;
    let pausing = |consumer: &Consumer| {
        polls += 1;
        match polls % 20 {
            5 => drop(consumer.pause(&half)),
            10 => drop(consumer.resume(&half)),
            _ => {}
        }
        thread::sleep(Duration::from_millis(3));
    };
    check("6 partitions, pauses", topic, &logs, consumer(), pausing).await?;
    Ok(())
}
