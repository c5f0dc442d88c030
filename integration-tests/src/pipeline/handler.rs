//! The pipeline's settings and its handler.

use std::time::Duration;

use consumer_app::ConsumerBuilder;
use consumer_app::processor::{BoxError, Delivery, Output, Permanent, Processor};
use tokio::time::sleep;

use super::{DEAD_LETTERS, is_poison, outputs_of};

/// Configures an exactly-once processor for [`transform`].
pub fn processor(builder: ConsumerBuilder, topic: &str) -> Processor {
    builder
        .processor([topic])
        .concurrency(64)
        .exactly_once()
        .retry_backoff(Duration::from_millis(100), Duration::from_secs(1))
        .dead_letter_topic(DEAD_LETTERS)
}

/// Derives a record's outputs. An output has its input's key, and the value
/// `PARTITION OFFSET INDEX ATTEMPT`. The attempt is a random id of the handler call.
///
/// # Errors
/// Fails permanently for a poison record, and once for a few others.
pub async fn transform(record: Delivery) -> Result<Vec<Output>, BoxError> {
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
