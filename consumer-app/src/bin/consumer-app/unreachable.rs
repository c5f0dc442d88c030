//! Applies `--timeout-ms` to a cluster that cannot be reached. The client itself would retry for
//! `default.api.timeout.ms`.

use std::future::pending;
use std::time::Duration;

use anyhow::anyhow;
use consumer_app::check::{Check, Subject};
use consumer_app::{Consumer, ConsumerHandle};

/// Completes with the cause if no broker has responded within `timeout`, and a check then finds
/// that no bootstrap server works. Otherwise it never completes.
pub(super) async fn after(timeout: Duration, consumer: &ConsumerHandle) -> anyhow::Error {
    tokio::time::sleep(timeout).await;
    match cause(consumer).await {
        Some(cause) => anyhow!("no broker has responded in {timeout:?} (--timeout-ms): {cause}"),
        None => pending().await,
    }
}

async fn cause(consumer: &ConsumerHandle) -> Option<String> {
    if knows_a_broker(consumer).await {
        return None;
    }
    // A short timeout can expire during a login that will succeed, so the silence alone is no
    // failure.
    let builder = Consumer::builder().config(consumer.config());
    let report = Check::new(builder.without_group()).run().await.ok()?;
    // The consumer has kept trying during the check.
    if knows_a_broker(consumer).await {
        return None;
    }
    let failure = report.first_failure()?;
    match &failure.subject {
        // Only a bootstrap server has no node id. It counts as failed only if no other works.
        Subject::Broker(peer) if peer.node.is_none() => Some(failure.to_string()),
        _ => None,
    }
}

async fn knows_a_broker(consumer: &ConsumerHandle) -> bool {
    let snapshot = consumer.snapshot().await;
    snapshot.is_ok_and(|snapshot| !snapshot.brokers.is_empty())
}
