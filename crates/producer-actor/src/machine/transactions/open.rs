//! Transactions whose records arrive over time, from an application.

use std::collections::BTreeMap;
use std::time::Instant;

use kafka_types::TopicPartition;

use super::{Caller, Feed, Transactions, requests};
use crate::intake::Status;
use crate::machine::CallId;
use crate::machine::writer::Writer;
use crate::{AbortCause, InputOffset, Member, TransactionError};

/// How the application ends an open transaction.
#[derive(Debug)]
pub(crate) enum Ending {
    /// Commits the records, and the offsets of the inputs that this group member has read, if any.
    Commit(Option<(Member, BTreeMap<TopicPartition, InputOffset>)>),
    Abort(AbortCause),
}

impl Transactions {
    /// Whether an application's transaction is open, and can still commit further records.
    pub(in crate::machine) fn takes_records(&self) -> bool {
        self.active.as_ref().is_some_and(|active| {
            matches!(active.feed, Feed::Unused | Feed::Filling) && active.error.is_none()
        })
    }

    /// Starts the timeout of an application's transaction at its first record.
    pub(super) fn follow_records(&mut self, writer: &Writer) {
        if let Some(active) = &mut self.active
            && active.feed == Feed::Unused
        {
            active.started = writer.now;
            if writer.has_records() {
                active.feed = Feed::Filling;
            }
        }
    }

    /// Commits or aborts the application's transaction `call`. Once its commit has been requested,
    /// an abort has no effect.
    pub(in crate::machine) fn end(&mut self, writer: &mut Writer, call: CallId, ending: Ending) {
        self.follow_records(writer);
        // If the outcome of this transaction is unknown, its handle has now been dropped, and the
        // next one may begin.
        self.unsettled.take_if(|unsettled| *unsettled == call);
        // The transaction may not have begun yet, as when the future of `begin` is dropped.
        let requested = TransactionError::Aborted(AbortCause::Requested);
        self.dismiss(writer, &requested, |waiting, _| waiting == call);
        let is_open = self.takes_records();
        let Some(active) = self.active.as_mut().filter(|active| active.call == call) else {
            return;
        };
        if active.caller == Caller::WithoutDeadline {
            active.caller = Caller::BlockedSince(writer.now);
        }
        match ending {
            // The transaction has failed, or its commit has been requested.
            _ if !is_open => {}
            Ending::Abort(cause) => self.fail(writer, TransactionError::Aborted(cause)),
            Ending::Commit(inputs) => {
                let (member, offsets) = inputs.unzip();
                active.member = member;
                active.offsets = requests::by_identification(offsets.unwrap_or_default());
                let was_unused = active.feed == Feed::Unused;
                active.feed = Feed::Complete;
                // The brokers know nothing of an empty transaction, so it needs no request.
                if was_unused && active.offsets.is_empty() {
                    self.finish(writer);
                }
            }
        }
    }

    /// Adds to `status` what keeps transactions from advancing, and for how long it has.
    pub(in crate::machine) fn describe(&self, now: Instant, status: &mut Status) {
        status.fatal_error = self.stopped_by.as_ref().map(ToString::to_string);
        let retried = match (self.failing_since, &self.last_error) {
            (Some(since), Some(error)) => Some((now - since, error.to_string())),
            _ => None,
        };
        let failed = self.failed.as_ref().and_then(|streak| {
            let duration = streak.duration(now, self.is_active())?;
            Some((duration, streak.error.to_string()))
        });
        // The condition that has lasted longer is reported.
        status.transaction_error = retried.max(failed);
    }
}
