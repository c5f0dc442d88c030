//! Partitions of a share consumer. They appear in the assignment and the metrics, but the buffer
//! does not fetch them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::TopicPartition;

use super::{PartitionState, SharedState};

impl SharedState {
    /// Replaces the assignment of a share consumer, whose partitions appear in the shared state but
    /// are not fetched by the buffer.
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

    /// Returns the shared state to attach to a share consumer's records of this partition. If the
    /// partition was revoked after the records were requested, a temporary state is created.
    #[doc(hidden)]
    pub fn unbuffered(&self, name: &TopicPartition) -> Arc<PartitionState> {
        self.get(name)
            .unwrap_or_else(|| Arc::new(self.partition(name.clone())))
    }
}
