//! The gateway of `original`, ported by the migration guide.

use anyhow::Result;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use consumer_app::producer::{Output, Producer, SendError, SendErrorKind};
use consumer_app::{Consumer, ConsumerConfig};

use super::{AUDIT, DERIVED, Event, ORDERS};
use crate::PATIENCE;
use crate::services::Settings;

/// Runs until `serve` returns.
pub(super) async fn run<T>(
    settings: &Settings,
    serve: impl AsyncFnOnce(Router) -> Result<T>,
) -> Result<T> {
    let pairs = settings.iter().map(|(k, v)| (k.as_str(), v.as_str()));
    let config = ConsumerConfig::librdkafka().with_pairs(pairs)?;
    let producer = Producer::builder().config(&config).build().await?;
    let mut consumer = Consumer::builder().config(&config).build().await?;
    consumer.subscribe([ORDERS]).await?;
    let router = Router::new()
        .route("/orders", post(order))
        .route("/audit", post(audit))
        .with_state(producer.clone());
    let served = tokio::select! {
        served = serve(router) => served,
        Err(error) = derive(&mut consumer, &producer) => Err(error),
    };
    producer.close(PATIENCE).await?;
    consumer.close(PATIENCE).await?;
    served
}

async fn order(State(producer): State<Producer>, event: Event) -> Result<String, StatusCode> {
    let sent = producer.send(output(ORDERS, event)).await;
    let written = sent.map_err(|error| status(&error))?;
    Ok(format!(
        "{}@{}",
        written.partition,
        written.offset.unwrap_or(-1)
    ))
}

async fn audit(State(producer): State<Producer>, event: Event) -> StatusCode {
    match producer.try_enqueue(output(AUDIT, event)) {
        Ok(_) => StatusCode::ACCEPTED,
        Err(error) => status(&error),
    }
}

fn output(topic: &str, event: Event) -> Output {
    let mut output = Output::to(topic);
    if let Some(key) = event.key {
        output = output.key(key);
    }
    if let Some(value) = event.value {
        output = output.value(value);
    }
    // librdkafka reads partition -1 and timestamp 0 as unset.
    if let Some(partition) = event.partition.filter(|&partition| partition != -1) {
        output = output.partition(partition);
    }
    if let Some(timestamp) = event.timestamp.filter(|&timestamp| timestamp != 0) {
        output = output.timestamp(timestamp);
    }
    for (name, value) in event.headers {
        output = match value {
            Some(value) => output.header(name, value),
            None => output.null_header(name),
        };
    }
    output
}

fn status(error: &SendError) -> StatusCode {
    match error.kind() {
        SendErrorKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        SendErrorKind::Invalid => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn derive(consumer: &mut Consumer, producer: &Producer) -> Result<()> {
    loop {
        for order in &consumer.poll(PATIENCE).await? {
            let derived = Event {
                key: order.key().map(Vec::from),
                value: order.value().map(<[u8]>::to_ascii_uppercase),
                partition: Some(order.partition()),
                timestamp: Some(order.timestamp()),
                headers: order
                    .headers()
                    .iter()
                    .map(|header| {
                        (
                            String::from_utf8_lossy(header.key()).into(),
                            header.value().map(Vec::from),
                        )
                    })
                    .collect(),
            };
            producer.send(output(DERIVED, derived)).await?;
        }
    }
}
