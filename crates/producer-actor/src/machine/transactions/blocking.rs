//! Limits how long an application waits in `begin`, `commit` and `abort`, as Java does with
//! `max.block.ms`.
//!
//! The call returns what is known by then. The machine continues to settle the transaction, and the
//! next one waits for that.
//!
//! A transaction is *settled* once it is known to have ended at its coordinator.

use std::time::Instant;

use super::{Step, TransactionCall, Transactions};
use crate::machine::writer::Writer;
use crate::machine::{CallId, Effect};
use crate::{AbortCause, FatalError, TransactionError, TransientCause};

/// The id of a call that has no caller. An application's transactions are numbered from 1.
const NO_CALL: CallId = CallId(0);

/// The state of the call that gets a transaction's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    /// The caller is a processor, or an application that has not ended the transaction yet.
    WithoutDeadline,
    /// An application waits in `commit` or `abort`. The time is that of the call, or of the latest
    /// acknowledgement of records or offsets.
    BlockedSince(Instant),
    /// The caller has its result.
    Returned,
}

impl Caller {
    /// Restarts the wait of a blocked caller, because a broker has acknowledged something.
    pub(super) const fn note_progress(&mut self, now: Instant) {
        if let Self::BlockedSince(since) = self {
            *since = now;
        }
    }
}

impl Transactions {
    /// When the pending `commit` or `abort`, or else the pending `begin`, has waited for too long.
    /// The calls of `begin` arrive one at a time.
    pub(super) fn blocked_until(&self, writer: &Writer) -> Option<Instant> {
        let caller = self.active.as_ref().map(|active| active.caller);
        let limit = writer.config.intake.max_transaction_block();
        match (caller, self.calls.back()) {
            // A slow link or a quota is no failure. The transaction's own timeout limits those
            // writes.
            (Some(Caller::BlockedSince(_)), _)
                if writer.has_records()
                    && writer.last_error().is_none()
                    && self.last_error.is_none() =>
            {
                None
            }
            (Some(Caller::BlockedSince(since)), _) => since.checked_add(limit),
            // The call may have waited for other tasks' transactions. That time counts only if they
            // have made no progress.
            (_, Some(&(_, TransactionCall::Open(called)))) => {
                let stalled_since = self.stalled_since?;
                called.max(stalled_since).checked_add(limit)
            }
            _ => None,
        }
    }

    /// Updates `stalled_since`, from which the wait of a `begin` counts.
    fn note_stall(&mut self, now: Instant) {
        self.stalled_since = match self.active.as_ref().map(|active| active.caller) {
            Some(Caller::BlockedSince(since)) => Some(since),
            // An application that keeps its transaction open causes no stall.
            Some(Caller::WithoutDeadline) => None,
            None if self.calls.is_empty() && self.unsettled.is_none() => None,
            // The producer is acquiring the id, or an earlier transaction is not over yet.
            Some(Caller::Returned) | None => self.stalled_since.or(Some(now)),
        };
    }

    /// Returns a result to the call that has waited for too long, if there is one.
    pub(super) fn unblock(&mut self, writer: &mut Writer) {
        self.note_stall(writer.now);
        let is_overdue = self
            .blocked_until(writer)
            .is_some_and(|until| until <= writer.now);
        if !is_overdue {
            return;
        }
        let after = writer.config.intake.max_transaction_block();
        let last = self.retried_error(writer).map(Box::new);
        if let Some(Caller::BlockedSince(_)) = self.active.as_ref().map(|active| active.caller) {
            // No EndTxn has been sent, so the transaction can still be aborted for certain.
            if self.step < Step::Commit {
                let cause = AbortCause::Transient(TransientCause::Blocked { after, last });
                self.fail(writer, TransactionError::Aborted(cause));
            }
            // The commit continues, and may succeed after the call has returned.
            let is_undecided = self.step == Step::Commit;
            self.report(writer, is_undecided.then_some(TransactionError::Unknown));
        } else if let Some((call, _)) = self.calls.pop_back() {
            // The acquisition of the id continues, so that the health reports its failure for as
            // long as that lasts.
            if self.calls.is_empty() {
                self.calls.push_back((NO_CALL, TransactionCall::Session));
            }
            // After `Aborted`, a caller would expect its consumer to deliver the polled records
            // again.
            let error = TransactionError::Fatal(FatalError::BeginTimedOut { after, last });
            writer.effects.push(Effect::completed(call, Err(error)));
        }
    }
}
