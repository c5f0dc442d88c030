//! The service that `.ci/package` builds outside the checkout.

use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let broker = test_broker::TestBroker::builder().topic("orders", 1);
    let broker = broker.start().await?;
    broker.produce("orders", 0, [("a", "chair"), ("b", "table")])?;
    let mut consumer = consumer_app::Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .build()
        .await?;
    consumer.subscribe(["orders"]).await?;
    let records = consumer.poll(Duration::from_secs(60)).await?;
    let values: Vec<_> = records.iter().filter_map(|record| record.value()).collect();
    assert_eq!(values, [b"chair", b"table"]);
    Ok(consumer.close(Duration::from_secs(10)).await?)
}
