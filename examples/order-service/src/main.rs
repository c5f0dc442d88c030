//! Accepts orders over HTTP, stores each one once in PostgreSQL, and emits its invoice once.

use std::net::SocketAddr;
use std::time::Duration;
use std::{env, io};

use anyhow::{Context, Result, ensure};
use axum::{Json, Router, extract::State, http::StatusCode, routing::post};
use consumer_app::config::GroupProtocol;
use consumer_app::inspector::Inspector;
use consumer_app::processor::{Delivery, Output, Permanent, with_state};
use consumer_app::{Consumer, ConsumerConfig, Producer};
use deadpool_postgres::{Manager, ManagerConfig, Pool, RecyclingMethod, tokio_postgres::NoTls};
use serde::{Deserialize, Serialize};
use tokio::{net::TcpListener, sync::oneshot, time::timeout};
use tracing::warn;

/// The number of simultaneous handler calls, and of database connections.
const CONCURRENCY: usize = 8;

#[derive(Serialize, Deserialize)]
struct Order {
    /// The caller chooses the id, so that it can safely repeat a request.
    id: String,
    customer: String,
    cents: i64,
}

impl Order {
    /// Rejects every order that the table would reject, so that no database error is the order's
    /// fault.
    fn validate(&self) -> Result<()> {
        for (field, text) in [("id", &self.id), ("customer", &self.customer)] {
            ensure!(
                (1..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic()),
                "`{field}` must have 1 to 64 printable ASCII characters, without spaces"
            );
        }
        ensure!(self.cents > 0, "`cents` must be positive");
        Ok(())
    }

    /// Validates the order again, because other programs can write to the topic.
    fn decode(record: &Delivery) -> Result<Self> {
        let order: Self = record.value_json()?.context("the order is null")?;
        order.validate()?;
        Ok(order)
    }
}

#[derive(Serialize)]
struct Invoice<'a> {
    order: &'a str,
    customer: &'a str,
    cents: i64,
}

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let pool = pool().context("set DATABASE_URL to a URL such as postgres://user@host/shop")?;
    let kafka = ConsumerConfig::from_env("KAFKA_", env::vars_os())?;
    let producer = Producer::builder()
        .set("max.block.ms", "1000")
        .set("delivery.timeout.ms", "10000") // Without Kafka, a request fails within 11 s.
        .config(&kafka)
        .build()
        .await?;
    // A rebalance stops only the partitions that move. Under KIP-848 that is always so, and the
    // broker assigns.
    let member = match kafka.group_protocol() {
        GroupProtocol::Classic => {
            Consumer::builder().set("partition.assignment.strategy", "cooperative-sticky")
        }
        _ => Consumer::builder(),
    };
    let processor = member
        .group_id("order-service")
        .config(&kafka)
        .processor(["orders"])
        .exactly_once()
        .concurrency(CONCURRENCY)
        .handler_timeout(Duration::from_secs(10))
        .retry_for(Duration::MAX) // A failed insert may have succeeded, and then only this record can write the invoice.
        .wait_when_full()
        .dead_letter_topic("orders.dlq")
        .shutdown_on_signals();

    let inspector = Inspector::for_processor(processor.handle())
        .producer_metrics(producer.clone())
        .start_on(address("INSPECTOR_ADDRESS", "127.0.0.1:9480")?)?;
    let listener = TcpListener::bind(address("HTTP_ADDRESS", "127.0.0.1:8080")?).await;
    let listener = listener.context("cannot listen on HTTP_ADDRESS")?;
    println!("orders: http://{}/orders", listener.local_addr()?);
    println!("inspector: http://{}/", inspector.local_addr());
    let routes = Router::new().route("/orders", post(publish).with_state(producer.clone()));
    let (stop_server, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, routes).with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());

    // The processor ends on a signal or a fatal error. The server then finishes its open requests.
    let result = processor.run_transform(with_state(pool, invoice)).await;
    drop(stop_server);
    if timeout(Duration::from_secs(12), server).await.is_err() {
        warn!("some HTTP requests did not finish");
    }
    if let Err(error) = producer.close(Duration::from_secs(2)).await {
        warn!(%error, "cannot publish the orders of abandoned requests");
    }
    result.context("the processor has failed")
}

/// Responds with 202 only after all in-sync replicas have the order.
async fn publish(
    State(producer): State<Producer>,
    Json(order): Json<Order>,
) -> (StatusCode, String) {
    if let Err(error) = order.validate() {
        return (StatusCode::UNPROCESSABLE_ENTITY, error.to_string());
    }
    if let Err(error) = send(&producer, order).await {
        warn!(%error, "cannot publish an order");
        let advice = "the order is not confirmed; send it again with the same id";
        return (StatusCode::SERVICE_UNAVAILABLE, advice.into());
    }
    (StatusCode::ACCEPTED, String::new())
}

async fn send(producer: &Producer, order: Order) -> Result<()> {
    let record = Output::to("orders").value_json(&order)?;
    producer.send(record.key(order.id)).await?;
    Ok(())
}

/// A `Permanent` error makes the record a dead letter at once. Any other error is retried.
async fn invoice(pool: Pool, record: Delivery) -> Result<Option<Output>> {
    let order = Order::decode(&record).map_err(Permanent::new)?;
    let position = format!("{}@{}", record.partition(), record.offset());
    let stored = store(&pool, &order, &position).await;
    let first = stored.context("cannot store the order")?;
    let first = first.ok_or_else(|| Permanent::new("a different order already has this id"))?;
    // Only the record that inserted the row has an invoice. If a crash redelivers that record, its
    // invoice was not committed.
    if first != position {
        return Ok(None);
    }
    let output = Output::to("invoices").value_json(&Invoice {
        order: &order.id,
        customer: &order.customer,
        cents: order.cents,
    })?;
    Ok(Some(output.key(order.id)))
}

/// Returns the position of the record that inserted the order's row, or `None` if a different order
/// has its id. The update changes nothing, but it returns an identical row.
async fn store(pool: &Pool, order: &Order, position: &str) -> Result<Option<String>> {
    let sql = "INSERT INTO orders (id, customer, cents, inserted_by) VALUES ($1, $2, $3, $4)
               ON CONFLICT (id) DO UPDATE SET cents = orders.cents
               WHERE orders.customer = $2 AND orders.cents = $3
               RETURNING inserted_by";
    let client = pool.get().await?;
    let insert = client.prepare_cached(sql).await?;
    let row = client
        .query_opt(
            &insert,
            &[&order.id, &order.customer, &order.cents, &position],
        )
        .await?;
    Ok(row.map(|row| row.try_get(0)).transpose()?)
}

/// The pool connects on demand, so the service can start during a database outage.
fn pool() -> Result<Pool> {
    // A test query before each use removes the connections that hang.
    let recycling_method = RecyclingMethod::Verified;
    let database = env::var("DATABASE_URL")?.parse()?;
    let manager = Manager::from_config(database, NoTls, ManagerConfig { recycling_method });
    Ok(Pool::builder(manager).max_size(CONCURRENCY).build()?)
}

fn address(variable: &str, default: &str) -> Result<SocketAddr> {
    let address = env::var(variable).as_deref().unwrap_or(default).parse();
    address.with_context(|| format!("set {variable} to an address such as {default}"))
}
