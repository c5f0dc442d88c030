//! The HTTP handlers.

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::future::{join, try_join};
use serde::Serialize;
use tokio::time::timeout;

use super::subject::ACTOR_TIMEOUT;
use super::{Inspector, page, prometheus};
use crate::health::{Health, Snapshot};

pub(super) fn router() -> Router<Inspector> {
    let headers = async |response: Response| {
        (
            [
                (header::CACHE_CONTROL, "no-store"),
                (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            ],
            response,
        )
    };
    Router::new()
        .route("/", get(async || page::CONSUMER.response()))
        .route("/snapshot", get(snapshot))
        .route(
            "/health/live",
            get(|inspector| probe(inspector, Health::is_live)),
        )
        .route(
            "/health/ready",
            get(|inspector| probe(inspector, Health::is_ready)),
        )
        .route("/metrics", get(metrics))
        .route_layer(map_response(headers))
}

async fn read(inspector: &Inspector) -> Result<Snapshot, Health> {
    let Inspector {
        subject, errors, ..
    } = inspector;
    let consumer = subject.consumer()?;
    subject.or_down(consumer.snapshot_with(*errors)).await
}

async fn snapshot(State(inspector): State<Inspector>) -> Response {
    match read(&inspector).await {
        Ok(snapshot) => json(StatusCode::OK, &snapshot),
        Err(health) => json(StatusCode::SERVICE_UNAVAILABLE, &health),
    }
}

async fn probe(State(inspector): State<Inspector>, passes: fn(&Health) -> bool) -> Response {
    let (Ok(health) | Err(health)) = read(&inspector).await.map(|snapshot| snapshot.health);
    let status = if passes(&health) {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    json(status, &health)
}

/// The scrape of a consumer that is down succeeds, so that its health gauges can raise an alert.
async fn metrics(State(inspector): State<Inspector>) -> impl IntoResponse {
    let subject = &inspector.subject;
    let consumer = subject.consumer();
    let client_id = consumer.as_ref().map(|found| found.config().client_id());
    let mut exposition = prometheus::Exposition::new(client_id.unwrap_or_default());
    match &consumer {
        Ok(consumer) => {
            let both = try_join(consumer.snapshot(), consumer.metrics());
            match subject.or_down(both).await {
                Ok((snapshot, metrics)) => {
                    exposition.health(&snapshot.health);
                    exposition.partitions(&snapshot.partitions);
                    exposition.metrics(&metrics);
                }
                Err(health) => exposition.health(&health),
            }
            if let Some(metrics) = subject.processor_metrics() {
                exposition.processor(&metrics);
            }
        }
        Err(health) => exposition.health(health),
    }
    if let Some(producer) = &inspector.producer {
        match timeout(ACTOR_TIMEOUT, join(producer.health(), producer.metrics())).await {
            Ok((health, Ok(metrics))) => {
                exposition.producer_problems(health.problems.len());
                exposition.producer(&metrics);
            }
            // The producer is closed, or its thread is blocked.
            _ => exposition.producer_problems(1),
        }
    }
    (
        [(header::CONTENT_TYPE, prometheus::CONTENT_TYPE)],
        exposition.finish(),
    )
}

fn json(status: StatusCode, value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(body) => (status, [(header::CONTENT_TYPE, "application/json")], body).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
