//! A rebalance that does not end.

use std::sync::Arc;

use consumer_app::health::{HealthStatus, ProblemKind};
use tokio::sync::Semaphore;

use super::{assert_healthy, assert_problem, poll_for};
use crate::group::support::{Listener, Protocol, automatic, each, joined};
use crate::support::{broker, run};

#[test]
fn a_member_that_waits_for_a_busy_one_is_degraded_and_the_busy_one_is_not() {
    run(async {
        let broker = broker(2);
        let mut waiting = joined(automatic(&broker, Protocol::Eager), 2).await;
        let mut busy = automatic(&broker, Protocol::Eager).spawn_local().unwrap();
        busy.subscribe(["t"]).await.unwrap();
        tokio::join!(poll_for(&mut waiting, 10), poll_for(&mut busy, 10));
        waiting.enforce_rebalance("test").unwrap();
        poll_for(&mut waiting, 25).await;
        assert_healthy(&waiting).await;
        poll_for(&mut waiting, 15).await;
        let message =
            assert_problem(&waiting, HealthStatus::Degraded, ProblemKind::Rebalancing).await;
        assert!(message.contains("another member"), "{message}");
        assert_healthy(&busy).await;
        tokio::join!(poll_for(&mut waiting, 1), poll_for(&mut busy, 1));
        assert_healthy(&waiting).await;
    });
}

#[test]
fn a_member_whose_handover_does_not_end_is_degraded() {
    each(async |protocol| {
        let (broker, gate) = (broker(2), Arc::new(Semaphore::new(1)));
        let mut listener = Listener::default();
        listener.gate = Some(Arc::clone(&gate));
        let builder = automatic(&broker, protocol).rebalance_listener(listener);
        let mut stuck = joined(builder, 2).await;
        poll_for(&mut stuck, 1).await;
        let mut second = automatic(&broker, protocol).spawn_local().unwrap();
        second.subscribe(["t"]).await.unwrap();
        tokio::join!(poll_for(&mut stuck, 25), poll_for(&mut second, 25));
        assert_healthy(&stuck).await;
        tokio::join!(poll_for(&mut stuck, 20), poll_for(&mut second, 20));
        let message =
            assert_problem(&stuck, HealthStatus::Degraded, ProblemKind::Rebalancing).await;
        assert!(message.contains("handing over"), "{message}");
        gate.add_permits(10);
        tokio::join!(poll_for(&mut stuck, 10), poll_for(&mut second, 10));
        assert_healthy(&stuck).await;
    });
}
