//! Follows the rebalances, and hands partitions back: drain, cancel, commit, release.
//!
//! A *drain* waits for a partition's running calls. To *cancel* a partition drops the calls that
//! remain, and to *release* it makes the scheduler forget its records. A *takeover* reads the
//! commit of a newly assigned partition. While a partition has fetched records, it keeps a *turn*
//! at the handler's calls, for which others may have to wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator_actor::RebalanceEvent;
use processor_machine::{Drain, Laggards};
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::handle::ProcessorHandle;
use super::takeover::take_over;
use crate::group::{Callback, Callbacks};
use crate::processor::commit;
use crate::processor::shared::membership;
use crate::processor::shared::{Shared, State, log};
use crate::{Error, ErrorCode, GroupError, RebalanceContext, TopicPartition};

/// Encoding a commit takes time in proportion to the unfinished records, so a drain does not do it
/// after every call.
const ENCODING_INTERVAL: Duration = Duration::from_millis(10);

/// How long the driver waits for cancelled handlers to be dropped. It then continues without a
/// handler that blocks its thread.
pub(crate) const CANCEL_TIMEOUT: Duration = Duration::from_millis(500);

/// The processor's rebalance listener. It calls the application's listener when no handler of the
/// partitions is running.
pub(crate) struct Listener {
    pub(crate) processor: ProcessorHandle,
    pub(crate) application: Option<Arc<dyn Callbacks>>,
}

impl Callbacks for Listener {
    /// Drains or takes over the event's partitions before the application's listener is called. The
    /// poll continues meanwhile, so the other partitions do not wait for a drain, or for the open
    /// transaction of a new partition's former owner.
    fn prepare(self: Arc<Self>, event: &RebalanceEvent) -> Option<Callback> {
        let shared = self.processor.shared()?;
        let event = event.clone();
        // This internal event serves automatic commits, and changes no assignment.
        if event == RebalanceEvent::Checkpoint {
            return None;
        }
        Some(Box::pin(async move { rebalance(&shared, &event).await }))
    }

    /// Calls the application's listener, if there is one.
    fn call(self: Arc<Self>, context: RebalanceContext, event: RebalanceEvent) -> Callback {
        Box::pin(async move {
            let shared = self.processor.shared();
            // The poll delivers no records until this call returns, so no partition may keep its
            // turn.
            if let Some(shared) = &shared {
                shared.with(|state| state.scheduler.interrupt_rounds());
            }
            let is_assigned = matches!(event, RebalanceEvent::Assigned(_));
            if let Some(listener) = self.application.clone() {
                listener.call(context, event).await;
            }
            // The assignment is settled only now, because the application's listener may seek.
            if is_assigned && let Some(shared) = shared {
                shared.with(|state| state.is_assignment_settled = true);
            }
        })
    }
}

/// The processor's own part of a rebalance event.
async fn rebalance(shared: &Shared, event: &RebalanceEvent) {
    log::rebalance(shared, event);
    // The member loses its membership if an event takes all of `max.poll.interval.ms`. Each step
    // below therefore gets only a fraction of that.
    let interval = shared.consumer.config().max_poll_interval();
    shared.with(|state| {
        // A poll that finds another event waits for this one, and delivers no records meanwhile.
        state.scheduler.interrupt_rounds();
        state.is_assignment_settled = false;
    });
    match event {
        RebalanceEvent::Checkpoint => {}
        RebalanceEvent::Assigned(partitions) => {
            if !partitions.is_empty() {
                release(shared, partitions);
            }
            take_over(shared, partitions).await;
            // The scheduler forgets the retry deadlines of the partitions that have not returned.
            shared.with(|state| state.scheduler.end_rebalance());
        }
        RebalanceEvent::Revoked(partitions) => {
            // The drain gets at most half of the interval, and the commit another quarter.
            let drain_timeout = shared.settings.drain_timeout.min(interval / 2);
            let deadline = Instant::now() + drain_timeout + interval / 4;
            end_handlers(shared, partitions, drain_timeout, interval / 4).await;
            let result = commit::finally(shared, partitions, deadline).await;
            release(shared, partitions);
            match result {
                Ok(()) => {}
                // A shutdown has overtaken this revocation, and its own commit decides the result.
                Err(_) if shared.consumer.ports.status.is_closed() => {}
                Err(error) if shared.stopping.initialized() => shared.fail(error.into()),
                Err(error) => shared.tolerate(error),
            }
        }
        RebalanceEvent::Lost(partitions) => {
            // A deleted topic has no records to redeliver, and the other partitions can still be
            // committed.
            let status = membership::status(shared).await;
            if status.is_some_and(|status| status.is_losing_deleted_topic) {
                for assignment in partitions.iter().filter_map(|name| shared.assignment(name)) {
                    assignment.mark_deleted();
                }
            } else if shared.stopping.initialized() && !shared.assigned().is_empty() {
                // The shutdown can no longer commit these partitions, which its result must report.
                let error = GroupError::CommitFailed {
                    group: shared.group().into(),
                    error: ErrorCode::NONE,
                };
                shared.fail(Error::from(error).into());
            }
            release(shared, partitions);
            // Another member may own the partitions already, so this waits only for the cancelled
            // calls to be dropped.
            drain(shared, partitions, CANCEL_TIMEOUT.min(interval / 8)).await;
        }
    }
    if let RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) = event {
        if !partitions.is_empty() {
            // A transaction that is still open must not commit the offsets of these partitions.
            commit::revoke(shared).await;
        }
        // The consumer forgets the records that were delivered but not committed. The coordinator
        // would otherwise take a later assignment's commit below those records for a stale one.
        for partition in partitions {
            if let Some(state) = shared.consumer.ports.shared.owned(partition) {
                state.abandon_uncommitted();
            }
        }
    }
}

