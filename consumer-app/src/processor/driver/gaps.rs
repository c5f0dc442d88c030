//! Ends a job's partitions whose [last batches are gone](crate::gap). A *job* is a processor that
//! runs `until_end`. In such a partition, no record would ever take it to the end offset.
//!
//! The commit stays at the position, so a wrong conclusion would not make the next run skip a
//! record.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use actor_kit::Inspect;
use buffer_actor::{BufferReport, ReadLimit};
use kafka_types::TopicPartition;
use processor_machine::{Cut, Lookup};
use tokio::time::sleep;
use tracing::warn;

use crate::facade::read_limit;
use crate::gap::GapCheck;
use crate::processor::shared::Shared;

/// The seek of a [`GapCheck`] discards the Fetch response in flight. This interval is twice the
/// time for which responses are sized, so that a slow response can arrive first.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Checks for gaps while all partitions that have yet to reach their end receive no records, and
/// moves the end of each affected partition back to its position.
pub(super) async fn run(shared: &Shared) -> Infallible {
    let mut gap = GapCheck::default();
    let limit = read_limit(shared.consumer.config());
    loop {
        sleep(CHECK_INTERVAL).await;
        // With this predicate, the scheduler returns every partition that has yet to reach its end.
        let reading =
            shared.with(|state| BTreeMap::from_iter(state.scheduler.ends_to_look_up(|_| true)));
        if reading.is_empty() || !are_starved(shared, &reading, limit).await {
            gap = GapCheck::default();
            continue;
        }
        // Only a closed consumer fails the check.
        let ended = gap.check(&shared.consumer, reading.keys()).await;
        for (partition, position) in ended.unwrap_or_default() {
            warn!(%partition, position, "the broker has no records from the position to the end offset; the job ends there");
            let lookup = reading[&partition];
            shared.with(|state| {
                state
                    .scheduler
                    .set_end(&partition, lookup, position, Cut::Final)
            });
        }
    }
}

/// Whether each of these partitions waits for nothing but records. A partition that has yet to pass
/// finished ranges does not count, because the seek of a [`GapCheck`] would discard those ranges.
async fn are_starved(
    shared: &Shared,
    reading: &BTreeMap<TopicPartition, Lookup>,
    limit: ReadLimit,
) -> bool {
    let buffer = &shared.consumer.ports.buffer;
    let report = buffer.send(Inspect::<BufferReport>::default()).await;
    let Ok(report) = report else {
        return false;
    };
    report
        .partitions
        .iter()
        .filter(|(partition, _)| reading.contains_key(partition.name()))
        .all(|(partition, fetch)| {
            let read_ahead =
                shared.with(|state| state.scheduler.tracker(partition.name())?.read_ahead());
            // The fetch position equals the consumed one, `given`, if no record is buffered.
            read_ahead.is_none()
                && !partition.is_paused()
                && fetch.position == partition.offsets().given
                && partition.is_at_limit(limit) != Some(true)
        })
}
