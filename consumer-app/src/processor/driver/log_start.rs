//! Resumes at the log start if the broker has deleted the unfinished record at the committed offset.
//!
//! Such an offset is out of range, and `latest` or `by_duration` would skip records that still exist. The previous owner had read
//! beyond the deleted ones, so a consumer that commits its position would not have been reset.

use std::collections::BTreeMap;
use std::time::Duration;

use buffer_actor::JumpCause;
use processor_machine::{Position, Tracker};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::processor::shared::Shared;
use crate::{OffsetReset, OffsetSpec, TopicPartition};

/// The next rebalance and the application's listener wait for the lookups, so a partition without a leader must not take long.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a reset would skip records of this partition that the previous owner has read.
pub(super) fn is_needed(shared: &Shared, tracker: &Tracker) -> bool {
    let reset = shared.consumer.config().auto_offset_reset();
    tracker.read_ahead().is_some()
        && matches!(reset, OffsetReset::Latest | OffsetReset::ByDuration(_))
}

/// The log starts of the partitions whose leaders respond first; `None` if none has by `deadline`.
pub(super) async fn look_up(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Option<BTreeMap<TopicPartition, i64>> {
    let lookup = (shared.consumer).available_offsets(partitions, OffsetSpec::Earliest);
    match timeout_at(deadline, lookup).await {
        Ok(Ok(starts)) if !starts.is_empty() => Some(starts),
        _ => {
            warn!(
                "cannot look up the log start offsets; auto.offset.reset applies if a committed offset was deleted"
            );
            None
        }
    }
}

/// Moves the consumer and the tracker to the log start at `offset`, if that has passed the committed offset.
pub(super) async fn skip_deleted(
    shared: &Shared,
    partition: &TopicPartition,
    tracker: &mut Tracker,
    offset: i64,
) {
    if let Some(range) = tracker.read_ahead()
        && (range.start + 1..=range.end).contains(&offset)
        && shared.consumer.seek(partition, offset).await.is_ok()
        && let Some(state) = shared.consumer.ports.shared.get(partition)
        && let Some(jump) = state.take_jump()
        && let Some(to) = jump.to
    {
        warn!(%partition, committed = range.start, offset, "the broker has deleted an unfinished record; resuming at the log start");
        // Unlike a seek of the application, this one keeps the finished offsets.
        let cause = match jump.cause {
            JumpCause::Seek => JumpCause::Lookup,
            other => other,
        };
        tracker.follow(Position::from(to), cause);
    }
}
