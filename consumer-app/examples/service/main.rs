//! Runs `service.rs`. With a `consumer.properties` in the working directory, it is that service. Without one, it starts the service
//! as a child process against an embedded broker, and checks it.

#[path = "../demo/child.rs"]
mod child;
#[path = "../demo/mod.rs"]
mod demo;
mod service;

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use consumer_app::processor::Delivery;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use self::child::Child;

/// Stands in for your database. It is keyed by partition and offset, so a redelivered payment counts once.
#[derive(Clone, Default)]
struct Database(Arc<Mutex<HashMap<(i32, i64), i64>>>);

impl Database {
    async fn charge(&self, record: &Delivery, cents: i64) -> Result<()> {
        let id = (record.partition(), record.offset());
        if self.0.lock().await.insert(id, cents).is_none() {
            println!("{cents}");
        }
        Ok(())
    }
}

fn main() -> Result<()> {
    if child::is_configured() {
        service::main()
    } else {
        check()
    }
}

#[tokio::main]
async fn check() -> Result<()> {
    assert!(child::code_lines(include_str!("service.rs")) <= 25);
    let broker = demo::broker().await?;
    broker.create_topic("payments.dlq", 1)?;
    broker.produce("payments", 0, ["not a number"])?;
    let mut service = Child::start(&broker)?;
    let announcement = service.line()?;
    let address = announcement.split('/').nth(2).context("no address")?;
    child::until(|| demo::committed(&broker) == 101).await?;

    for probe in ["/health/live", "/health/ready"] {
        assert!(get(address, probe).await?.starts_with("HTTP/1.0 200"));
    }
    let metrics = get(address, "/metrics").await?;
    for sample in [
        r#"kafka_processor_metrics_succeeded_total{client_id="example"} 100"#,
        r#"kafka_processor_metrics_dead_letters_total{client_id="example"} 1"#,
    ] {
        assert!(metrics.lines().any(|line| line == sample), "{metrics}");
        println!("{sample}");
    }
    assert_eq!(service.terminate()?.iter().sum::<i64>(), demo::TOTAL);
    let letters = broker.records("payments.dlq")?;
    assert_eq!(letters[0].value().context("no value")?, "not a number");

    // A signal that arrives before the start stops the processor too.
    #[cfg(unix)]
    {
        let processor = consumer_app::testing::builder(&broker).group_id("billing");
        let processor = processor.processor(["payments"]).shutdown_on_signals();
        nix::sys::signal::raise(nix::sys::signal::SIGINT)?;
        processor.run(async |_| anyhow::Ok(())).await?;
    }
    Ok(())
}

async fn get(address: &str, path: &str) -> Result<String> {
    let mut http = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    http.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    http.read_to_string(&mut response).await?;
    Ok(response)
}
