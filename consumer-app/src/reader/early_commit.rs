//! Warns when automatic commits pass records that the application still holds.

use std::sync::Arc;

use buffer_actor::PartitionState;
use tracing::warn;

use crate::records::HeldToken;

/// The token that delivered records carry, which each poll checks. There is none by default, and
/// after the one warning.
#[derive(Debug, Default)]
pub(super) struct EarlyCommitWarning(Option<HeldToken>);

impl EarlyCommitWarning {
    pub(super) fn active() -> Self {
        Self(Some(HeldToken::default()))
    }

    pub(super) fn token(&self) -> Option<HeldToken> {
        self.0.clone()
    }

    /// Warns if the application still holds records from these partitions, which are about to count
    /// as processed.
    pub(super) fn check(&mut self, delivered: &[Arc<PartitionState>]) {
        if !self.0.as_ref().is_some_and(HeldToken::is_held) {
            return;
        }
        self.0 = None;
        let mut offsets = delivered.iter().map(|state| state.offsets());
        if offsets.all(|offsets| offsets.processed == offsets.given) {
            // The application has committed them itself, and may keep them.
            *self = Self::active();
            return;
        }
        warn!(
            "enable.auto.commit commits records that the application still holds; those that it has not processed are lost if it \
             stops. Drop the records before the next poll or close, set enable.auto.commit=false and commit after processing, or \
             set enable.auto.offset.store=false and call store_offset"
        );
    }
}
