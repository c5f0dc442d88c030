//! The member as an exactly-once pipeline. It prints a line whenever it has committed more transactions.
//!
//! An output has its input's key, and the value `PARTITION OFFSET INDEX ATTEMPT`. The attempt is a random id of the handler call.

use std::time::Duration;

use anyhow::Result;
use consumer_app::ConsumerBuilder;
use consumer_app::processor::{BoxError, Delivery, Output, Permanent, ProcessorHandle};
use integration_tests::pipeline::{DEAD_LETTERS, is_poison, outputs_of};
use tokio::time::sleep;

pub(crate) async fn run(
    builder: ConsumerBuilder,
    topic: &str,
    shutdown: impl Future,
) -> Result<()> {
    let processor = builder
        .processor([topic])
        .concurrency(64)
        .exactly_once()
        .retry_backoff(Duration::from_millis(100), Duration::from_secs(1))
        .dead_letter_topic(DEAD_LETTERS)
        .shutdown_on(shutdown);
    tokio::spawn(print_commits(processor.handle()));
    Ok(processor.run_transform(transform).await?)
}

async fn transform(record: Delivery) -> Result<Vec<Output>, BoxError> {
    let (partition, offset) = (record.partition(), record.offset());
    let key = record.key().ok_or("no key")?.to_vec();
    sleep(Duration::from_millis(fastrand::u64(..10))).await;
    match fastrand::u16(..500) {
        _ if is_poison(offset) => return Err(Permanent::new("poison").into()),
        0 if record.attempt() == 1 => return Err("a transient failure".into()),
        // Later records finish first, so most commits list finished ranges.
        1 => sleep(Duration::from_millis(500)).await,
        _ => {}
    }
    let attempt = fastrand::u32(..);
    let outputs = outputs_of(offset).map(|(index, topic)| {
        let value = format!("{partition} {offset} {index} {attempt}");
        Output::to(topic).key(key.clone()).value(value)
    });
    Ok(outputs.collect())
}

async fn print_commits(handle: ProcessorHandle) {
    let mut printed = 0;
    loop {
        sleep(Duration::from_millis(100)).await;
        let transactions = handle.metrics().transactions.unwrap_or_default();
        if transactions.commits > printed {
            printed = transactions.commits;
            println!("{transactions:?}");
        }
    }
}
