//! An axum service with graceful shutdown: it finishes its batch, commits, leaves the group and drains HTTP requests.
//! A failed consumer stops the server too, so the process cannot look healthy while it consumes nothing.

mod demo;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::{Router, extract::State, routing::get};
use consumer_app::{Consumer, Error, GroupError, OffsetReset, ShutdownSignal};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, oneshot};

/// Stands in for your database. It is keyed by partition and offset, so a redelivered payment counts once.
type Ledger = Arc<Mutex<HashMap<(i32, i64), i64>>>;

async fn serve(mut consumer: Consumer, listener: TcpListener, stop: impl Future) -> Result<()> {
    let ledger = Ledger::default();
    let app = Router::new()
        .route("/total", get(total))
        .with_state(Arc::clone(&ledger));
    let (running, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, app).with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());

    let result = consume(&mut consumer, &ledger, stop).await;
    drop(running);
    consumer.close(Duration::from_secs(10)).await?;
    let drained = tokio::time::timeout(Duration::from_secs(10), server).await;
    result?;
    Ok(drained.context("HTTP requests did not finish")???)
}

async fn total(State(ledger): State<Ledger>) -> String {
    ledger.lock().await.values().sum::<i64>().to_string()
}

async fn consume(consumer: &mut Consumer, ledger: &Ledger, stop: impl Future) -> Result<()> {
    consumer.subscribe(["payments"]).await?;
    let mut stop = pin!(stop);
    loop {
        // Cancel only the poll, never the processing.
        let polled = tokio::select! {
            _ = &mut stop => return Ok(()),
            polled = consumer.poll(Duration::from_secs(1)) => polled,
        };
        let records = match polled {
            Ok(records) => records,
            Err(error) if error.is_retriable() => {
                eprintln!("poll failed, retrying: {error}");
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        for record in &records {
            // A failure returns before the commit, so the batch is redelivered.
            let amount: i64 = record.value_str()?.context("null payment")?.parse()?;
            let id = (record.partition(), record.offset());
            ledger.lock().await.insert(id, amount);
        }
        match consumer.commit().await {
            Err(error) if error.is_retriable() => eprintln!("not committed: {error}"),
            Err(Error::Group(error)) if matches!(*error, GroupError::CommitFailed { .. }) => {
                eprintln!("rejoining: {error}");
            }
            result => result?,
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let signal = ShutdownSignal::listen()?;
    let broker = demo::broker().await?;
    let consumer = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .auto_offset_reset(OffsetReset::Earliest)
        .set("isolation.level", "read_committed")
        .set("enable.auto.commit", "false")
        .build()
        .await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;

    // A real service waits for `signal` alone. This one also stops once it serves the expected total.
    let client = async {
        let mut response = String::new();
        while !response.ends_with(&format!("\n{}", demo::TOTAL)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
            let mut http = TcpStream::connect(address).await?;
            http.write_all(b"GET /total HTTP/1.0\r\n\r\n").await?;
            response.clear();
            http.read_to_string(&mut response).await?;
        }
        println!("{response}");
        anyhow::Ok(())
    };
    let stop = async {
        tokio::select! {
            () = signal => {}
            result = client => result.expect("GET /total failed"),
        }
    };
    serve(consumer, listener, stop).await?;
    assert_eq!(demo::committed(&broker), 100);
    Ok(())
}
