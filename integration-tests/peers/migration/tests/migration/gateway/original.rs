//! The gateway on rdkafka.

use anyhow::Result;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use rdkafka::Message;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};

use super::{AUDIT, DERIVED, Event, ORDERS};
use crate::PATIENCE;
use crate::original::config;
use crate::services::Settings;

/// Runs until `serve` returns.
pub(super) async fn run<T>(
    settings: &Settings,
    serve: impl AsyncFnOnce(Router) -> Result<T>,
) -> Result<T> {
    let producer: FutureProducer = config(settings).create()?;
    let consumer: StreamConsumer = config(settings).create()?;
    consumer.subscribe(&[ORDERS])?;
    let router = Router::new()
        .route("/orders", post(order))
        .route("/audit", post(audit))
        .with_state(producer.clone());
    let served = tokio::select! {
        served = serve(router) => served,
        Err(error) = derive(&consumer, &producer) => Err(error),
    };
    producer.flush(PATIENCE)?;
    served
}

async fn order(State(producer): State<FutureProducer>, event: Event) -> Result<String, StatusCode> {
    let sent = producer.send(record(ORDERS, &event), PATIENCE).await;
    let written = sent.map_err(|(error, _)| status(&error))?;
    Ok(format!("{}@{}", written.partition, written.offset))
}

async fn audit(State(producer): State<FutureProducer>, event: Event) -> StatusCode {
    match producer.send_result(record(AUDIT, &event)) {
        Ok(_) => StatusCode::ACCEPTED,
        Err((error, _)) => status(&error),
    }
}

fn record<'a>(topic: &'a str, event: &'a Event) -> FutureRecord<'a, [u8], [u8]> {
    let mut headers = OwnedHeaders::new();
    for (key, value) in &event.headers {
        headers = headers.insert(Header {
            key,
            value: value.as_ref(),
        });
    }
    FutureRecord {
        topic,
        partition: event.partition,
        payload: event.value.as_deref(),
        key: event.key.as_deref(),
        timestamp: event.timestamp,
        headers: Some(headers),
    }
}

fn status(error: &KafkaError) -> StatusCode {
    match error.rdkafka_error_code() {
        Some(RDKafkaErrorCode::MessageSizeTooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
        Some(RDKafkaErrorCode::UnknownPartition) => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn derive(consumer: &StreamConsumer, producer: &FutureProducer) -> Result<()> {
    loop {
        let order = consumer.recv().await?;
        let value = order.payload().map(<[u8]>::to_ascii_uppercase);
        let derived = FutureRecord {
            topic: DERIVED,
            partition: Some(order.partition()),
            payload: value.as_deref(),
            key: order.key(),
            timestamp: order.timestamp().to_millis(),
            headers: order.headers().map(|headers| headers.detach()),
        };
        producer
            .send(derived, PATIENCE)
            .await
            .map_err(|(error, _)| error)?;
    }
}
