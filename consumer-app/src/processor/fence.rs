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
    // Under KIP-848 the broker has its own timeout and does not report it. The two defaults are equal.
    let session_timeout = shared.consumer.config().session_timeout();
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
        let has_expired = standing.unconfirmed_for + CHECK_INTERVAL >= session_timeout;
        let had_expired = shared.with(|state| state.scheduler.set_suspended(has_expired));
        if has_expired && !had_expired {
            warn!(
                group = shared.group(),
                "no heartbeat has succeeded within session.timeout.ms; no record starts until the coordinator confirms the membership"
            );
        }
    }
}

async fn standing(shared: &Shared) -> Option<Standing> {
    let coordinator = shared.consumer.ports.coordinator.as_ref()?;
    coordinator.send(Inspect::<Standing>::default()).await.ok()
}
