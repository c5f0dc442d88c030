//! Signatures that a release had, and that nothing in this workspace calls. They keep programs for
//! that release compiling.

use std::sync::Arc;

use crate::{Consumed, SharedState};

impl SharedState {
    /// Like [`consumed_at`](Self::consumed_at), without removing any topic.
    pub fn consumed(&self) -> Vec<(Arc<str>, Arc<Consumed>)> {
        self.by_topic().list()
    }
}
