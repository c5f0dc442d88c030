//! Resumes at the log start if the broker has deleted the unfinished record at the committed offset.
//!
//! Such an offset is out of range, and `latest` or `by_duration` would skip records that still exist. The previous owner had read
//! beyond the deleted ones, so a consumer that commits its position would not have been reset.

use std::collections::BTreeMap;
use std::time::Duration;

use buffer_actor::JumpCause;
use processor_machine::{Position, Tracker};
use tokio::time::timeout;
use tracing::warn;

use crate::processor::shared::Shared;
use crate::{OffsetReset, TopicPartition};

/// A partition without a leader must not delay the whole assignment for long.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn skip_deleted(
    shared: &Shared,
    trackers: &mut [(TopicPartition, Tracker)],
    limit: Duration,
) {
    let consumer = &shared.consumer;
    let reset = consumer.config().auto_offset_reset();
    let read_ahead: BTreeMap<_, _> = trackers
        .iter()
        .filter_map(|(partition, tracker)| Some((partition.clone(), tracker.read_ahead()?)))
        .collect();
    if read_ahead.is_empty() || !matches!(reset, OffsetReset::Latest | OffsetReset::ByDuration(_)) {
        return;
    }
    let lookup = consumer.beginning_offsets(read_ahead.keys());
    let Ok(Ok(starts)) = timeout(LOOKUP_TIMEOUT.min(limit), lookup).await else {
        warn!(
            "cannot look up the log start offsets; auto.offset.reset applies if a committed offset was deleted"
        );
        return;
    };
    for (partition, tracker) in trackers {
        if let (Some(range), Some(&offset)) = (read_ahead.get(partition), starts.get(partition))
            && (range.start + 1..=range.end).contains(&offset)
            && consumer.seek(partition, offset).await.is_ok()
            && let Some(state) = consumer.ports.shared.get(partition)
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
}
