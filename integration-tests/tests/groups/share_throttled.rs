//! A share group under a fetch quota. Kafka discards the records of a throttled ShareFetch, and
//! drops them at the delivery limit.
//!
//! Each test reads 8,000 records of 1 kB from eight partitions under `consumer_byte_rate=100000`,
//! and prints their delivery counts. On Kafka 4.4, every record is delivered by its second attempt.
//!
//! ```sh
//! cargo test -p integration-tests --features real-kafka --test groups -- share_throttled --nocapture
//! ```

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use consumer_app::processor::Delivery;
use consumer_app::{Consumer, ConsumerBuilder, ConsumerHandle};
use integration_tests::kafka::{Partitioning, ProduceSpec, Value};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::shared::KAFKA;

const PARTITIONS: i32 = 8;
const RECORDS: usize = 8_000;

/// The quota alone would take 80 s.
const LIMIT: Duration = Duration::from_secs(900);

/// The delivery count of each record that was received, by partition and offset.
type Received = Arc<Mutex<BTreeMap<(i32, i64), u16>>>;

/// Creates a topic, a group and a client quota of this name.
fn prepare(name: &str, lock_ms: &str) -> Result<ConsumerBuilder> {
    KAFKA.create_topic(name, PARTITIONS, 1, &[])?;
    KAFKA.produce(ProduceSpec {
        values: vec![Value::Text(1000)],
        partitioning: Partitioning::RoundRobin,
        linger_ms: 100,
        ..ProduceSpec::new(name, RECORDS as u64)
    })?;
    let configs = [
        ("share.auto.offset.reset", Some("earliest")),
        ("share.record.lock.duration.ms", Some(lock_ms)),
    ];
    KAFKA.alter_group_configs(name, &configs)?;
    let servers = KAFKA.bootstrap_servers();
    let quota = format!(
        "--bootstrap-server {servers} --alter --entity-type clients --entity-name {name} --add-config consumer_byte_rate=100000"
    );
    KAFKA.tool(
        "org.apache.kafka.tools.ConfigCommand",
        &Vec::from_iter(quota.split(' ')),
    )?;
    Ok(Consumer::builder()
        .bootstrap_servers(servers)
        .group_id(name)
        .set("client.id", name))
}

/// Waits until the group has finished every record, and checks that it has received them all.
async fn verify(name: &'static str, handle: ConsumerHandle, received: &Received) -> Result<()> {
    let started = Instant::now();
    loop {
        ensure!(started.elapsed() < LIMIT, "the lag did not reach 0");
        sleep(Duration::from_secs(2)).await;
        if !received.lock().unwrap().is_empty() {
            let lag = spawn_blocking(|| KAFKA.share_lag(name)).await??;
            if lag.into_values().eq([Some(0); PARTITIONS as usize]) {
                break;
            }
        }
    }
    let throttled = handle.metrics().await?.share.unwrap().throttled_fetches;
    let received = received.lock().unwrap();
    let mut by_count = BTreeMap::<u16, usize>::new();
    for count in received.values() {
        *by_count.entry(*count).or_default() += 1;
    }
    println!(
        "{name}: {} never delivered, {throttled} throttled fetches, {:.0?}, records by delivery count {by_count:?}",
        RECORDS - received.len(),
        started.elapsed()
    );
    ensure!(throttled > 0, "the quota was not applied");
    ensure!(received.len() == RECORDS, "records were dropped");
    Ok(())
}

#[tokio::test]
async fn a_processor_receives_every_record() -> Result<()> {
    let (name, received) = ("throttled-processor", Received::default());
    let processor = prepare(name, "30000")?.processor([name]).share_group();
    let (handle, entries) = (processor.handle(), Arc::clone(&received));
    let running = processor.run(move |record: Delivery| {
        let (id, count) = (
            (record.partition(), record.offset()),
            record.delivery_count(),
        );
        entries.lock().unwrap().insert(id, count.unwrap());
        async { Ok::<_, Infallible>(()) }
    });
    tokio::select! {
        result = running => anyhow::bail!("the processor stopped: {result:?}"),
        result = async { verify(name, handle.consumer().await.unwrap(), &received).await } => result,
    }
}

#[tokio::test]
async fn a_poll_loop_receives_every_record() -> Result<()> {
    let (name, received) = ("throttled-poll", Received::default());
    let mut consumer = prepare(name, "15000")?.build_share().await?;
    consumer.subscribe([name]).await?;
    let verified = verify(name, consumer.handle(), &received);
    let polling = async {
        loop {
            for record in &consumer.poll(Duration::from_secs(1)).await? {
                let id = (record.partition(), record.offset());
                received.lock().unwrap().insert(id, record.delivery_count());
            }
        }
    };
    tokio::select! {
        result = polling => result,
        result = verified => result,
    }
}
