//! The member as the README's processor. It prints `LABEL PARTITION OFFSET` for each handled
//! record, from the header `label`.

use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::ConsumerBuilder;
use consumer_app::processor::Delivery;
use tokio::time::sleep;

/// `topics` is a comma-separated list, and `delay` the time of a handler call.
pub(crate) async fn run(
    builder: ConsumerBuilder,
    topics: &str,
    delay: Duration,
    shutdown: impl Future,
) -> Result<()> {
    Ok(builder
        .processor(topics.split(','))
        .concurrency(64)
        .dead_letter_topic("orders.dlq")
        .shutdown_on(shutdown)
        .run(move |record| handle(record, delay))
        .await?)
}

async fn handle(record: Delivery, delay: Duration) -> Result<()> {
    sleep(delay).await;
    let label = record.headers().last("label");
    let label = std::str::from_utf8(label.and_then(|label| label.value()).context("no label")?)?;
    println!("{label} {} {}", record.partition(), record.offset());
    Ok(())
}
