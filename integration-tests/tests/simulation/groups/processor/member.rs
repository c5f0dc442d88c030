//! A member that runs a processor with the [controls](super::controls) of its seed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use consumer_app::processor::{
    ControlError, Delivery, Processor, ProcessorError, ProcessorHandle, Route,
};
use consumer_app::{ConsumerBuilder, Error, GroupError, OffsetReset};
use tokio::time::sleep;

use super::controls::{Entry, Limits, ROUTES};
use super::handler::{HANDLER_TIMEOUT, handle};
use super::letters::Table;
use super::listener::Listener;
use super::{DEAD_LETTERS, Dependency, Group, Phase, Plan, TOPICS, Trouble, millis};
use crate::checker::Checker;
use crate::checker::journal::now;
use crate::checker::log::Reset;
use crate::checker::processor::ProcessorChecker;
use crate::groups::lock;
use crate::groups::member::{State, connected};

/// The time that a shutdown may take beyond `drain_timeout`, according to the guide.
const SHUTDOWN_MARGIN: Duration = Duration::from_secs(10);

/// Each of the consecutive timers of a shutdown is rounded up to a millisecond.
const TIMER_SLACK: Duration = Duration::from_millis(5);

pub(in crate::groups) const RESTART_DELAY: Duration = Duration::from_millis(100);

/// The state that one processor's handlers and listener share.
pub(super) struct Member {
    pub(super) name: String,
    pub(super) plan: Plan,
    pub(super) phase: Phase,
    pub(super) checker: Arc<Mutex<ProcessorChecker>>,
    pub(super) dependency: Arc<Mutex<Dependency>>,
    /// It runs `until_end`.
    pub(super) is_bounded: bool,
    handle: OnceLock<ProcessorHandle>,
    is_signalled: AtomicBool,
    is_slow: bool,
}

impl Member {
    pub(super) fn is_fast(&self) -> bool {
        lock(&self.dependency).is_fast
    }

    pub(super) fn is_slow(&self) -> bool {
        self.is_slow && !self.is_fast()
    }

    /// A control for an unknown route changes nothing, and its error shows whether the processor has decided to stop.
    pub(super) fn is_stopping(&self) -> bool {
        let probe = |handle: &ProcessorHandle| handle.route("none").resume();
        self.is_signalled.load(Ordering::Relaxed)
            || self.handle.get().map(probe) == Some(Err(ControlError::Stopped))
    }
}

/// Runs until the member must leave. Like a supervisor, it restarts a processor that an outage or its end has stopped.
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
        let phase = lock(dependency).phase;
        // A job leaves the group and ignores later records, so none runs while the group must settle.
        let is_passing_job = plan.controls.runs_jobs
            && plan.trouble > Trouble::None
            && !lock(dependency).is_fast
            && fastrand::bool();
        let member = Arc::new(Member {
            name: name.to_owned(),
            plan,
            phase,
            checker: Arc::clone(&group.checker),
            dependency: Arc::clone(dependency),
            is_bounded: is_passing_job || phase == Phase::Job,
            handle: OnceLock::new(),
            is_signalled: AtomicBool::new(false),
            is_slow: fastrand::u8(..4) == 0,
        });
        // Large records fill all budgets but the default, and one of them can exceed the smallest.
        let memory = [1, 1, 2, 4, 8, 64][fastrand::usize(..6)] << 20;
        let drain_timeout = if graceful || phase == Phase::Flush {
            3 * HANDLER_TIMEOUT
        } else {
            millis(0..1_500)
        };
        let signal = async {
            while is_running() && !(is_passing_job && member.is_fast()) {
                sleep(Duration::from_millis(50)).await;
            }
            member.is_signalled.store(true, Ordering::Relaxed);
        };
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let builder = connected(group, slot, name)
            .auto_offset_reset(match plan.reset {
                Reset::Earliest => OffsetReset::Earliest,
                Reset::Latest => OffsetReset::Latest,
            })
            .set("buffer.memory", &format!("{memory}"))
            // A classic group may learn of a recreated topic only from a periodic refresh.
            .set("metadata.max.age.ms", "30000")
            .rebalance_listener(Listener(Arc::clone(&member)));
        let limits = Limits::random(plan.controls, phase);
        let processor = configure(builder, &member, &limits)
            .drain_timeout(drain_timeout)
            .shutdown_on(stopped);
        let handle = member.handle.get_or_init(|| processor.handle());
        lock(dependency).handle = Some(handle.clone());
        group.checker().started(name, limits.rules(plan.controls));
        group.checker().journal.note(format_args!(
            "{name} starts with {memory} bytes, slow: {}, {:?}, {processor:?}",
            member.is_slow, limits.writes
        ));
        let deadline = async {
            signal.await;
            group
                .checker()
                .journal
                .note(format_args!("{name} shuts down"));
            drop(stop);
            sleep(shutdown_limit(drain_timeout)).await;
        };
        let result = tokio::select! {
            biased;
            // It is polled first, so that its first control precedes the start.
            never = super::handle::operate(&member, handle) => match never {},
            result = process(processor, &member, &limits) => result,
            () = deadline => return Err(format!("{name} missed its shutdown deadline").into()),
        };
        match result {
            Ok(()) if member.is_signalled.load(Ordering::Relaxed) => {}
            Ok(()) if member.is_bounded => group.checker().reached_ends(name),
            Ok(()) => return Err(format!("{name} has returned without a signal").into()),
            Err(error) => {
                let line = format_args!("{name} stopped: {error}");
                if !graceful && is_caused_by_outage(&error, !is_running() || is_passing_job) {
                    group.checker().journal.note(line);
                } else {
                    group.checker().journal.violation(line);
                }
            }
        }
        group.checker().ended(name, graceful);
        sleep(RESTART_DELAY).await;
        if phase == Phase::Job {
            break;
        }
    }
    Ok(())
}

