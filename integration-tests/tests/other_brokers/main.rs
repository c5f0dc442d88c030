//! Runs the consumer against two brokers that share no code with Apache Kafka: franz-go's kfake and
//! librdkafka's mock cluster.
//!
//! The modules `data_path` and `groups` are tests of the suites of those names, unchanged, on
//! kfake.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, by the wall clock"
)]

#[path = "../data_path"]
mod data_path {
    mod codecs;
    mod offsets;
    mod records;
    mod shared;
}
#[path = "../groups"]
#[expect(dead_code, reason = "the helpers also serve tests that are left out")]
mod groups {
    mod commit_loop;
    pub(crate) mod dead_letters;
    pub(crate) mod group;
    mod leave;
    mod member;
    mod mixed;
    mod replays;
    mod resume;
    mod share;
    mod share_stop;
    pub(crate) mod shared;
    mod static_members;
    mod takeover;
}
mod kfake;
mod mock;
#[path = "../chaos/pipeline.rs"]
#[expect(
    dead_code,
    reason = "only the suite `chaos` kills members and runs jobs"
)]
mod pipeline;

use integration_tests::kafka::{Builder, Cluster};

/// The brokers for the modules of other suites.
fn cluster() -> Builder {
    Cluster::builder().kfake(&[])
}
