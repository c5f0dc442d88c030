//! Stops the work on partitions that another member may own by now, which would otherwise run beside or after that member's.

use std::convert::Infallible;
use std::time::Duration;

use actor_kit::Inspect;
use coordinator_actor::Standing;
use tokio::time::sleep;
use tracing::warn;

use super::handover;
use super::shared::Shared;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn watch_membership(shared: &Shared) -> Infallible {
    let mut has_warned = false;
    loop {
        sleep(CHECK_INTERVAL).await;
        let takeovers = shared.with(|state| state.takeovers);
        // A poll reports a coordinator that has stopped.
        let Some(standing) = standing(shared).await else {
            continue;
        };
        if standing.is_removed && takeovers == shared.with(|state| state.takeovers) {
            handover::cancel(shared, &shared.assigned());
        }
        let has_expired = standing.unconfirmed_for + CHECK_INTERVAL >= standing.session_timeout;
        shared.with(|state| state.scheduler.set_suspended(has_expired));
        // A member without partitions sends no heartbeats while it waits for a rebalance.
        let is_held_up = has_expired && !shared.assigned().is_empty();
        if is_held_up && !has_warned {
            warn!(
                group = shared.group(),
                session_timeout = ?standing.session_timeout,
                "no heartbeat has succeeded within the session timeout; no record starts until the coordinator confirms the membership"
            );
        }
        has_warned = is_held_up;
    }
}

/// Completes when the member learns that it was removed from the group.
pub(super) async fn removal(shared: &Shared) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if standing(shared)
            .await
            .is_some_and(|standing| standing.is_removed)
        {
            return;
        }
    }
}

async fn standing(shared: &Shared) -> Option<Standing> {
    let coordinator = shared.consumer.ports.coordinator.as_ref()?;
    coordinator.send(Inspect::<Standing>::default()).await.ok()
}
