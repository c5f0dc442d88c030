//! The HTTP handlers.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::future::try_join;
use serde::Serialize;
use tokio::time::timeout;

use super::{page, prometheus};
use crate::health::{Health, ProblemKind};
use crate::{ConsumerHandle, Error};

/// The time after which the actors count as unresponsive. It expires only if application code, such as an assignor,
/// blocks their thread.
const ACTOR_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn router() -> Router<ConsumerHandle> {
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
        .route("/", get(page::page))
        .route("/snapshot", get(snapshot))
        .route(
            "/health/live",
            get(|consumer| probe(consumer, Health::is_live)),
        )
        .route(
            "/health/ready",
            get(|consumer| probe(consumer, Health::is_ready)),
        )
        .route("/metrics", get(metrics))
        .route_layer(map_response(headers))
}

async fn snapshot(State(consumer): State<ConsumerHandle>) -> Response {
    match or_down(consumer.snapshot()).await {
        Ok(snapshot) => json(StatusCode::OK, &snapshot),
        Err(health) => json(StatusCode::SERVICE_UNAVAILABLE, &health),
    }
}

async fn probe(State(consumer): State<ConsumerHandle>, passes: fn(&Health) -> bool) -> Response {
    let (Ok(health) | Err(health)) = or_down(consumer.snapshot())
        .await
        .map(|snapshot| snapshot.health);
    let status = if passes(&health) {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    json(status, &health)
}

/// The scrape of a consumer that is down succeeds, so that its health gauges can raise an alert.
async fn metrics(State(consumer): State<ConsumerHandle>) -> impl IntoResponse {
    let mut exposition = prometheus::Exposition::new(consumer.config().client_id());
    match or_down(try_join(consumer.snapshot(), consumer.metrics())).await {
        Ok((snapshot, metrics)) => {
            exposition.health(&snapshot.health);
            exposition.partitions(&snapshot.partitions);
            exposition.metrics(&metrics);
        }
        Err(health) => exposition.health(&health),
    }
    (
        [(header::CONTENT_TYPE, prometheus::CONTENT_TYPE)],
        exposition.finish(),
    )
}

async fn or_down<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Health> {
    match timeout(ACTOR_TIMEOUT, call).await {
        Ok(result) => result.map_err(Health::stopped),
        Err(_) => Err(Health::down(
            ProblemKind::Failed,
            "the consumer's actors do not respond; their thread is blocked",
        )),
    }
}

fn json(status: StatusCode, value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(body) => (status, [(header::CONTENT_TYPE, "application/json")], body).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
