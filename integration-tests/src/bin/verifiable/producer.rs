//! The send loop of `VerifiableProducer`.

use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use consumer_app::producer::{Output, SendError, Written};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use tokio::time::interval;

use crate::events::Event;
use crate::faults::ProducerFault;
use crate::options::ProducerOptions;

/// Sends the numbers from 0 on without keys, and prints the result of each.
pub(crate) async fn run(options: &ProducerOptions, shutdown: impl Future) -> Result<()> {
    let producer = options.builder()?.build().await?;
    Event::StartupComplete.print();
    let mut shutdown = pin!(shutdown);
    let mut ticks = interval(Duration::from_secs(1) / options.throughput.get());
    let mut results = FuturesOrdered::new();
    let mut next = 0_u64;
    loop {
        tokio::select! {
            _ = &mut shutdown => break,
            Some((value, result)) = results.next() => print(&options.topic, value, result),
            _ = ticks.tick() => {
                let value = next;
                next += 1;
                let output = Output::to(&options.topic).value(value.to_string());
                if options.fault == Some(ProducerFault::SendsTwice) && value == 0 {
                    producer.send(output.clone()).await?;
                }
                let receipt = producer.enqueue(output).await;
                results.push_back(async move {
                    match receipt {
                        Ok(receipt) => (value, receipt.await),
                        Err(error) => (value, Err(error)),
                    }
                });
                // The next number is then reported as written, although it was never sent.
                if options.fault == Some(ProducerFault::AcknowledgesUnsent) && value == 0 {
                    print_success(&options.topic, next, 0, Some(0));
                    next += 1;
                }
            }
        }
    }
    while let Some((value, result)) = results.next().await {
        print(&options.topic, value, result);
    }
    producer.close(crate::CLOSE).await?;
    Event::ShutdownComplete.print();
    Ok(())
}

fn print(topic: &str, value: u64, result: Result<Written, SendError>) {
    match result {
        Ok(written) => print_success(topic, value, written.partition, written.offset),
        Err(error) => Event::ProducerSendError {
            topic,
            key: None,
            value: value.to_string(),
            exception: format!("{:?}", error.kind()),
            message: error.to_string(),
        }
        .print(),
    }
}

fn print_success(topic: &str, value: u64, partition: i32, offset: Option<i64>) {
    let event = Event::ProducerSendSuccess {
        topic,
        key: None,
        value: value.to_string(),
        partition,
        offset: offset.unwrap_or(-1),
    };
    event.print();
}
