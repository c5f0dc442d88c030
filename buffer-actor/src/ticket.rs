//! The ticket: a guard for a lane's exclusive right to fetch the partitions of one granted request.

use std::sync::Arc;

use actix::Recipient;
use actor_kit::Spare;

use crate::fetch_sizes::{Arrival, Transfer};
use crate::ids::TicketId;
use crate::machine::TruncatedBatch;
use crate::messages::Abandoned;
use crate::model::{Ask, PartitionReply};
use crate::records::FetchedRecords;

/// Holds the custody of one grant's partitions, and cannot be cloned. If it is dropped unused, for
/// example with a dead session, a lost message or a panicked handler, it notifies the buffer, which
/// takes custody back (I4).
#[derive(Debug)]
pub struct Ticket {
    id: TicketId,
    buffer: Option<Buffer>,
    attachment: Option<Box<Attachment>>,
}

/// What travels with a ticket to a session and back. The buffer attaches it to a later ticket, so
/// that the two actors reuse each other's vectors.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Attachment {
    pub(crate) truncated: Vec<TruncatedBatch>,
    /// The session fills this with the response's partitions.
    pub replies: Spare<PartitionReply<FetchedRecords>>,
    /// The session returns the grant's list of changes here.
    pub changes: Spare<Ask>,
    /// The session notes here how the response has arrived.
    #[doc(hidden)]
    pub arrival: Arrival,
    /// The session reports the progress of a slow response here.
    #[doc(hidden)]
    pub transfer: Transfer,
}

/// The address to which a dropped ticket reports.
#[derive(Debug)]
enum Buffer {
    Own(Recipient<Abandoned>),
    /// The buffer's tickets share one address, because cloning a `Recipient` takes three
    /// allocations.
    Shared(Arc<Recipient<Abandoned>>),
}

impl Ticket {
    /// Creates a ticket that reports to `buffer` when it is dropped. Only the tests of the buffer's
    /// neighbours need this.
    pub const fn new(id: TicketId, buffer: Recipient<Abandoned>) -> Self {
        Self {
            id,
            buffer: Some(Buffer::Own(buffer)),
            attachment: None,
        }
    }

    pub(crate) fn sharing(
        id: TicketId,
        buffer: &Arc<Recipient<Abandoned>>,
        attachment: Option<Box<Attachment>>,
    ) -> Self {
        Self {
            id,
            buffer: Some(Buffer::Shared(Arc::clone(buffer))),
            attachment,
        }
    }

    /// The id of the granted request.
    pub const fn id(&self) -> TicketId {
        self.id
    }

    /// Attaches the large batches that the response has truncated, by which the buffer sizes the
    /// next request.
    #[doc(hidden)]
    pub fn set_truncated(&mut self, batches: Vec<TruncatedBatch>) {
        self.attachment().truncated = batches;
    }

    /// The vectors that the session and the buffer reuse.
    #[doc(hidden)]
    #[inline]
    pub fn attachment(&mut self) -> &mut Attachment {
        self.attachment.get_or_insert_default()
    }

    /// Consumes a ticket that a session has returned to the buffer, so that dropping it does not
    /// report the request as abandoned.
    pub(crate) fn redeem(mut self) -> (TicketId, Box<Attachment>) {
        self.buffer = None;
        (self.id, self.attachment.take().unwrap_or_default())
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        match &self.buffer {
            Some(Buffer::Own(buffer)) => buffer.do_send(Abandoned(self.id)),
            Some(Buffer::Shared(buffer)) => buffer.do_send(Abandoned(self.id)),
            None => {}
        }
    }
}
