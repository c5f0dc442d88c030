//! The processor against the test broker.
//!
//! Other clients have had the faults below. The names of the tests carry their ids.
//!
//! | id | what must hold |
//! |---|---|
//! | P01 | no commit passes an unfinished record |
//! | P02 | a dead letter finishes one record, after its acknowledgement |
//! | P03 | the record at the committed offset is always delivered, unless version 3 of the metadata lists it |
//! | P04 | results from an earlier assignment change nothing |
//! | P05 | rebalances and rejected commits do not stop progress |
//! | P06 | slots return after a revocation, panic, timeout or drop |
//! | P07 | failing records do not stop other partitions, and their offset is reported |
//! | P08 | one byte limit covers waiting, running and retrying records |
//! | P09 | transaction markers, compaction and resets do not block or corrupt commits |
//! | P10 | one key never runs twice at once |
//! | P11 | shutdown stops the intake, commits and leaves within its deadline |
//! | P12 | dead letters keep the original bytes and do not grow; a failed write is reported |

mod actors;
mod adaptive;
mod blocking;
mod breaker;
mod breaker_evidence;
mod commit_failures;
mod commits;
mod dead_letters;
mod delays;
mod deployment;
mod entry_points;
mod exactly_once;
mod failures;
mod fairness;
mod fence;
mod flow;
mod full_metadata;
mod giving_up;
mod hosted;
mod isolation;
mod jobs;
mod logs;
mod many_partitions;
mod memory;
mod observability;
mod operator;
mod outages;
mod outputs_ahead;
mod pipeline;
mod positions;
mod progress;
mod reassigned_topics;
mod rebalances;
mod renewal;
mod replays;
mod retry_budgets;
mod retry_topics;
mod routes;
mod share_attempts;
mod share_batches;
mod share_group;
mod share_isolation;
mod share_leaders;
mod share_stop;
mod short_calls;
mod shutdown_sources;
mod simulated_faults;
mod sink;
mod sink_order;
mod stuck_keys;
mod task_budget;
mod traces;
mod transform;
mod undecodable;
mod unwritable_topics;
mod waiting_work;
mod write_failures;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Processor, ProcessorError, ProcessorHandle};
use consumer_app::{Consumer, ConsumerBuilder};
use futures_util::future::BoxFuture;
use test_broker::{ProducerRecord, TestBroker};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{broker, builder};

const SECOND: Duration = Duration::from_secs(1);
/// A broker writes the markers of the final transaction after its response, and only they make the
/// offsets visible.
const MARKERS: Duration = Duration::from_millis(4);

/// Eager, cooperative and KIP-848 rebalances.
const PROTOCOLS: [(&str, &str); 3] = [
    ("partition.assignment.strategy", "range"),
    ("partition.assignment.strategy", "cooperative-sticky"),
    ("group.protocol", "consumer"),
];

type Handled = Result<(), BoxError>;

/// A broker whose partitions each have `count` records, with the offset modulo `keys` as the key.
fn keyed(partitions: i32, count: i64, keys: i64) -> TestBroker {
    let broker = broker(partitions);
    for partition in 0..partitions {
        append(
            &broker,
            partition,
            (0..count).map(|offset| offset % keys),
            1,
        );
    }
    broker
}

fn append(broker: &TestBroker, partition: i32, keys: impl IntoIterator<Item = i64>, size: usize) {
    append_to(broker, "t", partition, keys, size);
}

/// Appends one batch, with a value of `size` bytes for each key.
fn append_to(
    broker: &TestBroker,
    topic: &str,
    partition: i32,
    keys: impl IntoIterator<Item = i64>,
    size: usize,
) {
    let records = keys
        .into_iter()
        .map(|key| ProducerRecord::new(vec![0_u8; size]).key(key.to_string()));
    broker.produce(topic, partition, records).unwrap();
}

/// Adds the topic `dead`.
fn with_dead_letters(broker: TestBroker) -> TestBroker {
    broker.create_topic("dead", 1).unwrap();
    broker
}

fn letters(broker: &TestBroker) -> i64 {
    broker.offsets("dead", 0).unwrap().high_watermark
}

fn member(broker: &TestBroker) -> ConsumerBuilder {
    builder(broker).group_id("g")
}

fn processor(broker: &TestBroker) -> Processor {
    member(broker).processor(["t"]).local()
}

fn committed(broker: &TestBroker, partition: i32) -> i64 {
    broker
        .committed("g", "t", partition)
        .map_or(-1, |commit| commit.offset)
}

#[track_caller]
fn until(mut condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    async move {
        let wait = async {
            while !condition() {
                sleep(SECOND / 20).await;
            }
        };
        assert!(
            timeout(SECOND * 300, wait).await.is_ok(),
            "the condition at {caller} never held"
        );
    }
}

