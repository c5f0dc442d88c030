//! Chooses how a failed transaction is aborted, and decides whether the producer has been replaced.
//!
//! In protocol version 1, the markers of an EndTxn keep the producer's epoch. A leader that does
//! not verify partitions (KIP-890) therefore appends a late batch after the abort's marker, and the
//! producer's next marker commits that batch.
//!
//! ```text
//! Drain -> Abort -> AwaitMarkers                  version 2; Init follows if either fails
//! Drain -> Abort -> Init                          version 1; every write has its response
//! Drain -> CheckEpoch <-> Fence                   version 1; a write may still arrive
//!          CheckEpoch -> Probe -> Init
//! ```
//!
//! Like Java, `Drain` waits for the responses. If one is missing, `Fence` makes the coordinator
//! abort as it does at a timeout, with markers whose higher epoch rejects the late batch. That
//! request would also abort a successor's transaction, so `CheckEpoch` precedes each attempt.
//!
//! A *successor* is another instance that has acquired the transactional id. `Probe` repeats the
//! abort with the next epoch, to tell a successor from the coordinator's own abort.

use super::{Active, Evidence, Step, Transactions};
use crate::FatalError;
use crate::machine::writer::Writer;

impl Evidence {
    /// The first step of the abort; `None` while it waits for a batch in flight. `is_writing` says
    /// whether there is such a batch, and `may_wait` whether there is time to wait for it.
    pub(super) const fn after_drain(&self, is_writing: bool, may_wait: bool) -> Option<Step> {
        // No write needs a fence in two cases. Without a successful `Add` request, either the
        // protocol is version 2, whose markers have a higher epoch, or nothing was written. And a
        // commit follows the acknowledgement of every batch, so a leader recognizes a late copy by
        // its sequence number.
        if self.last_add.is_none() || self.may_have_ended {
            Some(Step::Abort)
        } else if self.lost_write || (is_writing && !may_wait) {
            Some(Step::CheckEpoch)
        } else if is_writing {
            None
        } else {
            Some(Step::Abort)
        }
    }
}

impl Transactions {
    /// Handles a newer epoch at the coordinator, which has either aborted the transaction or given
    /// the id to a successor.
    ///
    /// In version 2 an abort succeeds after a mere timeout, so its rejection is taken to mean a
    /// successor, as in Java. A coordinator that is being replaced can send the same rejection
    /// (`docs/compatibility.md`).
    ///
    /// In version 1 the coordinator rejects the old epoch in both cases. But its own abort leaves
    /// an aborted transaction at the next epoch, where a repeated abort succeeds and changes
    /// nothing. A successor has no such transaction, and it is two epochs ahead if it found ours
    /// open. InitProducerId would abort the successor's transaction, so it is sent only if ours may
    /// have been aborted and the next epoch may be the successor's.
    pub(super) fn fenced(&mut self, writer: &mut Writer) {
        // An exclusive id has no successor, so the producer requests a new epoch without naming its
        // own.
        if self.config.is_exclusive && !self.is_epoch_stale {
            self.is_epoch_stale = true;
            return self.start_init();
        }
        // The repeated abort names the previous epoch, so its rejection proves only that the
        // coordinator has moved on. As in Java, the next transaction shows a successor.
        if self.step == Step::AwaitMarkers {
            return self.finish(writer);
        }
        if self.is_v1()
            && let Some(Active { evidence, .. }) = &mut self.active
            && !evidence.has_probed
        {
            let is_aborting = matches!(self.step, Step::Abort | Step::CheckEpoch);
            // The transaction was open, and no EndTxn of this producer can have ended it.
            let stayed_open = evidence.opened && !evidence.may_have_ended;
            // Besides the timeout, a delayed InitProducerId of our own makes the coordinator abort.
            let may_have_been_open = evidence.may_have_opened || evidence.lost_response;
            let can_probe = if is_aborting {
                stayed_open
            } else {
                may_have_been_open
            };
            if can_probe {
                evidence.has_probed = true;
                // Outside the abort, the rejected request is InitProducerId, and the next epoch may
                // be a successor's.
                evidence.may_share_epoch = !is_aborting;
                self.enter(Step::Probe);
                return;
            }
            // The responses fit both a timeout and a successor. Only InitProducerId can tell which
            // it was.
            if is_aborting && may_have_been_open {
                return self.start_init();
            }
        }
        self.stop_permanently(writer, FatalError::Fenced);
    }
}
