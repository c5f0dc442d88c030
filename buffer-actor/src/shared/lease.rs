//! A copy of the reader's completed fetch, which lets the buffer serve a forward seek without waiting for a poll.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError};

use super::PartitionState;
use crate::ids::{FetchEpoch, TicketId};
use crate::model::Completed;
use crate::records::FetchedRecords;

/// Withdraws the copy when dropped, so that it retains no memory that the reader has released.
#[derive(Debug)]
pub struct SharedLease {
    state: Arc<PartitionState>,
    epoch: FetchEpoch,
    from: i64,
}

/// How far the latest completed fetch was read. Only the reader uses it.
#[derive(Debug, Default)]
pub(super) struct ReadMark {
    ticket: AtomicU64,
    bytes: AtomicUsize,
}

impl PartitionState {
    /// Notes that the first `bytes` of the completed fetch of `ticket` count as consumed.
    #[doc(hidden)]
    #[inline]
    pub fn mark_read(&self, ticket: TicketId, bytes: usize) {
        self.read_mark.ticket.store(ticket.0, Ordering::Relaxed);
        self.read_mark.bytes.store(bytes, Ordering::Relaxed);
    }

    /// The bytes that earlier leases of the same completed fetch have [marked](Self::mark_read).
    #[doc(hidden)]
    #[inline]
    pub fn already_read(&self, ticket: TicketId) -> usize {
        if self.read_mark.ticket.load(Ordering::Relaxed) == ticket.0 {
            self.read_mark.bytes.load(Ordering::Relaxed)
        } else {
            0
        }
    }

    /// Makes `completed` available to seeks while the result lives. It copies no record.
    #[doc(hidden)]
    pub fn share_lease(self: &Arc<Self>, completed: &Completed<FetchedRecords>) -> SharedLease {
        *self.lease() = Some(completed.clone());
        SharedLease {
            state: Arc::clone(self),
            epoch: completed.epoch,
            from: completed.from,
        }
    }

    pub(crate) fn take_lease(&self) -> Option<Completed<FetchedRecords>> {
        self.lease().take()
    }

    fn lease(&self) -> MutexGuard<'_, Option<Completed<FetchedRecords>>> {
        self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for SharedLease {
    fn drop(&mut self) {
        // A later lease may have replaced it.
        self.state
            .lease()
            .take_if(|lease| (lease.epoch, lease.from) == (self.epoch, self.from));
    }
}
