//! Transactions whose records arrive over time, as parcels.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::{Active, Caller, Feed, Job, Step, Transactions, requests};
use crate::intake::Status;
use crate::machine::writer::{Scope, Writer};
use crate::machine::{CallId, Effect, Protocol};
use crate::{AbortCause, InputOffset, Member, TransactionError};

/// How the application ends an open transaction.
#[derive(Debug)]
pub(crate) enum Ending {
    Commit(Option<(Member, BTreeMap<TopicPartition, InputOffset>)>),
    Abort(AbortCause),
}

impl Transactions {
    pub(in crate::machine) fn open(&mut self, now: Instant, call: CallId) {
        self.calls.push_back((call, Job::Open(now)));
    }

    pub(super) fn begin_open(&mut self, now: Instant, writer: &mut Writer, call: CallId) -> bool {
        self.active = Some(Active::new(call, Feed::Unused, now));
        writer.scope = match self.session.map(|session| session.protocol) {
            Some(Protocol::V2) => Scope::Any,
            _ => Scope::Announced(BTreeSet::new()),
        };
        writer.throttle_time = Duration::ZERO;
        writer.set_session(self.session);
        writer.effects.push(Effect::Opened(call));
        self.enter(Step::Open)
    }

    pub(in crate::machine) fn takes_parcels(&self) -> bool {
        self.active.as_ref().is_some_and(|active| {
            matches!(active.feed, Feed::Unused | Feed::Parcels) && active.error.is_none()
        })
    }

    /// Starts the timeout at the first parcel, and aborts when one has expired.
    pub(super) fn follow_parcels(&mut self, now: Instant, writer: &mut Writer) {
        if let Some(active) = self
            .active
            .as_mut()
            .filter(|active| active.feed == Feed::Unused)
        {
            active.started = now;
            if writer.has_calls() {
                active.feed = Feed::Parcels;
            }
        }
        if std::mem::take(&mut writer.has_expired) {
            let cause = AbortCause::Incomplete(
                "a record was not acknowledged within delivery.timeout.ms or the timeout of close"
                    .into(),
            );
            self.fail(writer, TransactionError::Aborted(cause));
        }
    }

    /// Must follow an `advance` that has seen all parcels of the transaction. A commit that has been requested continues.
    pub(in crate::machine) fn end(
        &mut self,
        now: Instant,
        writer: &mut Writer,
        call: CallId,
        ending: Ending,
    ) {
        self.unsettled.take_if(|unsettled| *unsettled == call);
        if self.calls.iter().any(|(waiting, _)| *waiting == call) {
            self.cancel(call);
            return writer.effects.push(Effect::CompleteTransaction(
                call,
                Err(TransactionError::Aborted(AbortCause::Requested)),
            ));
        }
        let is_open = self.takes_parcels();
        let Some(active) = self.active.as_mut().filter(|active| active.call == call) else {
            return;
        };
        if active.caller == Caller::WithoutDeadline {
            active.caller = Caller::BlockedSince(now);
        }
        match ending {
            _ if !is_open => {}
            Ending::Abort(cause) => self.fail(writer, TransactionError::Aborted(cause)),
            Ending::Commit(inputs) => {
                let (member, offsets) = inputs.unzip();
                (active.member, active.offsets) = (
                    member,
                    requests::by_identification(offsets.unwrap_or_default()),
                );
                if std::mem::replace(&mut active.feed, Feed::Complete) == Feed::Unused
                    && active.offsets.is_empty()
                {
                    self.finish(writer);
                }
            }
        }
    }

    /// What keeps transactions from advancing, and for how long it has.
    pub(in crate::machine) fn describe(&self, now: Instant, status: &mut Status) {
        status.fatal_error = self.stopped_by.as_ref().map(ToString::to_string);
        status.transaction_error = self
            .failing_since
            .zip(self.last_error.as_ref())
            .map(|(since, error)| (now - since, error.to_string()));
    }
}
