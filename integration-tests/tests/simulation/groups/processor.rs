//! A member that runs a processor. Its handlers take uneven time, fail, time out and produce dead letters.

pub(super) mod broker;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Order, Permanent, ProcessorError};
use consumer_app::{Error, GroupError};
use integration_tests::Call;
use tokio::time::sleep;

use super::member::{self, State};
use super::{Group, TOPIC};
use crate::checker::group::GroupChecker;

const DEAD_LETTERS: &str = "dead";
const HANDLER_TIMEOUT: Duration = Duration::from_secs(1);

fn is_poison(offset: i64) -> bool {
    offset % 23 == 7
}

fn millis(range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(fastrand::u64(range))
}

/// Runs until the member must leave. Like a supervisor, it restarts a processor that an outage has stopped.
pub(super) async fn run(group: &Group, slot: usize, name: &str) {
    let is_running = || group.members.borrow().states[slot] == State::Running;
    let graceful = group.setup.in_order;
    let order = match group.setup.seed % 7 {
        0 => Order::Partition,
        1 => Order::Unordered,
        _ => Order::Key,
    };
    while is_running() {
        // The small budget holds one large record per partition, so partitions are paused and resumed.
        let memory = if fastrand::bool() {
            "1048576"
        } else {
            "8388608"
        };
        let processor = member::connected(group, slot, name, false)
            .set("buffer.memory", memory)
            .processor([TOPIC])
            .local()
            .order(order)
            .concurrency(fastrand::usize(4..32))
            .handler_timeout(HANDLER_TIMEOUT)
            .retry_backoff(millis(1..400), Duration::from_secs(1))
            .commit_interval(millis(50..2_000))
            .drain_timeout(if graceful {
                3 * HANDLER_TIMEOUT
            } else {
                millis(0..1_500)
            })
            .dead_letter_topic(DEAD_LETTERS)
            .shutdown_on(async {
                while is_running() {
                    sleep(Duration::from_millis(50)).await;
                }
            });
        group.checker().journal.note(format_args!(
            "{name} starts with {memory} bytes, {processor:?}"
        ));
        let (checker, member) = (Arc::clone(&group.checker), name.to_owned());
        let result = processor
            .run(move |record| handle(Arc::clone(&checker), member.clone(), order, record))
            .await;
        let mut checker = group.checker();
        if let Err(error) = result {
            let line = format_args!("{name} stopped: {error}");
            if !graceful && is_caused_by_outage(&error, !is_running()) {
                checker.journal.note(line);
            } else {
                checker.journal.violation(line);
                break;
            }
        }
        checker.ended(name, graceful);
    }
}

/// Only a dead letter that times out, or the final commit of a leaving member, may fail.
fn is_caused_by_outage(error: &ProcessorError, is_leaving: bool) -> bool {
    match error {
        ProcessorError::DeadLetterFailed { cause, .. } => {
            cause.to_string().contains("default.api.timeout.ms")
        }
        ProcessorError::Consumer(Error::Group(error))
            if matches!(**error, GroupError::CommitFailed { .. }) =>
        {
            is_leaving
        }
        ProcessorError::Consumer(error) => is_leaving && error.is_retriable(),
        _ => false,
    }
}

async fn handle(
    checker: Arc<Mutex<GroupChecker>>,
    member: String,
    order: Order,
    record: Delivery,
) -> Result<(), BoxError> {
    let key = match order {
        Order::Partition => 0,
        Order::Unordered => record.offset(),
        _ => record.key_str()?.ok_or("no key")?.parse()?,
    };
    let call = checker.lock().unwrap().call_started(&member, &record, key);
    let _running = Running(&checker, call);
    sleep(millis(0..40)).await;
    match fastrand::u8(..100) {
        0 if record.attempt() < 3 => std::future::pending().await,
        1..5 if record.attempt() < 3 => return Err("a transient failure".into()),
        5..8 => sleep(millis(100..900)).await,
        _ => {}
    }
    checker.lock().unwrap().call_finished(&member, call);
    if is_poison(record.offset()) {
        return Err(Permanent::new("poison").into());
    }
    Ok(())
}

/// Releases the key however the call ends.
struct Running<'a>(&'a Mutex<GroupChecker>, Call);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Ok(mut checker) = self.0.lock() {
            checker.key_order.aborted(self.1);
        }
    }
}
