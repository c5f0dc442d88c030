//! Lists the partitions whose log end has moved, so that a caller that follows many ends need not
//! read the others.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kafka_types::TopicPartition;

use super::PartitionState;
use super::end::EndState;

/// The [watched](Self::watch) partitions whose high watermark has changed. Cheap to clone.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct MovedEnds(Arc<Mutex<Vec<TopicPartition>>>);

impl MovedEnds {
    /// Lists the partition once, when its high watermark next changes. Read the watermark after
    /// this call, to miss no change.
    pub fn watch(&self, partition: &PartitionState) {
        let mut state = partition.end_state();
        state.watch = Some((partition.high_watermark(), self.clone()));
    }

    /// Returns the partitions that were listed since the previous call.
    pub fn take(&self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.names())
    }

    fn names(&self) -> MutexGuard<'_, Vec<TopicPartition>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PartitionState {
    /// Adds a watched partition to its [`MovedEnds`] if the high watermark has changed. Call it
    /// after each update of the high watermark.
    pub(super) fn report_end(&self, state: &mut EndState) {
        if let Some((_, moved)) = state
            .watch
            .take_if(|(end, _)| *end != self.high_watermark())
        {
            moved.names().push(self.name.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ReadLimit, SharedState};

    #[test]
    fn only_a_partition_whose_end_has_changed_is_listed_and_only_once() {
        let shared = SharedState::default();
        let moved = MovedEnds::default();
        let now = actor_kit::now();
        let states = [0, 1, 2].map(|index| shared.partition(TopicPartition::new("t", index)));
        for state in &states {
            state.set_watermarks(now, 5, 5, 0);
            moved.watch(state);
        }
        states[0].set_watermarks(now, 5, 5, 1);
        states[1].set_watermarks(now, 6, 6, 0);
        states[1].set_watermarks(now, 7, 7, 0);
        states[2].take_fetched();
        states[2].refresh_end(ReadLimit::LastStableOffset, 8);
        assert_eq!(
            moved.take(),
            [1, 2].map(|index| TopicPartition::new("t", index))
        );
        assert!(moved.take().is_empty());
    }
}
