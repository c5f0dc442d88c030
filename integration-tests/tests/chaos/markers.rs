//! Waits for the end of a topic's transactions.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::kafka::{Cluster, Offset};

/// Waits until no partition of `topic` has an open transaction. A coordinator writes its markers
/// after its response.
pub(crate) fn await_markers(kafka: &Cluster, topic: &str) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(180);
    while kafka.list_offsets(topic, Offset::LatestStable)?
        != kafka.list_offsets(topic, Offset::Latest)?
    {
        ensure!(
            Instant::now() < deadline,
            "a transaction in {topic} stays open"
        );
        sleep(Duration::from_millis(200));
    }
    Ok(())
}
