//! The migration guide's port of that service.

use std::{pin::pin, time::Duration};

use anyhow::Result;
use consumer_app::producer::{Output, Producer};
use consumer_app::{Consumer, ConsumerConfig};

pub(super) async fn run(brokers: &str, stop: impl Future) -> Result<()> {
    let mut config = ConsumerConfig::librdkafka();
    config.set("bootstrap.servers", brokers)?;
    let producer = Producer::builder().config(&config).build_blocking()?;
    let mut consumer = Consumer::builder()
        .config(&config)
        .set("group.id", "billing")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.offset.store", "false")
        .build_blocking()?;
    consumer.subscribe(["orders"]).await?;

    // The loop has its own function, so that no `?` can skip the two calls of `close`.
    let result = bill(&mut consumer, &producer, stop).await;
    let flushed = producer.close(Duration::from_secs(10)).await;
    consumer.close(Duration::from_secs(10)).await?;
    result?;
    Ok(flushed?)
}

async fn bill(consumer: &mut Consumer, producer: &Producer, stop: impl Future) -> Result<()> {
    let mut stop = pin!(stop);
    loop {
        let received = tokio::select! {
            _ = &mut stop => return Ok(()),
            received = consumer.recv() => received,
        };
        let order = match received {
            Ok(order) => order,
            Err(error) if error.needs_operator() => return Err(error.into()),
            Err(error) => {
                eprintln!("{error}");
                continue;
            }
        };
        let invoice = Output::to("invoices")
            .key_copied(order.key().unwrap_or_default())
            .value_copied(order.value().unwrap_or_default());
        producer.send(invoice).await?;
        if let Err(error) = consumer.store_offset(&order) {
            eprintln!("{error}"); // The partition's next owner repeats this order.
        }
    }
}
