//! A member that runs a pipeline, and that can be frozen.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use consumer_app::OffsetReset;
use consumer_app::processor::{Processor, ProcessorError, ProcessorMetrics};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

use super::workload::{HANDLER_TIMEOUT, MAX_ATTEMPTS, handle};
use super::{Group, Guarantee, Plan, one_of};
use crate::checker::journal::now;
use crate::checker::pipeline::{DEAD_LETTERS, INPUT};
use crate::groups::member::{State, connected};
use crate::groups::processor::{RESTART_DELAY, is_caused_by_outage, shutdown_limit};
use crate::groups::{Protocol, millis};

/// The actors and the driver run in their own `LocalSet`, which is not polled while the member is frozen. Like a process after
/// SIGCONT, they then find their timers expired and old responses in their sockets.
pub(super) async fn run(group: &Group, plan: Plan, slot: usize, name: &str) -> turmoil::Result {
    let tasks = LocalSet::new();
    let mut process = pin!(tasks.run_until(supervise(group, plan, slot, name)));
    let mut thaw = pin!(sleep(Duration::ZERO));
    poll_fn(|context| {
        let remaining = group.members.borrow().frozen_until[slot].saturating_sub(now());
        if !remaining.is_zero() {
            thaw.as_mut().reset(Instant::now() + remaining);
            ready!(thaw.as_mut().poll(context));
        }
        process.as_mut().poll(context)
    })
    .await
}

/// Runs until the member must leave, and restarts a processor that has stopped.
async fn supervise(group: &Group, plan: Plan, slot: usize, name: &str) -> turmoil::Result {
    let is_running = || group.members.borrow().states[slot] == State::Running;
    while is_running() {
        let memory = one_of([1, 1, 2, 64]) << 20;
        let drain_timeout = match group.setup.is_graceful {
            true => 3 * HANDLER_TIMEOUT,
            false => millis(0..1_500),
        };
        let processor = configure(group, plan, slot, name, memory).drain_timeout(drain_timeout);
        group.checker().journal.note(format_args!(
            "{name} starts with {memory} bytes, {processor:?}"
        ));
        let (observer, signalled) = (processor.handle(), Cell::new(None));
        let signal = async {
            while is_running() {
                sleep(Duration::from_millis(200)).await;
                observe(group, &observer.metrics(), memory);
            }
            group
                .checker()
                .journal
                .note(format_args!("{name} shuts down"));
            signalled.set(Some(now()));
        };
        let (checker, member) = (Arc::clone(&group.checker), Arc::<str>::from(name));
        let handler = move |record| handle(Arc::clone(&checker), Arc::clone(&member), record);
        let result = processor.shutdown_on(signal).run_transform(handler).await;
        let thawed = group.members.borrow().frozen_until[slot];
        if signalled
            .get()
            .is_some_and(|at| now() > at.max(thawed) + shutdown_limit(drain_timeout))
        {
            (group.checker().journal)
                .violation(format_args!("{name} missed its shutdown deadline"));
        }
        match result {
            Ok(()) if signalled.get().is_some() => {}
            Ok(()) => return Err(format!("{name} has returned without a signal").into()),
            Err(error) => {
                let line = format_args!("{name} stopped: {error}");
                match is_excused(group, plan, &error, signalled.get().is_some()) {
                    true => group.checker().journal.note(line),
                    false => group.checker().journal.violation(line),
                }
            }
        }
        sleep(RESTART_DELAY).await;
    }
    Ok(())
}

fn configure(group: &Group, plan: Plan, slot: usize, name: &str, memory: u64) -> Processor {
    let mut builder = connected(group, slot, name)
        .auto_offset_reset(OffsetReset::Earliest)
        .set("isolation.level", "read_committed")
        .set("buffer.memory", &memory.to_string())
        .set(
            "compression.type",
            one_of(["none", "none", "gzip", "snappy", "lz4", "zstd"]),
        )
        .set("transactional.id", &slot.to_string())
        .set(
            "transaction.timeout.ms",
            &plan.transaction_timeout.as_millis().to_string(),
        );
    // A revocation then gives up on its commit before a request times out.
    if !group.setup.is_graceful && fastrand::bool() {
        builder = builder.set("max.poll.interval.ms", "8000");
    }
    if plan.is_static {
        builder = builder.set("group.instance.id", &format!("slot-{slot}"));
    }
    let processor = builder
        .processor([INPUT.0])
        .local()
        .order(plan.order)
        .concurrency(one_of([1, 4, 16, 64]))
        .max_attempts(MAX_ATTEMPTS)
        .handler_timeout(HANDLER_TIMEOUT)
        .retry_backoff(millis(1..200), Duration::from_secs(1))
        .commit_interval(millis(50..600))
        .dead_letter_topic(DEAD_LETTERS.0);
    match plan.guarantee {
        Guarantee::AtLeastOnce => processor,
        Guarantee::ExactlyOnce => processor.exactly_once(),
        Guarantee::ExactlyOnceInOrder => processor.exactly_once_in_order(),
    }
}

/// The metrics show which situations a run has reached. No rule depends on them.
fn observe(group: &Group, metrics: &ProcessorMetrics, memory: u64) {
    let Some(transactions) = &metrics.transactions else {
        return;
    };
    let (journal, cause) = (
        &mut group.checker().journal,
        transactions.last_abort.as_deref().unwrap_or_default(),
    );
    journal.reach_if(transactions.aborts > 0, "an abort");
    journal.reach_if(cause.contains("were revoked"), "an abort for a revocation");
    journal.reach_if(transactions.fenced > 0, "an abort for a stale generation");
    journal.reach_if(
        cause.contains("transaction.timeout.ms"),
        "an abort for the timeout",
    );
    journal.reach_if(
        cause.contains("OFFSET_METADATA_TOO_LARGE"),
        "an abort for long metadata",
    );
    journal.reach_if(
        cause.contains("EndTxn did not report"),
        "an abort whose outcome was unknown",
    );
    journal.reach_if(
        metrics.held_bytes >= memory / 2,
        "outputs that fill the memory",
    );
}

fn is_excused(group: &Group, plan: Plan, error: &ProcessorError, is_leaving: bool) -> bool {
    let (checker, text) = (group.checker(), error.to_string());
    let is_id_taken = match group.setup.protocol {
        // A crashed member keeps its instance id until its session expires.
        Protocol::Consumer => text.contains("UNRELEASED_INSTANCE_ID"),
        _ => checker.has_new_coordinator && text.contains("FENCED_INSTANCE_ID"),
    };
    let is_fenced = checker.may_be_fenced && text.contains("PRODUCER_FENCED");
    let is_replaced = plan.is_static && (is_id_taken || is_fenced);
    let is_late = is_leaving && text.contains("the final transaction timed out");
    !group.setup.is_graceful && (is_replaced || is_late || is_caused_by_outage(error, is_leaving))
}
