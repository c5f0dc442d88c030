//! What the coordinator knows about the membership.

use std::time::Duration;

use actor_kit::Inspect;
use coordinator_actor::Standing;
use tokio::time::sleep;

use super::Shared;

/// The time between two checks of the membership.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Completes when the member learns that it was removed from the group.
pub(crate) async fn removal(shared: &Shared) {
    sleep(CHECK_INTERVAL).await;
    while !status(shared).await.is_some_and(|status| status.is_removed) {
        sleep(CHECK_INTERVAL).await;
    }
}

/// Asks the coordinator actor for the state of the group session. Returns `None` if there is no
/// such actor, or it has stopped.
pub(crate) async fn status(shared: &Shared) -> Option<Standing> {
    let coordinator = shared.consumer.ports.coordinator.as_ref()?;
    coordinator.send(Inspect::<Standing>::default()).await.ok()
}
