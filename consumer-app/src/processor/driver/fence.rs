//! Stops the work on partitions that another member may own by now, which would otherwise run beside or after that member's.

use std::convert::Infallible;

use tokio::time::sleep;

use super::handover;
use crate::processor::shared::Shared;
use crate::processor::shared::standing::{CHECK_INTERVAL, standing};

pub(crate) async fn watch_membership(shared: &Shared) -> Infallible {
    loop {
        sleep(CHECK_INTERVAL).await;
        let takeovers = || shared.with(|state| state.takeovers);
        // A poll reports a coordinator that has stopped.
        let (Some(standing), is_current) = without_takeover(takeovers, standing(shared)).await
        else {
            continue;
        };
        if standing.is_removed && is_current {
            handover::cancel(shared, &shared.assigned());
        }
        let has_expired = standing.unconfirmed_for + CHECK_INTERVAL >= standing.session_timeout;
        shared.with(|state| state.scheduler.set_suspended(has_expired));
    }
}

/// Also returns whether no partitions were taken over during the query. A removal that precedes a takeover must not cancel its work.
async fn without_takeover<T>(
    takeovers: impl Fn() -> u64,
    query: impl Future<Output = T>,
) -> (T, bool) {
    let before = takeovers();
    (query.await, takeovers() == before)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;

    #[test]
    fn a_takeover_during_the_query_makes_its_result_stale() {
        for (added, is_current) in [(0, true), (1, false)] {
            let takeovers = Cell::new(3);
            let query =
                super::without_takeover(|| takeovers.get(), async { takeovers.set(3 + added) });
            assert_eq!(query.now_or_never(), Some(((), is_current)));
        }
    }
}
