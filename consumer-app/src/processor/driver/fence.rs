//! Stops the work on partitions that another member may own by now. That work would otherwise run
//! beside the other member's, or after it.

use std::convert::Infallible;

use tokio::time::sleep;

use super::handover;
use crate::processor::shared::Shared;
use crate::processor::shared::membership::{self, CHECK_INTERVAL};

/// Checks the membership periodically. A removal from the group cancels all handlers. Once the
/// session may have expired, no call starts, and the producer sends no output outside a
/// transaction.
pub(crate) async fn watch_membership(shared: &Shared) -> Infallible {
    loop {
        sleep(CHECK_INTERVAL).await;
        let takeovers = shared.with(|state| state.takeovers);
        // The time is read before the request, because the process may be frozen while it waits for
        // the response. The session's remaining time would otherwise be overestimated.
        let requested_at = actor_kit::now();
        // If the coordinator has stopped, the next poll reports that.
        let Some(status) = membership::status(shared).await else {
            continue;
        };
        // A removal does not concern partitions that have been assigned since the request.
        if status.is_removed && shared.with(|state| state.takeovers) == takeovers {
            handover::cancel(shared, &shared.assigned());
        }
        // The session counts as expired if it could expire before the next check.
        let has_expired = status.unconfirmed_for + CHECK_INTERVAL >= status.session_timeout;
        let time_left = status
            .session_timeout
            .saturating_sub(status.unconfirmed_for);
        shared.with(|state| {
            state.scheduler.set_suspended(has_expired);
            // The producer may send for longer only once it has dropped the outputs of lost
            // partitions. Transactions need no such limit, because the brokers fence them.
            let has_stale_outputs = status.is_removed || state.scheduler.has_withdrawals();
            if !has_stale_outputs && !shared.settings.is_transactional() {
                shared.write_until(state, requested_at + time_left);
            }
        });
    }
}
