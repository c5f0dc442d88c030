//! The member as an exactly-once pipeline. It prints a line whenever it has committed more transactions.

use std::time::Duration;

use anyhow::Result;
use consumer_app::ConsumerBuilder;
use consumer_app::processor::ProcessorHandle;
use integration_tests::pipeline::{processor, transform};
use tokio::time::sleep;

pub(crate) async fn run(
    builder: ConsumerBuilder,
    topic: &str,
    shutdown: impl Future,
) -> Result<()> {
    let processor = processor(builder, topic).shutdown_on(shutdown);
    tokio::spawn(print_commits(processor.handle()));
    Ok(processor.run_transform(transform).await?)
}

async fn print_commits(handle: ProcessorHandle) {
    let mut printed = 0;
    loop {
        sleep(Duration::from_millis(100)).await;
        let transactions = handle.metrics().transactions.unwrap_or_default();
        if transactions.commits > printed {
            printed = transactions.commits;
            println!("{transactions:?}");
        }
    }
}
