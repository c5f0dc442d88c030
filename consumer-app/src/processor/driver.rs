//! The task that owns the consumer. It does not run on the application's runtime, so that even
//! handlers that block cannot delay a poll or a commit.
//!
//! A *drain* is the wait for running calls before the last commit. A *start position* is the offset
//! that a reset to `latest` or `by_duration` has chosen, which must be committed before a record is
//! delivered.

pub(crate) mod control;
pub(crate) mod exit_guard;
pub(crate) mod fence;
mod first_commit;
mod gaps;
mod given_up;
pub(crate) mod handle;
pub(crate) mod handover;
pub(crate) mod intake;
pub(crate) mod share_group;
pub(crate) mod shutdown;
pub(crate) mod start;
pub(crate) mod stuck;
mod takeover;
pub(crate) mod until_end;
pub(crate) mod workers;

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::time::{Instant, timeout_at};

use self::intake::Intake;
use self::stuck::StuckWatch;
use crate::handle::start::HeldStarts;
use crate::processor::attempt::{letters, outputs};
use crate::processor::commit;
use crate::processor::model::{CLOSE_TIMEOUT, ProcessorError};
use crate::processor::shared::{Shared, log};
use crate::{Consumer, Error, ShareConsumer};

/// The consumer that feeds the processor.
pub(crate) enum Member {
    /// A member of a consumer group, with the start positions that wait for their commit.
    Consumer(Box<Consumer>, Option<Box<HeldStarts>>),
    Share(Box<ShareConsumer>),
}

/// Runs the processor until its consumer has closed, and returns the processor's result.
pub(crate) async fn drive(shared: &Arc<Shared>, mut member: Member) -> Result<(), ProcessorError> {
    let stuck = StuckWatch::register(shared);
    let run = async {
        match &mut member {
            Member::Consumer(consumer, starts) => run_group(shared, consumer, starts.take()).await,
            Member::Share(consumer) => share_group::run(shared, consumer).await,
        }
    };
    // Each service runs beside the consumer's loop, and ends with it.
    let run_with_services = async {
        tokio::select! {
            biased;
            never = log::lifecycle(shared) => match never {},
            never = letters::check_topics(shared) => match never {},
            never = end_backoffs(shared) => match never {},
            never = outputs::follow_writes(shared) => match never {},
            never = stuck.run() => match never {},
            result = run => result,
        }
    };
    // The application's rebalance listener may panic.
    let result = AssertUnwindSafe(run_with_services).catch_unwind().await;
    if let Err(error) = result.unwrap_or(Err(Error::Failed)) {
        shared.fail(error.into());
        handover::release(shared, &shared.assigned());
    }
    // No acknowledgement can arrive now. Dropping the senders ends the waits for dead letters.
    shared.with(|state| state.awaited_letters.clear());
    log::stopped(shared);
    shared.exit.driver_ended();
    match shared.with(|state| state.error.take().or(state.interruption.take())) {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Polls and commits for a consumer group until the shutdown. Then drains, commits and closes.
async fn run_group(
    shared: &Arc<Shared>,
    consumer: &mut Consumer,
    starts: Option<Box<HeldStarts>>,
) -> Result<(), Error> {
    let drained = async {
        shared.stopping.wait().await;
        let partitions = shared.assigned();
        let drain_timeout = shared.settings.drain_timeout;
        let close_at = Instant::now() + drain_timeout + CLOSE_TIMEOUT;
        handover::end_handlers(shared, &partitions, drain_timeout, CLOSE_TIMEOUT).await;
        commit::at_shutdown(shared, partitions, close_at).await
    };
    // Polls, commits and the checks of the membership continue during the drain.
    let last = tokio::select! {
        biased;
        drained = drained => drained,
        never = fence::watch_membership(shared) => match never {},
        never = until_end::run(shared) => match never {},
        never = commit::run(shared) => match never {},
        never = first_commit::run(shared, starts) => match never {},
        never = Intake::new(shared).run(consumer) => match never {},
    };
    // The close revokes the partitions, which must not start a second final commit.
    handover::release(shared, &shared.assigned());
    let (committed, closed) = tokio::join!(last.result, consumer.close(last.close_timeout));
    committed.and(closed)
}

/// The scheduler's timer: makes records ready again when their backoff has ended.
async fn end_backoffs(shared: &Shared) -> Infallible {
    loop {
        let next = shared.with(|state| {
            state.scheduler.end_backoffs(actor_kit::now());
            state.scheduler.next_retry()
        });
        let changed = shared.retry_changed.notified();
        match next {
            Some(due) => {
                let _ = timeout_at(due.into(), changed).await;
            }
            None => changed.await,
        }
        tokio::task::yield_now().await;
    }
}
