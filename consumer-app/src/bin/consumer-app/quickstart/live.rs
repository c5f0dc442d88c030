//! `quickstart --inspect`: endless traffic on an embedded cluster, with staged incidents for the
//! inspector to show.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use consumer_app::{Consumer, ConsumerHandle, TopicPartition};
use test_broker::{BatchBuilder, TestBroker};
use tokio::time::{Instant, sleep};

use super::{CLOSE, POLL};
use crate::inspect::Inspect;
use crate::interrupt::Interrupt;
use crate::log;

const PAYMENTS: &str = "payments";
const REFUNDS: &str = "refunds";
/// Name, partitions, and the mean number of records per partition and [`TICK`].
const TOPICS: [(&str, i32, f64); 2] = [(PAYMENTS, 6, 50.0), (REFUNDS, 3, 6.0)];
const TICK: Duration = Duration::from_millis(100);
/// Slow enough that lag builds up at the peaks of the traffic.
const WORK_PER_RECORD: Duration = Duration::from_micros(250);
/// Records kept per partition.
const RETENTION: i64 = 50_000;
/// The time between two steps of the incident cycle.
const STEP: Duration = Duration::from_secs(8);

pub(super) async fn run(inspect: &Inspect, mut interrupt: Interrupt) -> Result<()> {
    let broker = TestBroker::builder()
        .nodes(3)
        .request_log(0)
        .start()
        .await?;
    for (topic, partitions, _) in TOPICS {
        broker.create_topic(topic, partitions)?;
    }
    let mut consumer = member(&broker, "billing-1", &[PAYMENTS, REFUNDS]).await?;
    let handle = consumer.handle();
    let _server = inspect.start(&handle)?;
    log::note(
        "staging rebalances, pauses, open transactions and leader failures; press Ctrl-C to stop",
    );
    let result = tokio::select! {
        () = interrupt.wait() => Ok(()),
        Err(error) = produce(&broker) => Err(error),
        Err(error) = consume(&mut consumer) => Err(error),
        Err(error) = stage_incidents(&broker, &handle) => Err(error),
    };
    consumer.close(CLOSE).await?;
    result
}

async fn member(broker: &TestBroker, client_id: &str, topics: &[&str]) -> Result<Consumer> {
    let consumer = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .client_id(client_id)
        .group_id("billing")
        .set("partition.assignment.strategy", "cooperative-sticky")
        .set("max.poll.records", "100")
        .build()
        .await?;
    consumer.subscribe(topics).await?;
    Ok(consumer)
}

async fn produce(broker: &TestBroker) -> Result<Infallible> {
    let began = Instant::now();
    loop {
        let load = 1.0 + 0.7 * (began.elapsed().as_secs_f64() / 3.5).sin();
        for (topic, partitions, mean) in TOPICS {
            for partition in 0..partitions {
                let count = (mean * load * (0.5 + fastrand::f64())).ceil() as usize;
                let values = (0..count)
                    .map(|_| format!(r#"{{"cents":{},"currency":"EUR"}}"#, fastrand::u16(..)));
                let offset = broker.produce(topic, partition, values)?;
                broker.delete_records(topic, partition, (offset - RETENTION).max(0))?;
            }
        }
        sleep(TICK).await;
    }
}

async fn consume(consumer: &mut Consumer) -> Result<Infallible> {
    loop {
        match consumer.poll(POLL).await {
            Ok(records) => sleep(WORK_PER_RECORD * u32::try_from(records.len())?).await,
            Err(error) if error.is_retriable() => log::note(error),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Writes to the log directly, because the embedded broker has no transaction coordinator.
fn append_transactional(broker: &TestBroker, batch: BatchBuilder) -> Result<()> {
    let end = broker.offsets(REFUNDS, 1)?.high_watermark;
    Ok(broker.append_raw(REFUNDS, 1, &batch.base_offset(end).build())?)
}

async fn stage_incidents(broker: &TestBroker, consumer: &ConsumerHandle) -> Result<Infallible> {
    let paused = TopicPartition::new(REFUNDS, 0);
    let mut producer_id = 0;
    loop {
        producer_id += 1;
        sleep(STEP).await;
        let transaction = BatchBuilder::new()
            .producer(producer_id, 0, 0)
            .transactional();
        append_transactional(broker, transaction.record("{}"))?;
        consumer.pause([&paused]).await?;
        sleep(STEP * 2).await;
        broker.remove_leader(REFUNDS, 2)?;
        sleep(STEP).await;

        broker.move_leader(REFUNDS, 2, 1)?;
        append_transactional(broker, BatchBuilder::end_transaction(producer_id, 0, true))?;
        consumer.resume([&paused]).await?;

        let mut second = member(broker, "billing-2", &[PAYMENTS]).await?;
        tokio::select! {
            () = sleep(STEP * 2) => {}
            Err(error) = consume(&mut second) => return Err(error),
        }
        second.close(CLOSE).await?;
    }
}
