//! Shares the reader's leased records with the buffer, so that the buffer can serve a forward seek
//! into those records without fetching them again or waiting for a poll.
//!
//! A *lease* is the records of one partition from one Fetch response, which the buffer has handed
//! to the reader for delivery. A *ticket* identifies the request that fetched them.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError};

use super::PartitionState;
use crate::ids::{FetchEpoch, TicketId};
use crate::model::Completed;
use crate::records::FetchedRecords;

/// A guard that keeps the reader's leased records available to the buffer for forward seeks.
/// Dropping it removes the buffer's reference, so that the records' memory can be freed.
#[derive(Debug)]
pub struct SharedLease {
    state: Arc<PartitionState>,
    /// The epoch and the first offset of the fetch, which together identify the leased records.
    epoch: FetchEpoch,
    from: i64,
}

/// How many bytes of the partition's latest completed fetch the reader has consumed. Only the
/// reader uses this value.
#[derive(Debug, Default)]
pub(super) struct ReadMark {
    ticket: AtomicU64,
    bytes: AtomicUsize,
}

impl PartitionState {
    /// Records that the reader has consumed the first `bytes` bytes of this partition's records
    /// from the request `ticket`.
    #[doc(hidden)]
    #[inline]
    pub fn mark_read(&self, ticket: TicketId, bytes: usize) {
        self.read_mark.ticket.store(ticket.0, Ordering::Relaxed);
        self.read_mark.bytes.store(bytes, Ordering::Relaxed);
    }

    /// How many bytes of this partition's records from the request `ticket` were
    /// [marked](Self::mark_read) as consumed. It is nonzero when partly read records are leased
    /// again, for example after a pause.
    #[doc(hidden)]
    #[inline]
    pub fn already_read(&self, ticket: TicketId) -> usize {
        if self.read_mark.ticket.load(Ordering::Relaxed) == ticket.0 {
            self.read_mark.bytes.load(Ordering::Relaxed)
        } else {
            0
        }
    }

    /// Lets the buffer serve forward seeks from the leased records `completed`, until the returned
    /// guard is dropped. The records' bytes are shared, not copied.
    #[doc(hidden)]
    pub fn share_lease(self: &Arc<Self>, completed: &Completed<FetchedRecords>) -> SharedLease {
        *self.lease() = Some(completed.clone());
        SharedLease {
            state: Arc::clone(self),
            epoch: completed.epoch,
            from: completed.from,
        }
    }

    /// Removes and returns the shared records, for a forward seek.
    pub(crate) fn take_lease(&self) -> Option<Completed<FetchedRecords>> {
        self.lease().take()
    }

    pub(super) fn lease(&self) -> MutexGuard<'_, Option<Completed<FetchedRecords>>> {
        self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for SharedLease {
    fn drop(&mut self) {
        // The shared records are removed only if they are this guard's, because a later lease may
        // have replaced them.
        self.state
            .lease()
            .take_if(|lease| (lease.epoch, lease.from) == (self.epoch, self.from));
    }
}
