//! Reads a producer's health and metrics, and forms its snapshot.

use std::time::Duration;

use futures_util::future::join;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::subject::ACTOR_TIMEOUT;
use crate::health::{Health, ProblemKind};
use crate::producer::{NodeMetrics, Producer, ProducerMetrics, TopicMetrics};

fn unresponsive() -> Health {
    let message = "the producer's actor does not respond; its thread is blocked";
    Health::down(ProblemKind::Failed, message)
}

pub(super) async fn health(producer: &Producer) -> Health {
    let health = timeout(ACTOR_TIMEOUT, producer.health()).await;
    health.unwrap_or_else(|_| unresponsive())
}

/// Returns the health and the metrics, or only the health of a producer that is closed or does not
/// respond.
pub(super) async fn read(producer: &Producer) -> Result<(Health, ProducerMetrics), Health> {
    let both = join(producer.health(), producer.metrics());
    match timeout(ACTOR_TIMEOUT, both).await {
        Ok((health, Ok(metrics))) => Ok((health, metrics)),
        Ok((_, Err(error))) => Err(Health::down(ProblemKind::Closed, error)),
        Err(_) => Err(unresponsive()),
    }
}

/// The body of `/snapshot`. Its names are those of [`ProducerMetrics`], with `_ms` after a time.
pub(super) async fn snapshot(producer: &Producer) -> Result<Value, Health> {
    let (health, metrics) = read(producer).await?;
    let topics = metrics.topics.iter().map(|(name, it)| topic(name, it));
    let nodes = metrics.nodes.iter().map(|(id, it)| node(*id, it));
    Ok(json!({
        "client_id": producer.client_id(),
        "health": health,
        "record_send_total": metrics.record_send_total,
        "record_retry_total": metrics.record_retry_total,
        "record_error_total": metrics.record_error_total,
        "record_unknown_total": metrics.record_unknown_total,
        "request_total": metrics.request_total,
        "response_total": metrics.response_total,
        "outgoing_byte_total": metrics.outgoing_byte_total,
        "incoming_byte_total": metrics.incoming_byte_total,
        "buffer_total_bytes": metrics.buffer_total_bytes,
        "buffer_available_bytes": metrics.buffer_available_bytes,
        "batch_size_avg": metrics.batch_size_avg,
        "request_latency_avg_ms": millis(metrics.request_latency_avg),
        "produce_throttle_time_avg_ms": millis(metrics.produce_throttle_time_avg),
        "oldest_record_age_ms": millis(metrics.oldest_record_age),
        "queued_records": metrics.queued_records,
        "topics": Value::from_iter(topics),
        "nodes": Value::from_iter(nodes),
    }))
}

fn topic(name: &str, metrics: &TopicMetrics) -> Value {
    json!({
        "topic": name,
        "record_send_total": metrics.record_send_total,
        "byte_total": metrics.byte_total,
        "record_retry_total": metrics.record_retry_total,
        "record_error_total": metrics.record_error_total,
    })
}

fn node(id: i32, metrics: &NodeMetrics) -> Value {
    json!({
        "id": id,
        "request_total": metrics.request_total,
        "response_total": metrics.response_total,
        "outgoing_byte_total": metrics.outgoing_byte_total,
        "incoming_byte_total": metrics.incoming_byte_total,
        "request_latency_avg_ms": metrics.request_latency_avg.map(millis),
        "request_latency_max_ms": metrics.request_latency_max.map(millis),
        "produce_throttle_time_total_ms": millis(metrics.produce_throttle_time_total),
    })
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
