//! Shows whether the application still holds the records of a poll.

use std::sync::Arc;

/// A token that lives as long as any of the records of a poll.
#[derive(Debug, Clone, Default)]
pub(crate) struct HeldToken(Arc<()>);

impl HeldToken {
    /// Whether any records with a clone of this token are alive.
    pub(crate) fn is_held(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}
