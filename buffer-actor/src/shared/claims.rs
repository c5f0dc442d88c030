//! Keeps a transaction from committing past the inputs of another transaction, which may still
//! abort.
//!
//! A transaction holds a *claim* on the delivered records that are its inputs. After an abort, a
//! *rewind* seeks back to the first of them. That delivers the records of all later claims again
//! too, so it *supersedes* those claims. The *position*, `offsets.given`, is the next offset to
//! deliver.

use std::sync::{Arc, MutexGuard, PoisonError};

use super::PartitionState;
use crate::ids::FetchEpoch;

#[derive(Debug, Default)]
pub(super) struct Claims {
    next_id: u64,
    /// The claims that no rewind has superseded.
    valid: Vec<ClaimKey>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ClaimKey {
    /// Distinguishes claims that begin at the same offset.
    id: u64,
    /// The offset of the claim's first record.
    first: i64,
}

/// A partition's delivered records from one offset on, while their transaction has no outcome.
#[derive(Debug)]
pub struct InputClaim {
    state: Arc<PartitionState>,
    key: ClaimKey,
}

impl InputClaim {
    /// Claims the records from `first` on, which were delivered under `epoch`. A rewind may have
    /// superseded them already.
    pub fn new(state: &Arc<PartitionState>, epoch: FetchEpoch, first: i64) -> Self {
        let mut claims = state.claims();
        let key = ClaimKey {
            id: claims.next_id,
            first,
        };
        claims.next_id += 1;
        if !state.lock().rewinds.redelivers(epoch, first) {
            claims.valid.push(key);
        }
        Self {
            state: Arc::clone(state),
            key,
        }
    }

    /// The offset of the first record.
    pub const fn first(&self) -> i64 {
        self.key.first
    }

    /// Whether the rewind for an earlier claim delivers these records again.
    pub fn is_superseded(&self) -> bool {
        !self.state.claims().valid.contains(&self.key)
    }

    /// Whether the transactions with earlier records have all committed, and no rewind has
    /// superseded this claim.
    pub fn may_commit(&self) -> bool {
        let valid = &self.state.claims().valid;
        valid.contains(&self.key) && valid.iter().all(|other| other.first >= self.first())
    }

    /// Supersedes the later claims, and calls `seek_back` unless the records will be delivered
    /// again anyway. `seek_back` must request a seek to the first record. It runs under the lock of
    /// the claims, so that concurrent rewinds reach the buffer in order.
    pub fn rewind<T>(&self, seek_back: impl FnOnce() -> T) -> Option<T> {
        let mut claims = self.state.claims();
        // The rewind for an earlier claim delivers these records again.
        if !claims.valid.contains(&self.key) {
            return None;
        }
        claims.valid.retain(|other| other.first <= self.first());
        // The position is not past the first record, so a seek to that record could only skip
        // others.
        if self.state.position_after_rewinds() <= Some(self.first()) {
            return None;
        }
        self.state.lock().rewinds.request(self.first());
        Some(seek_back())
    }
}

impl Drop for InputClaim {
    fn drop(&mut self) {
        self.state.claims().valid.retain(|key| *key != self.key);
    }
}

impl PartitionState {
    fn claims(&self) -> MutexGuard<'_, Claims> {
        self.claims.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The position once the buffer has handled the seeks of aborted transactions.
    #[doc(hidden)]
    pub fn position_after_rewinds(&self) -> Option<i64> {
        let progress = self.lock();
        progress.rewinds.pending().or(progress.offsets.given)
    }
}
