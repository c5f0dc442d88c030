//! Stops the work on partitions that another member may own by now, which would otherwise run beside or after that member's.

use std::convert::Infallible;

use tokio::time::sleep;
use tracing::warn;

use super::handover;
use crate::processor::shared::Shared;
use crate::processor::shared::standing::{CHECK_INTERVAL, standing};

pub(crate) async fn watch_membership(shared: &Shared) -> Infallible {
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
