//! Runs the [schedule of renewals](coordinator_actor::RenewalSchedule) on the processor's clock,
//! for plain commits and transactions.
//!
//! A *renewal* commits an unchanged offset again, so that the group's coordinator does not expire
//! it.

use std::time::Duration;

use coordinator_actor::RenewalKind;
use tokio::time::{Instant, sleep};

use super::{Shared, State};
use crate::TopicPartition;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Completes when a renewal is due, which is independent of `commit_interval`. Cancel-safe.
pub(crate) async fn until_due(shared: &Shared) {
    let is_due = |state: &mut State| {
        state
            .commits
            .renewal
            .is_round_due(state.takeovers, Instant::now())
    };
    while !shared.with_quietly(is_due) {
        sleep(CHECK_INTERVAL).await;
    }
}

/// The partitions whose offsets the caller must renew now, if any.
pub(crate) fn take_due(shared: &Shared, kind: RenewalKind) -> Vec<TopicPartition> {
    let now = Instant::now();
    shared.with_quietly(|state| {
        state
            .commits
            .renewal
            .take_due(kind, state.takeovers, state.assignments.keys(), now)
    })
}
