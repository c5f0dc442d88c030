//! A stopping member of a share group gives up its partitions, and keeps its locks. The suites
//! `groups`, `older_brokers` and `other_brokers` check that on their brokers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::processor::{Delivery, ProcessorError, ProcessorHandle};
use consumer_app::{Consumer, ConsumerHandle};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};
use tokio::sync::{SetOnce, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const LIMIT: Duration = Duration::from_secs(60);
const LOCK: Duration = Duration::from_secs(4);
const PARTITIONS: i32 = 4;

/// When the second member joins.
#[derive(Debug, Clone, Copy)]
enum Join {
    BeforeStop,
    /// The group has had no subscription for longer than a lock lasts.
    DuringDrain,
}

/// A processor of the group that has its topic's name.
struct Worker {
    handle: ProcessorHandle,
    consumer: ConsumerHandle,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ProcessorError>>,
}

impl Worker {
    /// Starts a processor whose calls end once `gate` is set.
    async fn start(kafka: &Cluster, name: &str, gate: Arc<SetOnce<()>>) -> Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let processor = Consumer::builder()
            .bootstrap_servers(kafka.bootstrap_servers())
            .group_id(name)
            .processor([name])
            .share_group()
            .drain_timeout(LIMIT * 10)
            .shutdown_on(stopped);
        let handle = processor.handle();
        let task = tokio::spawn(processor.run(move |_: Delivery| {
            let gate = Arc::clone(&gate);
            async move {
                gate.wait().await;
                Ok::<_, Infallible>(())
            }
        }));
        let consumer = handle.consumer().await.context("the start failed")?;
        Ok(Self {
            handle,
            consumer,
            stop,
            task,
        })
    }
}

async fn until(what: &'static str, condition: impl Fn() -> bool) -> Result<()> {
    let wait = async {
        while !condition() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(LIMIT, wait).await.context(what)
}

fn produce(kafka: &Cluster, name: &str, partition: i32) -> Result<()> {
    kafka.produce(ProduceSpec {
        partitioning: Partitioning::Fixed(partition),
        ..ProduceSpec::new(name, 1)
    })?;
    Ok(())
}

fn lags(kafka: &Cluster, name: &str) -> Result<Vec<Option<i64>>> {
    Ok(kafka.share_lag(name)?.into_values().collect())
}

/// The brokers need `short_share_timeouts`.
pub(crate) async fn check(kafka: &Cluster) -> Result<()> {
    take_over(kafka, "share-stop-pair", Join::BeforeStop).await?;
    take_over(kafka, "share-stop-alone", Join::DuringDrain).await
}

/// One member drains a long job, while another handles a new record of each partition.
async fn take_over(kafka: &Cluster, name: &str, join: Join) -> Result<()> {
    kafka.create_topic(name, PARTITIONS, 1, &[])?;
    let lock = LOCK.as_millis().to_string();
    let configs = [
        ("share.auto.offset.reset", Some("earliest")),
        ("share.record.lock.duration.ms", Some(&lock)),
    ];
    kafka.alter_group_configs(name, &configs)?;
    produce(kafka, name, 0)?;
    let job_end = Arc::new(SetOnce::new());
    let first = Worker::start(kafka, name, Arc::clone(&job_end)).await?;
    until("the job starts", || first.handle.metrics().in_flight == 1).await?;

    let start_second = || Worker::start(kafka, name, Arc::new(SetOnce::new_with(Some(()))));
    let second = match join {
        Join::BeforeStop => {
            let second = start_second().await?;
            let has_joined = || !second.consumer.assignment().is_empty();
            until("the second member joins", has_joined).await?;
            drop(first.stop);
            sleep(2 * LOCK).await;
            second
        }
        Join::DuringDrain => {
            drop(first.stop);
            sleep(2 * LOCK).await;
            start_second().await?
        }
    };
    let has_given_up = || first.consumer.assignment().is_empty();
    until("the first member gives up its partitions", has_given_up).await?;
    for partition in 0..PARTITIONS {
        produce(kafka, name, partition)?;
    }
    let handled = || second.handle.metrics().succeeded;
    until("the takeover", || handled() >= PARTITIONS as u64).await?;
    // Kafka 4.2 can store a wrong lag if two acknowledgements of a partition overlap, so the job
    // ends only after the second member's are stored.
    let only_the_job = [Some(1), Some(0), Some(0), Some(0)];
    let is_stored = || lags(kafka, name).is_ok_and(|lags| lags == only_the_job);
    until("the second member acknowledges", is_stored).await?;

    job_end.set(())?;
    timeout(LIMIT, first.task).await???;
    assert_eq!(first.handle.metrics().succeeded, 1);
    assert_eq!(first.handle.metrics().consumer_errors, 0);
    drop(second.stop);
    timeout(LIMIT, second.task).await???;
    // The second member would have received the job too, if its lock had ended.
    assert_eq!(handled(), PARTITIONS as u64, "{join:?}");
    assert_eq!(lags(kafka, name)?, [Some(0); PARTITIONS as usize]);
    Ok(())
}