pub(in crate::groups) fn shutdown_limit(drain_timeout: Duration) -> Duration {
    drain_timeout + SHUTDOWN_MARGIN + TIMER_SLACK
}

fn configure(builder: ConsumerBuilder, member: &Arc<Member>, limits: &Limits) -> Processor {
    let controls = member.plan.controls;
    let mut processor = match controls.entry {
        Entry::Names | Entry::Sink => builder.processor(TOPICS.map(|(topic, _)| topic)),
        Entry::Pattern => builder.processor_matching("[t-v]"),
        Entry::Routes => add_routes(builder.router(), member, limits),
    };
    // A sink waits for the initial backoff between the halves of a write.
    let backoff = millis(1..if controls.is_sink() { 50 } else { 400 });
    processor = processor
        .local()
        .wall_clock(|| UNIX_EPOCH + now())
        .order(controls.orders[0])
        .handler_timeout(HANDLER_TIMEOUT)
        .retry_backoff(backoff, Duration::from_secs(1))
        .commit_interval(millis(50..2_000));
    processor = match controls.has_table {
        true => processor.dead_letter_sink(Table::of(member)),
        false => processor.dead_letter_topic(DEAD_LETTERS[0]),
    };
    // One write at a time is a sink's default.
    if let (calls @ 2.., _) = limits.routes[0] {
        processor = processor.concurrency(calls);
    }
    if let Some(rate) = limits.rate {
        processor = processor.rate_limit(rate.calls, rate.period);
    }
    if let Some(bytes) = limits.writes.and_then(|writes| writes.bytes) {
        processor = processor.max_batch_bytes(bytes);
    }
    if let Some(duration) = controls.retry_for {
        processor = processor.retry_for(duration);
    }
    if controls.has_breaker {
        processor = processor.circuit_breaker();
    }
    if member.is_bounded {
        processor = processor.until_end();
    }
    processor
}

/// The first route inherits its order, concurrency and dead-letter topic, and the second has its own.
fn add_routes(mut processor: Processor, member: &Arc<Member>, limits: &Limits) -> Processor {
    let handler = |route| {
        let member = Arc::clone(member);
        move |record: Delivery| handle(Arc::clone(&member), route, vec![record])
    };
    let mut second = Route::pattern(ROUTES[1], handler(1))
        .order(member.plan.controls.orders[1])
        .concurrency(limits.routes[1].0);
    if !member.plan.controls.has_table {
        second = second.dead_letter_topic(DEAD_LETTERS[1]);
    }
    let routes = [Route::topic(ROUTES[0], handler(0)), second];
    for (route, (_, rate)) in routes.into_iter().zip(&limits.routes) {
        processor = processor.route(match rate {
            Some(rate) => route.rate_limit(rate.calls, rate.period),
            None => route,
        });
    }
    processor
}

async fn process(
    processor: Processor<impl Future>,
    member: &Arc<Member>,
    limits: &Limits,
) -> Result<(), ProcessorError> {
    let (entry, member) = (member.plan.controls.entry, Arc::clone(member));
    let call = move |records: Vec<Delivery>| handle(Arc::clone(&member), 0, records);
    match (entry, limits.writes) {
        (Entry::Routes, _) => processor.run_routes().await,
        (_, Some(writes)) => processor.run_sink(writes.records, limits.wait, call).await,
        (_, None) => processor.run(move |record| call(vec![record])).await,
    }
}

/// Only a dead letter that times out, or the final commit of a leaving member, may fail.
pub(in crate::groups) fn is_caused_by_outage(error: &ProcessorError, is_leaving: bool) -> bool {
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
