//! Checks that frequently cancelled polls neither stall the consumer nor cause repeated fetches.

use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::{Consumer, OffsetReset, TopicPartition};
use integration_tests::kafka::{Cluster, Codec, ProduceSpec, Value};
use integration_tests::{Line, Tally};

/// The one-way delay. A round trip takes four times as long as a poll lasts before it is cancelled.
const DELAY: Duration = Duration::from_millis(20);
const TICK: Duration = Duration::from_millis(10);

#[tokio::test]
async fn cancelled_polls_neither_stall_nor_repeat_fetches() -> Result<()> {
    let proxy = Line::with_delay(DELAY)?;
    let kafka = Cluster::builder()
        .listener("FAR", "PLAINTEXT")
        .advertised(1, "FAR", &proxy.address().to_string())
        .start()?;
    proxy.connect_to(
        kafka
            .listener_address(1, "FAR")?
            .context("the listener is missing")?,
    );
    let topic = "far";
    kafka.create_topic(topic, 3, 1, &[])?;
    let produced = kafka.produce(ProduceSpec {
        values: vec![Value::Text(200)],
        codec: Codec::Lz4,
        linger_ms: 5,
        ..ProduceSpec::new(topic, 100_000)
    })?;

    let mut fetches = Vec::new();
    for impatient in [false, true] {
        let mut consumer = Consumer::builder()
            .bootstrap_servers(&proxy.address().to_string())
            .auto_offset_reset(OffsetReset::Earliest)
            .set("max.partition.fetch.bytes", "100000")
            .build()
            .await?;
        let partitions = (0..3).map(|partition| TopicPartition::new(topic, partition));
        consumer.assign(partitions).await?;
        let (tally, ticks) = read(&mut consumer, produced.all.records, impatient).await?;
        let metrics = consumer.metrics().await?;
        println!(
            "behind {DELAY:?} each way, impatient: {impatient}: {} records, {ticks} polls dropped, {} fetch requests, {} carried data, \
             {} connections, {} messages",
            tally.records,
            metrics.fetch_requests,
            metrics.data_bearing_responses,
            metrics.fetch_connections,
            metrics.messages,
        );
        assert_eq!(tally, produced.all);
        assert_eq!(ticks > 0, impatient);
        fetches.push(metrics.data_bearing_responses);
    }
    // A cancelled poll must not cause data to be fetched again.
    assert!(
        fetches[1] <= fetches[0] + fetches[0] / 10 + 1,
        "{fetches:?}"
    );
    Ok(())
}

/// Reads `records` records. If `impatient`, a tick cancels each pending poll. Returns the tally and
/// the number of cancelled polls.
async fn read(consumer: &mut Consumer, records: u64, impatient: bool) -> Result<(Tally, u32)> {
    let mut tally = Tally::default();
    let mut ticks = 0;
    let mut tick = tokio::time::interval(TICK);
    while tally.records < records {
        let polled = tokio::select! {
            polled = consumer.poll(Duration::from_secs(30)) => polled?,
            _ = tick.tick(), if impatient => {
                ticks += 1;
                continue;
            }
        };
        for record in &polled {
            let length = |bytes: Option<&[u8]>| bytes.map(<[u8]>::len);
            tally.add(
                record.offset(),
                length(record.key()),
                length(record.value()),
            );
        }
    }
    Ok((tally, ticks))
}
