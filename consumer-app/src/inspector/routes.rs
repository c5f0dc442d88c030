//! The HTTP handlers. Every kind of client has the same routes.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::future::try_join;
use serde::Serialize;

use super::prometheus::{self, Exposition};
use super::subject::Subject;
use super::{Clients, Inspector, page, producer};
use crate::health::{ErrorText, Health, Snapshot};

type Inspected = State<Arc<Inspector>>;

pub(super) fn router() -> Router<Arc<Inspector>> {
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
        .route("/", get(page))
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

async fn page(State(inspector): Inspected) -> impl IntoResponse {
    match inspector.clients {
        Clients::Consuming(..) => page::CONSUMER.response(),
        Clients::Producing(_) => page::PRODUCER.response(),
    }
}

async fn read(subject: &Subject, errors: ErrorText) -> Result<Snapshot, Health> {
    let consumer = subject.consumer()?;
    subject.or_down(consumer.snapshot_with(errors)).await
}

async fn snapshot(State(inspector): Inspected) -> Response {
    let response = match &inspector.clients {
        Clients::Consuming(subject, _) => {
            let snapshot = read(subject, inspector.errors).await;
            snapshot.map(|snapshot| json(StatusCode::OK, &snapshot))
        }
        Clients::Producing(producer) => {
            let snapshot = producer::snapshot(producer).await;
            snapshot.map(|snapshot| json(StatusCode::OK, &snapshot))
        }
    };
    response.unwrap_or_else(|health| json(StatusCode::SERVICE_UNAVAILABLE, &health))
}

async fn probe(State(inspector): Inspected, passes: fn(&Health) -> bool) -> Response {
    let health = match &inspector.clients {
        Clients::Consuming(subject, _) => match read(subject, inspector.errors).await {
            Ok(snapshot) => snapshot.health,
            Err(health) => health,
        },
        Clients::Producing(producer) => producer::health(producer).await,
    };
    let status = if passes(&health) {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    json(status, &health)
}

/// The scrape of a client that is down succeeds, so that its health gauges can raise an alert.
async fn metrics(State(inspector): Inspected) -> impl IntoResponse {
    let (mut exposition, producer) = match &inspector.clients {
        Clients::Consuming(subject, producer) => (expose(subject).await, producer.as_ref()),
        Clients::Producing(producer) => (Exposition::new(producer.client_id()), Some(producer)),
    };
    if let Some(producer) = producer {
        match producer::read(producer).await {
            Ok((health, metrics)) => {
                exposition.producer_health(&health);
                exposition.producer(&metrics);
            }
            Err(health) => exposition.producer_health(&health),
        }
    }
    (
        [(header::CONTENT_TYPE, prometheus::CONTENT_TYPE)],
        exposition.finish(),
    )
}

/// The series of a consumer, and of its processor if it has one.
async fn expose(subject: &Subject) -> Exposition {
    let consumer = subject.consumer();
    let client_id = consumer.as_ref().map(|found| found.config().client_id());
    let mut exposition = Exposition::new(client_id.unwrap_or_default());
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
    exposition
}

fn json(status: StatusCode, value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(body) => (status, [(header::CONTENT_TYPE, "application/json")], body).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