/// Drains these partitions, then cancels their remaining handlers. The wait for cancelled handlers
/// takes at most half of `commit_timeout`.
pub(crate) async fn end_handlers(
    shared: &Shared,
    partitions: &[TopicPartition],
    drain_timeout: Duration,
    commit_timeout: Duration,
) {
    if !drain(shared, partitions, drain_timeout).await {
        warn!(
            ?drain_timeout,
            "cancelling handlers that did not finish in time; their records will be redelivered"
        );
    }
    cancel(shared, partitions);
    drain(shared, partitions, CANCEL_TIMEOUT.min(commit_timeout / 2)).await;
}

/// Waits for the running calls and for those that the scheduler still starts. Returns whether they
/// ended in time.
async fn drain(shared: &Shared, partitions: &[TopicPartition], limit: Duration) -> bool {
    let began = actor_kit::now();
    let period = began..began + limit;
    // Each partition's latest goal and the time of that choice, since choosing encodes a commit.
    let mut goals = BTreeMap::new();
    // The partitions that were still active at the latest check.
    let mut laggards = Laggards::default();
    let is_drained = |state: &mut State| {
        let now = actor_kit::now();
        let mut is_active = |partition: &TopicPartition| {
            let is_owned = state
                .assignments
                .get(partition)
                .is_some_and(|assignment| !assignment.is_cancelled());
            // The goal says which waiting records still start. A cancelled partition starts none.
            // Another starts all if its commit could not list every finished record, and otherwise
            // only those that a sink has collected.
            let goal = match goals.get(partition) {
                _ if !is_owned => Drain::Running,
                Some(&(Drain::All, at)) if now < at + ENCODING_INTERVAL => Drain::All,
                _ => {
                    let goal = if commit::may_start_in_drain(shared, state, partition) {
                        Drain::All
                    } else {
                        Drain::Collected
                    };
                    goals.insert(partition.clone(), (goal, now));
                    goal
                }
            };
            state.scheduler.drain(partition, goal, &period, now)
        };
        // While a partition of the latest check is active, the others need no check.
        let is_any_active =
            laggards.check_again(&mut is_active) || laggards.check_all(partitions, is_active);
        (!is_any_active).then_some(())
    };
    let drained = timeout(limit, shared.until(is_drained));
    shared.exit.unless_cut_short(drained).await == Some(Ok(()))
}

/// Cancels the running handlers and the writes of these partitions, and starts no further call.
pub(crate) fn cancel(shared: &Shared, partitions: &[TopicPartition]) {
    for partition in partitions {
        let assignment = shared.with(|state| {
            state.scheduler.close(partition);
            state.assignments.get(partition).cloned()
        });
        if let Some(assignment) = assignment {
            assignment.cancel();
            shared.with(|state| state.scheduler.cancel_writes(partition, actor_kit::now()));
        }
    }
}

/// Cancels the handlers of these partitions and forgets their records, without a commit.
pub(crate) fn release(shared: &Shared, partitions: &[TopicPartition]) {
    cancel(shared, partitions);
    shared.with(|state| {
        state.scheduler.revoke(partitions);
        for partition in partitions {
            state.assignments.remove(partition);
            state.commits.forget(partition);
        }
    });
}
