//! A member that runs a processor. Its handlers take uneven time, fail, time out and produce dead letters.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Order, Outage, Permanent, ProcessorError};
use consumer_app::{Error, GroupError, OffsetReset};
use integration_tests::Call;
use tokio::time::sleep;

use super::listener::Listener;
use super::{DEAD_LETTERS, Dependency, Group, Plan, TOPICS, is_poison, millis, workload};
use crate::checker::Checker;
use crate::checker::log::Reset;
use crate::checker::processor::ProcessorChecker;
use crate::groups::lock;
use crate::groups::member::{State, connected};

const HANDLER_TIMEOUT: Duration = Duration::from_secs(1);

/// The time that a shutdown may take beyond `drain_timeout`, according to the guide.
const SHUTDOWN_MARGIN: Duration = Duration::from_secs(10);

/// Each of the consecutive timers of a shutdown is rounded up to a millisecond.
const TIMER_SLACK: Duration = Duration::from_millis(5);

const RESTART_DELAY: Duration = Duration::from_millis(100);

/// The state that one processor's handlers and listener share.
pub(super) struct Member {
    pub(super) name: String,
    pub(super) plan: Plan,
    pub(super) checker: Arc<Mutex<ProcessorChecker>>,
    pub(super) is_stopping: AtomicBool,
    dependency: Arc<Mutex<Dependency>>,
    is_slow: bool,
}

impl Member {
    pub(super) fn is_slow(&self) -> bool {
        self.is_slow && !lock(&self.dependency).is_fast
    }
}

/// Runs until the member must leave. Like a supervisor, it restarts a processor that an outage has stopped.
pub(super) async fn run(
    group: &Group,
    plan: Plan,
    dependency: &Arc<Mutex<Dependency>>,
    slot: usize,
    name: &str,
) -> turmoil::Result {
    let is_running = || group.members.borrow().states[slot] == State::Running;
    let graceful = group.setup.is_graceful;
    while is_running() {
        let member = Arc::new(Member {
            name: name.to_owned(),
            plan,
            checker: Arc::clone(&group.checker),
            is_stopping: AtomicBool::new(false),
            dependency: Arc::clone(dependency),
            is_slow: fastrand::u8(..4) == 0,
        });
        // Large records fill all budgets but the default, and one of them can exceed the smallest.
        let memory = [1, 1, 2, 4, 8, 64][fastrand::usize(..6)] << 20;
        let drain_timeout = if graceful {
            3 * HANDLER_TIMEOUT
        } else {
            millis(0..1_500)
        };
        let signal = async {
            while is_running() {
                sleep(Duration::from_millis(50)).await;
            }
            member.is_stopping.store(true, Ordering::Relaxed);
        };
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let processor = connected(group, slot, name)
            .auto_offset_reset(match plan.reset {
                Reset::Earliest => OffsetReset::Earliest,
                Reset::Latest => OffsetReset::Latest,
            })
            .set("buffer.memory", &format!("{memory}"))
            // A classic group may learn of a recreated topic only from a periodic refresh.
            .set("metadata.max.age.ms", "30000")
            .rebalance_listener(Listener(Arc::clone(&member)))
            .processor(TOPICS.map(|(topic, _)| topic))
            .local()
            .order(plan.order)
            .concurrency(fastrand::usize(4..32))
            .handler_timeout(HANDLER_TIMEOUT)
            .retry_backoff(millis(1..400), Duration::from_secs(1))
            .commit_interval(millis(50..2_000))
            .drain_timeout(drain_timeout)
            .dead_letter_topic(DEAD_LETTERS)
            .shutdown_on(stopped);
        group.checker().journal.note(format_args!(
            "{name} starts with {memory} bytes, slow: {}, {processor:?}",
            member.is_slow
        ));
        let deadline = async {
            signal.await;
            group
                .checker()
                .journal
                .note(format_args!("{name} shuts down"));
            drop(stop);
            sleep(drain_timeout + SHUTDOWN_MARGIN + TIMER_SLACK).await;
        };
        let handler = Arc::clone(&member);
        let result = tokio::select! {
            biased;
            result = processor.run(move |record| handle(Arc::clone(&handler), record)) => result,
            () = deadline => return Err(format!("{name} missed its shutdown deadline").into()),
        };
        if let Err(error) = result {
            let line = format_args!("{name} stopped: {error}");
            if !graceful && is_caused_by_outage(&error, !is_running()) {
                group.checker().journal.note(line);
            } else {
                group.checker().journal.violation(line);
            }
        }
        group.checker().ended(name, graceful);
        sleep(RESTART_DELAY).await;
    }
    Ok(())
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

async fn handle(member: Arc<Member>, record: Delivery) -> Result<(), BoxError> {
    let log = workload::number(record.headers(), workload::LOG_HEADER).ok_or("no log header")?;
    let key = record.key_str()?.ok_or("no key")?.parse()?;
    let order_key = match member.plan.order {
        Order::Partition => 0,
        Order::Unordered => record.offset(),
        _ => key,
    };
    let call = lock(&member.checker).call_started(&member.name, log, record.offset(), order_key);
    let _running = Running(&member.checker, call);
    let (is_down, is_fast) = {
        let dependency = lock(&member.dependency);
        (
            dependency.is_down(record.topic_partition(), key),
            dependency.is_fast,
        )
    };
    if is_down {
        sleep(millis(0..40)).await;
        return Err(Outage::new("the dependency is down").into());
    }
    let duration = match fastrand::u8(..100) {
        _ if is_fast => millis(0..10),
        0 if record.attempt() < 3 => std::future::pending().await,
        1..5 if record.attempt() < 3 => {
            sleep(millis(0..40)).await;
            return Err("a transient failure".into());
        }
        5..8 => millis(100..940),
        _ if member.is_slow() => millis(100..600),
        _ => millis(0..40),
    };
    sleep(duration).await;
    lock(&member.checker).call_finished(&member.name, call);
    if is_poison(record.offset()) {
        return Err(Permanent::new("poison").into());
    }
    Ok(())
}

/// Releases the key however the call ends.
struct Running<'a>(&'a Mutex<ProcessorChecker>, Call);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        lock(self.0).key_order.aborted(self.1);
    }
}
