use std::time::Duration;
use consumer_app::processor::{BoxError, Delivery, Permanent};
use consumer_app::testing::TestBroker;
use consumer_app::Consumer;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let broker = TestBroker::builder().topic("orders", 1).topic("orders.dlq", 1).start().await?;
    broker.produce("orders", 0, [("alice", "250"), ("bob", "free"), ("alice", "100")])?;

    Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("billing")
        .processor(["orders"])
        .handler_timeout(Duration::from_secs(10))
        .retry_for(Duration::from_secs(3600))
        .wait_when_full()
        .dead_letter_topic("orders.dlq")
        .until_end()
        .run(charge)
        .await?;

    println!("dead letters: {}", broker.records("orders.dlq")?.len());
    Ok(())
}

async fn charge(order: Delivery) -> Result<(), BoxError> {
    let customer = order.key_str()?.unwrap_or_default();
    let cents: u32 = order.value_str()?.unwrap_or_default().parse().map_err(Permanent::new)?;
    println!("charged {customer} {cents} cents");
    Ok(())
}
