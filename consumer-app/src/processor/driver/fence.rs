//! Stops the work on partitions that another member may own by now, which would otherwise run beside or after that member's.

use std::convert::Infallible;

use tokio::time::sleep;

use super::handover;
use crate::processor::shared::Shared;
use crate::processor::shared::standing::{CHECK_INTERVAL, standing};

pub(crate) async fn watch_membership(shared: &Shared) -> Infallible {
    loop {
        sleep(CHECK_INTERVAL).await;
        let takeovers = shared.with(|state| state.takeovers);
        // The process may be frozen while it waits for the response.
        let requested = actor_kit::now();
        // A poll reports a coordinator that has stopped.
        let Some(standing) = standing(shared).await else {
            continue;
        };
        // A removal that precedes a takeover must not cancel its work.
        if standing.is_removed && shared.with(|state| state.takeovers) == takeovers {
            handover::cancel(shared, &shared.assigned());
        }
        let has_expired = standing.unconfirmed_for + CHECK_INTERVAL >= standing.session_timeout;
        let time_left = (standing.session_timeout).saturating_sub(standing.unconfirmed_for);
        shared.with(|state| {
            state.scheduler.set_suspended(has_expired);
            // The producer must first drop the outputs of lost partitions. The brokers fence a transaction themselves.
            let has_stale_outputs = standing.is_removed || state.scheduler.has_withdrawals();
            if !has_stale_outputs && !shared.settings.is_transactional() {
                shared.write_until(state, requested + time_left);
            }
        });
    }
}
