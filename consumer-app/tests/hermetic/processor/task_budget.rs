//! Tokio makes a task yield after 128 operations, even if each of them is ready. That can happen
//! anywhere in a handler.

use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Processor};
use consumer_app::testing::{self, TestBroker};
use tokio::task::coop::consume_budget;
use tokio::time::{advance, timeout};

const MINUTE: Duration = Duration::from_secs(60);

fn job(records: usize) -> (TestBroker, Processor) {
    let broker = testing::broker("t", 1);
    broker.produce("t", 0, vec!["v"; records]).unwrap();
    let processor = testing::builder(&broker).group_id("g").processor(["t"]);
    (broker, processor.local().until_end())
}

async fn operations(count: i64) -> Result<(), BoxError> {
    for _ in 0..count {
        consume_budget().await;
    }
    Ok(())
}

#[test]
fn a_call_continues_after_it_has_used_up_the_budget() {
    testing::run(async {
        let (broker, job) = job(300);
        let run = job.run(|record: Delivery| operations(record.offset()));
        timeout(MINUTE, run).await.expect("a call hangs").unwrap();
        assert_eq!(broker.committed("g", "t", 0).unwrap().offset, 300);
    });
}

#[test]
fn a_sinks_write_continues_after_it_has_used_up_the_budget() {
    testing::run(async {
        let (broker, job) = job(300);
        let write = |records: Vec<Delivery>| operations(records[0].offset());
        let run = job.run_sink(1, MINUTE / 60, write);
        timeout(MINUTE, run).await.expect("a write hangs").unwrap();
        assert_eq!(broker.committed("g", "t", 0).unwrap().offset, 300);
    });
}

#[test]
fn a_call_that_uses_up_the_budget_in_every_poll_times_out() {
    testing::run(async {
        let (_broker, job) = job(1);
        let job = job
            .handler_timeout(MINUTE / 60)
            .max_attempts(1)
            .skip_failed();
        let handle = job.handle();
        let run = job.run(async |_| {
            tokio::task::yield_now().await;
            // The paused clock does not advance by itself while a task is busy.
            tokio::spawn(advance(MINUTE / 30));
            operations(1_000_000).await
        });
        run.await.unwrap();
        assert_eq!(handle.metrics().skipped, 1);
    });
}
