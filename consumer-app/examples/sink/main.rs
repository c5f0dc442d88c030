//! Runs `sink.rs`. With a `consumer.properties` in the working directory, it is that sink. Without
//! one, it starts the sink as a child process against an embedded broker, and checks it.

#[path = "../demo/child.rs"]
mod child;
#[path = "../demo/mod.rs"]
mod demo;
mod sink;

use anyhow::{Context, Result};
use consumer_app::processor::{Delivery, Permanent};
use consumer_app::{Consumer, ConsumerConfig};

use self::child::Child;

/// Stands in for your database's bulk insert, which one bad row fails as a whole. It prints the sum
/// of each write.
async fn insert(rows: Vec<Delivery>) -> Result<()> {
    let mut sum = 0;
    for row in &rows {
        let cents: Option<i64> = row.value_json().map_err(Permanent::new)?;
        sum += cents.unwrap_or(0);
    }
    println!("{sum}");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    if child::is_configured() {
        let config = ConsumerConfig::from_properties_file("consumer.properties")?;
        let builder = Consumer::builder();
        return Ok(sink::run(builder.config(&config)).await?);
    }
    assert!(child::code_lines(include_str!("sink.rs")) <= 10);
    let broker = demo::broker().await?;
    broker.create_topic("payments.dlq", 1)?;
    broker.produce("payments", 0, ["not a number"])?;
    let mut sink = Child::start(&broker)?;
    let first: i64 = sink.line()?.parse()?;
    child::until(|| demo::committed(&broker) == 101).await?;

    let others = sink.terminate()?;
    assert_eq!(first + others.iter().sum::<i64>(), demo::TOTAL);
    let letters = broker.records("payments.dlq")?;
    assert_eq!(letters.len(), 1);
    assert_eq!(letters[0].value().context("no value")?, "not a number");
    println!(
        "100 rows in {} writes, and one dead letter",
        1 + others.len()
    );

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
