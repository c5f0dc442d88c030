//! The member in a share group. It polls if `share.acknowledgement.mode` is set, and otherwise runs
//! a processor.
//!
//! Its events are `delivered` with the delivery count, `accepted` before it acknowledges, and
//! `confirmed` after the broker's response, which a processor does not expose.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use consumer_app::ConsumerBuilder;
use consumer_app::processor::Delivery;
use consumer_app::share::AcknowledgeType::{Accept, Release};
use tokio::time::sleep;

use crate::events::Events;

/// The time per poll or handler call, so that a fault finds records locked.
const WORK: Duration = Duration::from_millis(100);

pub(crate) async fn run(
    builder: ConsumerBuilder,
    topic: &str,
    path: &str,
    mode: Option<&str>,
    shutdown: impl Future,
) -> Result<()> {
    let events = Events::open(path)?;
    if let Some(mode) = mode {
        return poll(builder, topic, events, mode == "explicit", shutdown).await;
    }
    let processor = builder
        .processor([topic])
        .share_group()
        .concurrency(100)
        .shutdown_on(shutdown);
    Ok(processor
        .run(move |record| handle(events.clone(), record))
        .await?)
}

async fn handle(events: Events, record: Delivery) -> Result<(), Infallible> {
    let subject = format!("{} {}", record.partition(), record.offset());
    let count = record.delivery_count().expect("this is a share group");
    events.append("delivered", &format!("{subject} {count}"));
    sleep(WORK.mul_f32(fastrand::f32())).await;
    events.append("accepted", &subject);
    Ok(())
}

async fn poll(
    builder: ConsumerBuilder,
    topic: &str,
    events: Events,
    is_explicit: bool,
    shutdown: impl Future,
) -> Result<()> {
    let mut consumer = builder.build_share().await?;
    let confirmations = events.clone();
    consumer.on_acknowledged(move |done| {
        let confirmed = done
            .offsets
            .iter()
            .filter(|(_, kind)| *kind == Accept && done.result.is_ok());
        for offset in confirmed.flat_map(|(offsets, _)| offsets.clone()) {
            confirmations.append(
                "confirmed",
                &format!("{} {offset}", done.partition.partition()),
            );
        }
    });
    consumer.subscribe([topic]).await?;
    let mut shutdown = pin!(shutdown);
    loop {
        let records = tokio::select! {
            polled = consumer.poll(Duration::from_secs(1)) => polled?,
            _ = &mut shutdown => return Ok(consumer.close(crate::CLOSE).await?),
        };
        for record in &records {
            let (partition, offset) = (record.partition(), record.offset());
            events.append(
                "delivered",
                &format!("{partition} {offset} {}", record.delivery_count()),
            );
        }
        sleep(WORK).await;
        for record in &records {
            if is_explicit && record.delivery_count() == 1 && record.offset() % 101 == 0 {
                consumer.acknowledge(&record, Release)?;
                continue;
            }
            events.append(
                "accepted",
                &format!("{} {}", record.partition(), record.offset()),
            );
            if is_explicit {
                consumer.acknowledge(&record, Accept)?;
            }
        }
    }
}
