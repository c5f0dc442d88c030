//! Turns payments into receipts exactly once, although the broker loses responses and every seventh
//! call fails at first.

mod demo;

use anyhow::{Result, ensure};
use consumer_app::Consumer;
use consumer_app::processor::{Delivery, Output};
use consumer_app::testing::{ApiKey, Fault};

async fn receipt(payment: Delivery) -> Result<[Output; 1]> {
    ensure!(
        payment.offset() % 7 != 0 || payment.attempt() > 1,
        "the tax service is busy"
    );
    let cents: i64 = payment.value_json()?.unwrap_or(0);
    let id = format!("{}@{}", payment.topic_partition(), payment.offset());
    Ok([Output::to("receipts").key(id).value(cents.to_string())])
}

#[tokio::main]
async fn main() -> Result<()> {
    let broker = demo::broker().await?;
    broker.create_topic("receipts", 2)?;
    for api in [ApiKey::Produce, ApiKey::EndTxn] {
        broker.inject(Fault::close().on(api).after_applying().times(2));
    }

    Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .processor(["payments"])
        .exactly_once()
        .until_end() // A service would use `shutdown_on_signals` instead.
        .run_transform(receipt)
        .await?;

    // The broker writes the transaction's markers after its response.
    while broker
        .transactions()
        .iter()
        .any(|found| found.state.is_open())
    {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let mut total = 0;
    for receipt in broker.records("receipts")? {
        total += receipt.value_json::<i64>()?.unwrap_or(0);
    }
    println!("the receipts add up to {total} cents");
    assert_eq!((total, demo::committed(&broker)), (demo::TOTAL, 100));
    Ok(())
}
