//! Concurrent handlers with retries and a dead-letter topic.

mod demo;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::processor::{Delivery, Order, Permanent};
use consumer_app::{Consumer, OffsetReset};
use tokio::time::sleep;

/// A real handler must be idempotent, because a crash redelivers the records since the last commit.
async fn charge(balance: Arc<AtomicI64>, record: Delivery) -> Result<()> {
    let text = record.value_str().map_err(Permanent::new)?;
    let amount: i64 = text.unwrap_or_default().parse().map_err(Permanent::new)?;
    sleep(Duration::from_millis(50)).await;
    ensure!(
        amount % 10 != 0 || record.attempt() > 1,
        "simulated deadlock"
    );
    balance.fetch_add(amount, Ordering::Relaxed);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let broker = demo::broker().await?;
    broker.create_topic("payments.dlq", 1)?;
    broker.produce("payments", 0, ["not a number"])?;
    // A service would wait for a signal.
    let all_committed = async {
        while demo::committed(&broker) < 101 {
            sleep(Duration::from_millis(100)).await;
        }
    };

    let processor = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .auto_offset_reset(OffsetReset::Earliest)
        .processor(["payments"])
        .order(Order::Unordered)
        .concurrency(32)
        .handler_timeout(Duration::from_secs(30))
        .dead_letter_topic("payments.dlq")
        .shutdown_on(all_committed);
    let handle = processor.handle();
    let balance = Arc::new(AtomicI64::new(0));
    let state = Arc::clone(&balance);
    processor
        .run(move |record| charge(Arc::clone(&state), record))
        .await?;

    let metrics = handle.metrics();
    println!(
        "charged: {}, retries: {}, dead letters: {}",
        metrics.succeeded, metrics.retries, metrics.dead_letters
    );
    assert_eq!(
        (balance.load(Ordering::Relaxed), metrics.dead_letters),
        (demo::TOTAL, 1)
    );
    Ok(())
}
