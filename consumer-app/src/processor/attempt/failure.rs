//! Carries out the scheduler's verdict on a failed call: a retry, a skip, a dead letter or a stop.

use processor_machine::{Fault, Finish, Mark, Next};
use tracing::{debug, warn};

use super::letters::Letter;
use super::named::errors_by_index;
use super::{Attempt, span};
use crate::processor::model::{
    BoxError, Failure, HandlerKind, LastResort, Named, ProcessorError, ReplyDropped, Unavailable,
    summary,
};
use crate::processor::shared::outage_log::Line;

pub(super) const UNTIL_OUTAGE_ENDS: &str = "retrying with backoff until the outage ends";
const UNTIL_BREAKER_CLOSES: &str =
    "the circuit breaker is open; retrying with backoff until a call succeeds";

impl Attempt {
    /// Separates the handler's own errors from those of the adapters for actors and services.
    pub(super) fn returned_error(self, error: BoxError) {
        if error.is::<Unavailable>() {
            self.shared.fail(ProcessorError::HandlerUnavailable(error));
        } else if error.is::<ReplyDropped>() {
            self.fail(Failure::Dropped);
        } else {
            self.fail(Failure::Error(error));
        }
    }

    pub(crate) fn fail(mut self, mut failure: Failure) {
        span::failed(&self.span, &failure);
        if self.is_cancelled() && !self.outlasts_deletion() {
            return;
        }
        let kind = self.shared.settings.kind_of(self.assignment().route);
        if matches!(kind, HandlerKind::Batch(_) | HandlerKind::Sink(..))
            && let Some(named) = failure.find::<Named>()
            && let Some(mut errors) = errors_by_index(named, self.len())
        {
            // A sink's outage that names its record concerns no other, even if the write has no other.
            let is_local = |own: &Failure| kind.is_sink() && own.mark() == Some(Mark::Outage);
            match errors.remove(&0) {
                Some(own) if self.len() == 1 && !is_local(&own) => failure = own,
                first => {
                    errors.extend(first.map(|error| (0, error)));
                    return self.fail_named(errors, named.are_others_written, &summary(&failure));
                }
            }
        }
        let (error, at) = (summary(&failure), self.shared.settings.wall_time());
        let mut fault = Fault::new(&error, failure.mark(), failure.delay(), at);
        fault.strain = failure.strain();
        fault.is_dropped = matches!(failure, Failure::Dropped);
        let Some(work) = self.work.take() else { return };
        let verdict = self.shared.with(|state| {
            let verdict = state.scheduler.failed(work, fault, actor_kit::now());
            state.totals.retries += u64::from(verdict.next != Next::GiveUp);
            verdict
        });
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
        let (received, attempt) = (&self.first.received, self.first.attempt);
        let (partition, offset) = (&received.assignment.partition, received.offset());
        warn!(%partition, offset, attempt, error, "handler failed; {action}");
    }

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

    pub(crate) fn dead_letter_failed(self, cause: Failure) {
        self.shared.fail(ProcessorError::DeadLetterFailed {
            partition: self.assignment().partition.clone(),
            offset: self.first.received.offset(),
            cause,
        });
    }

    pub(crate) fn give_up(self, failure: Failure) {
        if let Some(letter) = self.begin_to_give_up(failure) {
            letter.post();
        }
    }

    /// Returns the record's dead letter, if that is its last resort.
    pub(super) fn begin_to_give_up(self, failure: Failure) -> Option<Letter> {
        let (received, error) = (&self.first.received, &summary(&failure));
        let policy = self.shared.settings.policy_of(received.assignment.route);
        let why = match self.is_given_up_early() {
            true => " early, because failed records have filled the partition",
            false => "",
        };
        match policy.last_resort() {
            // A delivery may be dropped before the application has seen it.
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
