//! Partitions of a share consumer. They appear in the assignment and the metrics, but the buffer does not fetch them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::TopicPartition;

use super::{PartitionState, SharedState};

impl SharedState {
    /// Replaces the assignment of a consumer that assigns nothing to its buffer.
    #[doc(hidden)]
    pub fn assign_unbuffered(&self, now: Instant, mut names: BTreeSet<TopicPartition>) {
        for state in self.all() {
            if !names.remove(state.name()) {
                self.remove(&state);
            }
        }
        for name in names {
            self.insert(Arc::new(self.partition(name)));
        }
        self.reassigned(now);
    }

    /// The state for records of a partition, even if it was revoked after they were requested.
    #[doc(hidden)]
    pub fn unbuffered(&self, name: &TopicPartition) -> Arc<PartitionState> {
        self.get(name)
            .unwrap_or_else(|| Arc::new(self.partition(name.clone())))
    }
}
