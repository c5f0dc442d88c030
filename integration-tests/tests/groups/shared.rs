//! The cluster and settings that the tests with member processes share.

use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result};
use fastrand::Rng;
use integration_tests::kafka::Cluster;

/// A cluster with frequent heartbeats and the default session timeouts. Each test uses its own
/// group and topic.
pub(crate) static KAFKA: LazyLock<Cluster> = LazyLock::new(|| {
    crate::cluster()
        .property("group.consumer.min.heartbeat.interval.ms", "300")
        .property("group.consumer.heartbeat.interval.ms", "300")
        .property("group.consumer.migration.policy", "bidirectional")
        .short_share_timeouts()
        .start()
        .unwrap_or_else(|error| panic!("{error}"))
});

/// Java's class name for the assignor, which our client accepts too.
pub(crate) const RANGE: &str = "org.apache.kafka.clients.consumer.RangeAssignor";
pub(crate) const COOPERATIVE: &str = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";

pub(crate) type Settings<'a> = Vec<(&'a str, &'a str)>;

/// Returns the settings of a member of the classic protocol.
pub(crate) fn classic(strategies: &str) -> Settings<'_> {
    vec![
        ("group.protocol", "classic"),
        ("partition.assignment.strategy", strategies),
        ("heartbeat.interval.ms", "300"),
        ("max.poll.records", "50"),
    ]
}

/// Returns the settings of a KIP-848 member.
pub(crate) fn consumer() -> Settings<'static> {
    vec![("group.protocol", "consumer"), ("max.poll.records", "50")]
}

/// Returns how long members join and leave: `CHURN_SECONDS`, or else `usual`.
pub(crate) fn length(usual: Duration) -> Result<Duration> {
    match std::env::var("CHURN_SECONDS") {
        Ok(seconds) => Ok(Duration::from_secs(
            seconds.parse().context("CHURN_SECONDS")?,
        )),
        Err(_) => Ok(usual),
    }
}

/// Returns a generator seeded from `CHURN_SEED` or at random, and prints the seed.
pub(crate) fn rng(name: &str) -> Result<Rng> {
    let seed = match std::env::var("CHURN_SEED") {
        Ok(seed) => seed.parse().context("CHURN_SEED")?,
        Err(_) => fastrand::u64(..),
    };
    println!("{name}: CHURN_SEED={seed}");
    Ok(Rng::with_seed(seed))
}
