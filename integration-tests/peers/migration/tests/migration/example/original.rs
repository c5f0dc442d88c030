//! The migration guide's service on rdkafka.

use std::{pin::pin, time::Duration};

use anyhow::Result;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message};

pub(super) async fn run(brokers: &str, stop: impl Future) -> Result<()> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", brokers);
    let producer: FutureProducer = config.create()?;
    let consumer: StreamConsumer = config
        .set("group.id", "billing")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.offset.store", "false")
        .create()?;
    consumer.subscribe(&["orders"])?;

    let mut stop = pin!(stop);
    loop {
        let received = tokio::select! {
            _ = &mut stop => return Ok(()),
            received = consumer.recv() => received,
        };
        let order = match received {
            Ok(order) => order,
            Err(error) => {
                eprintln!("{error}");
                continue;
            }
        };
        let invoice = FutureRecord::to("invoices")
            .key(order.key().unwrap_or_default())
            .payload(order.payload().unwrap_or_default());
        let sent = producer.send(invoice, Duration::from_secs(60)).await;
        sent.map_err(|(error, _)| error)?;
        if let Err(error) = consumer.store_offset_from_message(&order) {
            eprintln!("{error}");
        }
    }
}
