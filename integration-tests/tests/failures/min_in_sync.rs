//! Writes to a partition that has fewer in-sync replicas than `min.insync.replicas`.

use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::ErrorCode;
use consumer_app::producer::{Outcome, Output, Producer};
use integration_tests::kafka::Cluster;

const TOPIC: &str = "under-replicated";

#[test]
fn only_acks_1_with_its_second_key_writes_below_min_insync_replicas() -> Result<()> {
    let kafka = Cluster::builder().nodes(2).start()?;
    kafka.create_topic_on(TOPIC, &[&[1, 2]], &[("min.insync.replicas", "2")])?;
    let servers = kafka.address(1)?.to_string();
    let builder = || {
        Producer::builder()
            .bootstrap_servers(&servers)
            .set("acks", "1")
    };
    let send = |producer: &Producer, value: &'static str| {
        let output = Output::to(TOPIC).key("key").value(value);
        producer.try_enqueue(output)?.wait()
    };

    // Without the second key, the producer waits for all replicas, as it did before that key.
    let durable = builder()
        .set("delivery.timeout.ms", "20000")
        .build_blocking()?;
    ensure!(send(&durable, "replicated")?.offset == Some(0));
    // A controlled shutdown removes the broker from the in-sync replicas.
    kafka.stop(2)?;
    wait_for_in_sync(&kafka, 1)?;
    let error = send(&durable, "rejected").expect_err("one replica is missing");
    ensure!(
        error.code() == Some(ErrorCode::NOT_ENOUGH_REPLICAS),
        "{error}"
    );
    ensure!(error.outcome() == Outcome::NotWritten, "{error}");

    let available = builder()
        .set("allow.leader.acks", "true")
        .build_blocking()?;
    ensure!(send(&available, "leader only")?.offset == Some(1));
    available.close_blocking(Duration::from_secs(10))?;

    // The high watermark passes the record only when enough replicas have it.
    ensure!(kafka.end_offsets(TOPIC)?[&0] == 1);
    kafka.start_node(2)?;
    wait_for_in_sync(&kafka, 2)?;
    ensure!(send(&durable, "replicated again")?.offset == Some(2));
    let read = kafka.java_texts(TOPIC)?;
    let values = Vec::from_iter(read.iter().map(|record| &*record.value));
    ensure!(
        values == ["replicated", "leader only", "replicated again"],
        "{values:?}"
    );
    Ok(())
}

fn wait_for_in_sync(kafka: &Cluster, replicas: usize) -> Result<()> {
    for _ in 0..600 {
        if kafka.describe_topic(TOPIC)?.partitions[&0].isr.len() == replicas {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    anyhow::bail!("the partition never had {replicas} in-sync replicas")
}
