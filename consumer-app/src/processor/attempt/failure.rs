//! Carries out the scheduler's verdict on a failed call: a retry, a skip, a dead letter or a stop.
//!
//! A record is *given up* when no retry follows. Its handler's *last resort* is the setting that
//! then chooses the skip, the dead letter or the stop. An error's *mark* says whether it is
//! `Permanent` or an outage. A *sink* is the handler of `run_sink`.

use std::collections::btree_map::Entry;

use processor_machine::{Fault, Finish, Mark, Next};
use tracing::{debug, warn};

use super::bad_records::errors_by_index;
use super::letters::Letter;
use super::{Attempt, span};
use crate::processor::model::{
    BadRecordList, BoxError, Failure, HandlerKind, LastResort, ProcessorError, ReplyDropped,
    Unavailable, summary,
};
use crate::processor::shared::outage_log::Line;

pub(super) const UNTIL_OUTAGE_ENDS: &str = "retrying with backoff until the outage ends";
const UNTIL_BREAKER_CLOSES: &str =
    "the circuit breaker is open; retrying with backoff until a call succeeds";

impl Attempt {
    /// Acts on the error that a call has returned. The adapters for actors and services have two
    /// errors of their own: `Unavailable` stops the processor, because no call can succeed, and
    /// `ReplyDropped` is a failure for which the record is never skipped.
    pub(super) fn returned_error(self, error: BoxError) {
        if error.is::<Unavailable>() {
            self.shared.fail(ProcessorError::HandlerUnavailable(error));
        } else if error.is::<ReplyDropped>() {
            self.fail(Failure::Dropped);
        } else {
            self.fail(Failure::Error(error));
        }
    }

    /// Reports a failed call to the scheduler, and carries out its verdict.
    pub(crate) fn fail(mut self, mut failure: Failure) {
        span::failed(&self.first.span(), &failure);
        // The partition's next owner gets these records again, so the failure must not give them
        // up.
        if self.is_cancelled() && !self.outlasts_deletion() {
            return;
        }
        // A handler of several records can name the bad ones with `BadRecords`.
        let kind = self.shared.settings.kind_of(self.assignment().route);
        if matches!(kind, HandlerKind::Batch(_) | HandlerKind::Sink(..))
            && let Some(named) = failure.find::<BadRecordList>()
            && let Some(mut errors) = errors_by_index(named, self.len())
        {
            // An error that names the only record of a call counts as that call's error. The
            // exception is an outage that a sink reports for a named record: it concerns no other
            // record, whereas a failed write would suggest that the whole sink is down.
            let is_local_outage =
                |own: &Failure| kind.is_sink() && own.mark() == Some(Mark::Outage);
            if self.len() == 1
                && let Entry::Occupied(only) = errors.entry(0)
                && !is_local_outage(only.get())
            {
                failure = only.remove();
            } else {
                return self.fail_bad_records(errors, named.are_others_written, summary(&failure));
            }
        }
        let error = summary(&failure);
        let failed_at = self.shared.settings.wall_time();
        let mut fault = Fault::new(&error, failure.mark(), failure.delay(), failed_at);
        fault.strain = failure.strain();
        let policy = self.shared.settings.policy_of(self.assignment().route);
        fault.would_stop = matches!(
            (&failure, policy.last_resort()),
            (Failure::Dropped, LastResort::Skip)
        );
        self.forget_exclusions();
        let Some(work) = self.work.take() else { return };
        let verdict = self.shared.with(|state| {
            let verdict = state.scheduler.failed(work, fault, actor_kit::now());
            if verdict.next != Next::GiveUp {
                state.totals.retries += 1;
            }
            verdict
        });
        // The scheduler keeps the records that it retries, and returns only one that is given up.
        self.work = verdict.given_up;
        let action = match verdict.next {
            Next::GiveUp => return self.give_up(failure),
            Next::Outage => return self.log_outage(&error, UNTIL_OUTAGE_ENDS),
            Next::BreakerOpen => return self.log_outage(&error, UNTIL_BREAKER_CLOSES),
            // An adaptive limit keeps testing the capacity, so this is normal operation.
            Next::Overloaded => {
                return debug!(error, "handler is overloaded; retrying with backoff");
            }
            Next::InParts => "retrying the batch in halves",
            Next::AwaitEvidence => {
                "retrying once other records have shown whether this is an outage"
            }
            _ => "retrying with backoff",
        };
        self.log(&error, action);
    }

    pub(super) fn log(&self, error: &str, action: &str) {
        let received = &self.first.received;
        let attempt = self.first.attempt;
        let partition = &received.assignment.partition;
        let offset = received.offset();
        warn!(%partition, offset, attempt, error, "handler failed; {action}");
    }

    /// Logs a call that has met an outage, at the rate that the `OutageLog` allows.
    pub(super) fn log_outage(&self, error: &str, action: &str) {
        let received = &self.first.received;
        let now = actor_kit::now();
        match self.shared.with(|state| state.outage_log.failed(now)) {
            Some(Line::Call) => self.log(error, action),
            Some(Line::Summary(failed_calls)) => warn!(
                failed_calls,
                partition = %received.assignment.partition,
                offset = received.offset(),
                error,
                "handlers keep reporting an outage; probing with backoff until it ends"
            ),
            None => {}
        }
    }

    /// Stops the processor, because the record's dead letter cannot be written. The record stays
    /// unfinished.
    pub(crate) fn dead_letter_failed(self, cause: Failure) {
        self.shared.fail(ProcessorError::DeadLetterFailed {
            partition: self.assignment().partition.clone(),
            offset: self.first.received.offset(),
            cause,
        });
    }

    /// Applies the route's last resort to the record: a skip, a dead letter or a stop.
    pub(crate) fn give_up(self, failure: Failure) {
        if let Some(letter) = self.begin_to_give_up(failure) {
            letter.post();
        }
    }

    /// Skips the record or stops the processor. If the route's last resort is a dead letter
    /// instead, returns that letter for the caller to write.
    pub(super) fn begin_to_give_up(self, failure: Failure) -> Option<Letter> {
        let received = &self.first.received;
        let error = &summary(&failure);
        let policy = self.shared.settings.policy_of(received.assignment.route);
        let why = if self.is_given_up_early() {
            " early, because failed records have filled the partition"
        } else {
            ""
        };
        match policy.last_resort() {
            // A delivery can be dropped before the application has seen it. Skipping that record
            // would lose it, so the next arm stops the processor instead.
            LastResort::Skip if !matches!(failure, Failure::Dropped) => {
                self.log(error, &format!("skipping the record{why}"));
                self.finish(Finish::Skipped);
            }
            LastResort::Stop | LastResort::Skip => self.shared.fail(ProcessorError::RecordFailed {
                partition: received.assignment.partition.clone(),
                offset: received.offset(),
                attempts: self.first.attempt,
                failure,
            }),
            LastResort::DeadLetter(destination) => {
                self.log(error, &format!("writing a dead letter{why}"));
                let destination = destination.clone();
                return Some(Letter {
                    attempt: self,
                    destination,
                    failure,
                });
            }
        }
        None
    }
}
