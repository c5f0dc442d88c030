//! Marks a partition whose position may still move back, because a transaction with its records has an unknown outcome.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::PartitionState;

struct Doubt(Arc<PartitionState>);

impl Drop for Doubt {
    fn drop(&mut self) {
        self.0.doubts.fetch_sub(1, Ordering::AcqRel);
    }
}

impl PartitionState {
    /// The partition is in doubt until the result is dropped.
    #[doc(hidden)]
    #[must_use]
    pub fn put_in_doubt(self: &Arc<Self>) -> impl Send + use<> {
        self.doubts.fetch_add(1, Ordering::AcqRel);
        Doubt(Arc::clone(self))
    }

    /// Whether a commit of later records could pass those of an aborted transaction.
    #[doc(hidden)]
    pub fn is_in_doubt(&self) -> bool {
        self.doubts.load(Ordering::Acquire) > 0
    }
}
