//! The lag in seconds, which the snapshot and the metrics share.

use std::sync::Arc;

use buffer_actor::PartitionState;

use crate::reports::{Handlers, Registry};
use crate::wall_clock;

/// Measures the age of each partition's next unprocessed record at one time.
pub(crate) struct Ages {
    handlers: Option<Arc<dyn Handlers>>,
    now_millis: i64,
}

impl Ages {
    pub(crate) fn new(registry: &Registry) -> Self {
        Self {
            handlers: registry.handlers(),
            now_millis: (wall_clock::now().as_nanos() / 1_000_000).cast_signed(),
        }
    }

    /// `None` until the position and the end are known.
    pub(crate) fn seconds(&self, state: &PartitionState) -> Option<f64> {
        let position = state.offsets().given?;
        let (offset, timestamp) = match &self.handlers {
            Some(handlers) => handlers
                .next_unfinished(state.name())
                .unwrap_or((position, None)),
            None => (state.next_unprocessed()?, None),
        };
        if offset >= position && state.lag_from(offset)? == 0 {
            return Some(0.0);
        }
        Some(
            state
                .age_at(offset, timestamp, self.now_millis)
                .as_secs_f64(),
        )
    }
}
