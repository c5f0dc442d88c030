//! The processor's own cost per record, from the Fetch response to the finished offset. The
//! handlers do nothing. The processor, its actors and the embedded broker share one thread, and the
//! batches are large enough to make the broker's part negligible.
//!
//! | stage | handler |
//! |---|---|
//! | at once | returns without waiting, so that its calls run one after another |
//! | waiting | yields once, so that 16 calls overlap |
//! | sink | receives 500 records per write |

use std::sync::Arc;
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Processor, ProcessorError};
use consumer_app::testing;
use stage_bench::{Per, Stages};
use test_broker::{ProducerRecord, TestBroker};
use tokio::sync::Semaphore;
use tokio::task::{LocalSet, yield_now};

const PARTITIONS: u32 = 4;

const RECORDS: u32 = 10_000;

const KEYS: u32 = 100;

/// Has a permit for each record that was handled.
type Handled = Arc<Semaphore>;

fn add<F>(stages: &mut Stages, name: &str, run: impl FnOnce(Processor, Handled) -> F)
where
    F: Future<Output = Result<(), ProcessorError>> + 'static,
{
    fastrand::seed(1);
    let (runtime, local) = (testing::paused_runtime(), LocalSet::new());
    let handled = Arc::new(Semaphore::new(0));
    let broker = local.block_on(&runtime, async {
        let broker = TestBroker::builder()
            .seed(1)
            .topic("t", PARTITIONS.cast_signed())
            .start_in_memory()
            .expect("a broker");
        let processor = testing::builder(&broker)
            .group_id("g")
            .set("auto.offset.reset", "earliest")
            .processor(["t"])
            .local();
        tokio::task::spawn_local(run(processor, Arc::clone(&handled)));
        broker
    });
    let produce = || {
        for partition in 0..PARTITIONS.cast_signed() {
            let records = (0..RECORDS / PARTITIONS).map(|n| {
                ProducerRecord::new(format!("value {n}"))
                    .key(format!("key {}", n % KEYS))
                    .timestamp(1_700_000_000_000)
            });
            broker.produce("t", partition, records).expect("appended");
        }
    };
    stages.add(name, Per::record(RECORDS.into()), produce, |()| {
        let all = local.block_on(&runtime, handled.acquire_many(RECORDS));
        all.expect("never closed").forget();
    });
}

async fn count(handled: Handled, records: usize) -> Result<(), BoxError> {
    handled.add_permits(records);
    Ok(())
}

fn main() {
    stage_bench::run("processor", |stages| {
        add(stages, "at once", |processor, handled| {
            processor.run(move |_| count(Arc::clone(&handled), 1))
        });
        add(stages, "waiting", |processor, handled| {
            processor.run(move |_| {
                let handled = Arc::clone(&handled);
                async {
                    yield_now().await;
                    count(handled, 1).await
                }
            })
        });
        add(stages, "sink", |processor, handled| {
            let write = move |rows: Vec<Delivery>| count(Arc::clone(&handled), rows.len());
            processor.run_sink(500, Duration::from_secs(1), write)
        });
    });
}
