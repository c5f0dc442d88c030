//! The embedded broker of the examples. A real service needs none of this.

use std::time::Duration;

use consumer_app::testing::TestBroker;

/// The sum of all amounts in the topic.
pub(crate) const TOTAL: i64 = 5050;

/// Starts a broker whose topic `payments` holds the amounts 1 to 100 in two partitions.
pub(crate) async fn broker() -> anyhow::Result<TestBroker> {
    // `cargo test` runs the examples, so one that hangs must fail.
    tokio::spawn(async {
        tokio::time::sleep(Duration::from_secs(120)).await;
        eprintln!("the example did not finish");
        std::process::exit(1);
    });
    let broker = TestBroker::builder().topic("payments", 2).start().await?;
    for amount in 1..=100 {
        broker.produce("payments", amount % 2, [amount.to_string()])?;
    }
    Ok(broker)
}

/// The number of records that the group `billing` has committed.
pub(crate) fn committed(broker: &TestBroker) -> i64 {
    let offsets = broker.committed_offsets("billing");
    offsets.values().map(|commit| commit.offset).sum()
}
