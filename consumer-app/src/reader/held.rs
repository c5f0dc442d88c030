//! Warns when automatic commits pass records that the application still holds.

use std::sync::Arc;

use buffer_actor::PartitionState;
use tracing::warn;

use crate::records::HeldToken;

/// Checks the token at each poll. It is inactive by default, and after its one warning.
#[derive(Debug, Default)]
pub(super) struct HeldWatch(Option<HeldToken>);

impl HeldWatch {
    pub(super) fn active() -> Self {
        Self(Some(HeldToken::default()))
    }

    pub(super) fn token(&self) -> Option<HeldToken> {
        self.0.clone()
    }

    /// Warns if the application still holds records from these partitions, which are about to count as processed.
    pub(super) fn check(&mut self, delivered: &[Arc<PartitionState>]) {
        if self.0.take_if(|token| token.is_held()).is_none() {
            return;
        }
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
