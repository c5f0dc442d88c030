//! The single-node cluster that these tests share. Each test uses its own topics.

use std::sync::LazyLock;

use consumer_app::{Consumer, ConsumerBuilder, OffsetReset};
use integration_tests::kafka::Cluster;

/// The cluster starts on first use and ends with the process.
pub(crate) static KAFKA: LazyLock<Cluster> = LazyLock::new(|| {
    crate::cluster()
        .property("log.cleaner.backoff.ms", "500")
        .start()
        .unwrap_or_else(|error| panic!("{error}"))
});

/// Our consumer, set up to read topics of [`KAFKA`] from their beginning.
pub(crate) fn consumer() -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(KAFKA.bootstrap_servers())
        .auto_offset_reset(OffsetReset::Earliest)
}
