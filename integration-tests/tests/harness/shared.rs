//! The single-node cluster that the tests of inputs share. Each test uses its own topics.

use std::sync::LazyLock;

use integration_tests::kafka::Cluster;

/// The cluster starts on first use and ends with the process.
pub(crate) static KAFKA: LazyLock<Cluster> = LazyLock::new(|| {
    Cluster::builder()
        .start()
        .unwrap_or_else(|error| panic!("{error}"))
});
