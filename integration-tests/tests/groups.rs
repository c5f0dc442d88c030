//! Tests groups of both protocols on Apache Kafka, some of them with Java members.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, by the wall clock"
)]

mod groups {
    pub(crate) mod churn;
    pub(crate) mod commit_loop;
    pub(crate) mod coordinator;
    pub(crate) mod crashes;
    pub(crate) mod dead_letters;
    pub(crate) mod fence;
    pub(crate) mod first_start;
    pub(crate) mod group;
    pub(crate) mod join_errors;
    pub(crate) mod late_rejoin;
    pub(crate) mod leave;
    pub(crate) mod member;
    pub(crate) mod migration;
    pub(crate) mod mixed;
    pub(crate) mod overload;
    pub(crate) mod pattern;
    pub(crate) mod processor;
    pub(crate) mod replays;
    pub(crate) mod restarts;
    pub(crate) mod restore;
    pub(crate) mod resume;
    pub(crate) mod revoked;
    pub(crate) mod service;
    pub(crate) mod share;
    pub(crate) mod share_compacted;
    pub(crate) mod share_stop;
    pub(crate) mod share_throttled;
    pub(crate) mod shared;
    pub(crate) mod slow_polls;
    pub(crate) mod static_members;
    pub(crate) mod system_stop;
    pub(crate) mod takeover;
    pub(crate) mod telemetry;
}

/// The brokers for the modules that the `other_brokers` suite runs too.
fn cluster() -> integration_tests::kafka::Builder {
    integration_tests::kafka::Cluster::builder()
}
