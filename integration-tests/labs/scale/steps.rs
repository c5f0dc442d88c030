//! Bounds the time for which the actors' thread can keep a heartbeat waiting.
//!
//! A watcher on that thread queues itself again whenever it runs. The CPU time between two of its
//! turns is that of all tasks that were ready, so it is at least that of the longest step.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use anyhow::Result;
use integration_tests::lab::{Target, cpu_time, print_targets};
use tokio::task::spawn_local;

use super::lines::RATE_LIMITED;
use super::measure::measure;
use super::meter::Meter;
use super::selection::Selection;
use super::subject::Task;
use super::workload::{Activity, Api, Backlog, Call, Layout, LongPoll, Workload};

const LIMIT: Duration = Duration::from_millis(50);

const PARTITIONS: Layout = Layout::one_topic(3, 10_000);
const TOPICS: Layout = Layout {
    nodes: 3,
    topics: 20_000,
    partitions: 1,
};
const ASSIGNED: Api = Api::Assigned(LongPoll::Default);
const PROCESSOR: Api = Api::Processor { concurrency: 16 };
const DRAIN: Activity = Activity::Drain(Backlog::even(200_000));
/// This includes a renewal of all offsets.
const IDLE: Activity = Activity::Idle(Duration::from_secs(21));

#[rustfmt::skip]
const ROWS: [(&str, Layout, Api, Activity); 12] = [
    ("a pattern starts on 20,000 topics", TOPICS, Api::Pattern, Activity::Start),
    ("`poll` and `commit`", PARTITIONS, Api::PollAndCommit, DRAIN),
    ("partition streams", PARTITIONS, Api::Streams, DRAIN),
    ("processor", PARTITIONS, PROCESSOR, DRAIN),
    ("processor, idle", PARTITIONS, PROCESSOR, IDLE),
    ("processor at 1,000 calls/s", PARTITIONS, RATE_LIMITED.0, RATE_LIMITED.1),
    ("sink", PARTITIONS, Api::Sink, DRAIN),
    ("exactly-once", PARTITIONS, Api::ExactlyOnce, DRAIN),
    ("share group", PARTITIONS, Api::ShareGroup, Activity::Drain(Backlog::even(2_000))),
    ("concurrent `end_offsets`", PARTITIONS, ASSIGNED, Activity::Concurrently(Call::EndOffsets)),
    ("concurrent rewinds", PARTITIONS, ASSIGNED, Activity::Concurrently(Call::SeekToBeginning)),
    ("concurrent pauses", PARTITIONS, ASSIGNED, Activity::Concurrently(Call::Pause)),
];

static LONGEST_MICROS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static STEP_BEGAN: Cell<Option<Duration>> = const { Cell::new(None) };
}

pub(crate) fn run(only: &Selection) -> Result<bool> {
    let mut targets = Vec::new();
    for &(name, layout, api, activity) in only.of(&ROWS, |row| row.0)? {
        let task = Task {
            workload: Workload::Consume(layout, api, activity),
            meter: Meter::LongestStep,
        };
        let longest = Duration::from_micros(measure(task, "consumer", u64::MAX)?);
        targets.push(Target {
            description: format!("{name}: at most {LIMIT:?} at a time: {longest:.1?}"),
            is_met: longest <= LIMIT,
        });
    }
    Ok(print_targets(&targets))
}

/// Starts the watcher on the current thread.
pub(super) fn watch() -> Result<()> {
    STEP_BEGAN.set(Some(cpu_time()?));
    spawn_local(poll_fn(|context| {
        end_step();
        context.waker().wake_by_ref();
        Poll::<()>::Pending
    }));
    Ok(())
}

fn end_step() {
    if let Some(began) = STEP_BEGAN.get() {
        let now = cpu_time().expect("the first call has succeeded");
        LONGEST_MICROS.fetch_max((now - began).as_micros() as u64, Relaxed);
        STEP_BEGAN.set(Some(now));
    }
}

/// Measures each poll of the application's `future` as a step of its own, instead of adding it to
/// the actors' next one.
pub(super) async fn separately<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| {
        end_step();
        let polled = future.as_mut().poll(context);
        end_step();
        polled
    })
    .await
}

pub(super) fn longest_micros() -> u64 {
    LONGEST_MICROS.load(Relaxed)
}
