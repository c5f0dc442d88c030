//! The member as an exactly-once pipeline. It prints a line whenever it has committed more
//! transactions.

use std::time::Duration;

use anyhow::Result;
use consumer_app::ConsumerBuilder;
use consumer_app::processor::ProcessorHandle;
use integration_tests::pipeline::{processor, transform};
use tokio::time::sleep;

pub(crate) async fn run(
    builder: ConsumerBuilder,
    topic: &str,
    is_job: bool,
    rate: Option<u32>,
    shutdown: impl Future,
) -> Result<()> {
    let mut processor = processor(builder, topic).shutdown_on(shutdown);
    if is_job {
        processor = processor.until_end();
    }
    if let Some(rate) = rate {
        processor = processor.rate_limit(rate, Duration::from_secs(1));
    }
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