async fn succeed(_: Delivery) -> Handled {
    Ok(())
}

async fn hang_if(condition: bool) -> Handled {
    if condition {
        std::future::pending().await
    } else {
        Ok(())
    }
}

async fn fail_if(condition: bool) -> Handled {
    if condition {
        Err("declined".into())
    } else {
        Ok(())
    }
}

async fn down_if(condition: bool) -> Handled {
    if condition {
        Err(consumer_app::processor::Outage::new("down").into())
    } else {
        Ok(())
    }
}

/// Counts handler calls.
#[derive(Clone, Default)]
struct Counter(Arc<std::sync::atomic::AtomicUsize>);

impl Counter {
    /// Counts the call if `condition` holds, and returns the condition.
    fn count_if(&self, condition: bool) -> bool {
        self.0
            .fetch_add(condition.into(), std::sync::atomic::Ordering::SeqCst);
        condition
    }

    fn get(&self) -> usize {
        self.0.load(std::sync::atomic::Ordering::SeqCst)
    }
}

/// Partition and offset of each successful call, in the order of their ends.
#[derive(Clone, Default)]
struct Journal(Arc<Mutex<Vec<(i32, i64)>>>);

impl Journal {
    fn add(&self, record: &Delivery) {
        self.0
            .lock()
            .unwrap()
            .push((record.partition(), record.offset()));
    }

    fn len(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    fn offsets(&self, partition: i32) -> Vec<i64> {
        self.0
            .lock()
            .unwrap()
            .iter()
            .filter(|entry| entry.0 == partition)
            .map(|entry| entry.1)
            .collect()
    }

    #[track_caller]
    fn assert_once_and_in_key_order(&self, partitions: i32, count: i64, keys: i64) {
        for partition in 0..partitions {
            let (mut actual, mut expected) = (self.offsets(partition), Vec::from_iter(0..count));
            actual.sort_by_key(|offset| offset % keys);
            expected.sort_by_key(|offset| offset % keys);
            assert_eq!(actual.len(), expected.len(), "partition {partition}");
            assert_eq!(actual, expected, "partition {partition}");
        }
    }
}

type BoxedHandler<T> =
    Box<dyn Fn(Delivery) -> BoxFuture<'static, Result<T, BoxError>> + Send + Sync>;

/// Hides the handler's type, so that the processor's generic code is compiled once and not for each
/// test.
fn boxed<T, F: Future<Output = Result<T, BoxError>> + Send + 'static>(
    handler: impl Fn(Delivery) -> F + Send + Sync + 'static,
) -> BoxedHandler<T> {
    Box::new(move |record| Box::pin(handler(record)))
}

struct Service {
    journal: Journal,
    handle: ProcessorHandle,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ProcessorError>>,
}

impl Service {
    fn start<F: Future<Output = Handled> + Send + 'static>(
        processor: Processor,
        handler: impl Fn(Delivery) -> F + Send + Sync + 'static,
    ) -> Self {
        Self::sharing(&Journal::default(), processor, handler)
    }

    fn sharing<F: Future<Output = Handled> + Send + 'static>(
        journal: &Journal,
        processor: Processor,
        handler: impl Fn(Delivery) -> F + Send + Sync + 'static,
    ) -> Self {
        Self::running(journal, processor, boxed(handler))
    }

    fn running(journal: &Journal, processor: Processor, handler: BoxedHandler<()>) -> Self {
        let (stop, stopped) = oneshot::channel();
        let (handle, entries) = (processor.handle(), journal.clone());
        let task = spawn_local(processor.local().shutdown_on(stopped).run(move |record| {
            let (call, entries) = (handler(record.clone()), entries.clone());
            async move { call.await.map(|()| entries.add(&record)) }
        }));
        Self {
            journal: journal.clone(),
            handle,
            stop,
            task,
        }
    }

    async fn stop(self) -> Journal {
        drop(self.stop);
        self.task.await.unwrap().unwrap();
        sleep(MARKERS).await;
        self.journal
    }

    async fn error(self) -> ProcessorError {
        let result = timeout(SECOND * 300, self.task).await.unwrap().unwrap();
        sleep(MARKERS).await;
        result.unwrap_err()
    }
}

/// Runs a new member until partition 0 is committed up to `end`, and returns the offsets that it
/// handled, sorted.
async fn finish(broker: &TestBroker, end: i64) -> Vec<i64> {
    let service = Service::start(processor(broker), succeed);
    until(|| committed(broker, 0) == end).await;
    let mut offsets = service.stop().await.offsets(0);
    offsets.sort_unstable();
    offsets
}
