//! Decides what follows a failed call: a retry, a skip, a dead letter or a stop.

use std::sync::Arc;

use processor_machine::{Blame, Finish, Outcome, Retry};
use tracing::warn;

use super::named::errors_by_index;
use super::{Attempt, span};
use crate::processor::model::dead_letter::{DeadLetter, Destination, summary};
use crate::processor::model::error::{Failure, Mark, Named, ProcessorError};
use crate::processor::model::settings::LastResort;
use crate::processor::shared::completion::Outputs;
use crate::processor::shared::outage_log::Line;

impl Attempt {
    pub(crate) fn fail(mut self, mut failure: Failure) {
        span::failed(&self.span, &failure);
        if self.is_cancelled() {
            return;
        }
        if self.shared.settings.is_sink()
            && let Some(named) = failure.find::<Named>()
            && let Some(mut errors) = errors_by_index(named, self.len())
        {
            match errors.remove(&0) {
                Some(own) if self.len() == 1 => failure = own,
                first => {
                    errors.extend(first.map(|error| (0, error)));
                    return self.fail_named(errors, named.are_others_written, &summary(&failure));
                }
            }
        }
        let (mark, delay, error) = (failure.mark(), failure.delay(), summary(&failure));
        let (is_batch, now) = (self.len() > 1, actor_kit::now());
        let shared = Arc::clone(&self.shared);
        let (Some(work), received) = (&mut self.work, &self.first.received) else {
            return;
        };
        let (route, receipt) = (work.route(), work.first.receipt);
        let policy = shared.settings.policy_of(route);
        let deadline = policy
            .retry_for
            .filter(|_| !is_batch)
            .map(|limit| (limit, shared.settings.wall_time()));
        let (blame, is_last, time_left) = shared.with(|state| {
            let (scheduler, partition) = (&mut state.scheduler, &received.assignment.partition);
            scheduler.returned(work, now);
            scheduler.note_error(work, &error);
            let time_left = deadline.map(|(limit, now)| {
                let since = scheduler
                    .tracker(partition)
                    .and_then(|tracker| tracker.failing_since(receipt));
                limit.saturating_sub(now.since(since.unwrap_or(now)))
            });
            let is_last = mark == Some(Mark::Permanent)
                || self.first.attempt >= policy.max_attempts()
                || time_left.is_some_and(|left| left.is_zero() || delay > Some(left));
            let blame = match mark {
                Some(Mark::Outage) => Blame::Outage,
                Some(Mark::Permanent) => Blame::Record,
                None => scheduler.blame(work, is_last, now),
            };
            if let (Some(Mark::Outage), Some(delay)) = (mark, delay) {
                scheduler.hold(route, now + delay);
            }
            if let (Blame::Record, Some((_, now))) = (blame, deadline)
                && let Some(tracker) = scheduler.tracker(partition)
            {
                tracker.failed(receipt, now);
            }
            (blame, is_last, time_left)
        });
        let retry = match (delay, time_left) {
            // The hold delays this record too, and a resume can end it.
            (Some(delay), _) if mark == Some(Mark::Outage) => Retry::Within(delay),
            (Some(delay), _) => Retry::After(delay),
            (None, Some(left)) if blame == Blame::Record => Retry::Within(left),
            (None, _) => Retry::Backoff,
        };
        work.set_retry(retry);
        match blame {
            Blame::Outage => {
                self.log_outage(&error, mark.is_none());
                self.retry(Outcome::Outage);
            }
            _ if is_batch => {
                self.log(
                    &error,
                    match shared.settings.is_sink() {
                        true => "retrying the batch in halves",
                        false => "retrying the records of the batch one by one",
                    },
                );
                self.retry(Outcome::Failed);
            }
            Blame::Undecided => {
                self.log(
                    &error,
                    "retrying once other records have shown whether this is an outage",
                );
                self.retry(Outcome::Failed);
            }
            Blame::Record if is_last => self.give_up(failure, &error),
            _ => {
                work.first.failures = self.first.attempt;
                self.log(&error, "retrying with backoff");
                self.retry(Outcome::Failed);
            }
        }
    }

    pub(super) fn log(&self, error: &str, action: &str) {
        let (received, attempt) = (&self.first.received, self.first.attempt);
        let (partition, offset) = (&received.assignment.partition, received.offset());
        warn!(%partition, offset, attempt, error, "handler failed; {action}");
    }

    pub(super) fn log_outage(&self, error: &str, is_breaker: bool) {
        let received = &self.first.received;
        match self
            .shared
            .with(|state| state.outage_log.failed(actor_kit::now()))
        {
            Some(Line::Call) if is_breaker => {
                self.log(
                    error,
                    "the circuit breaker is open; retrying with backoff until a call succeeds",
                );
            }
            Some(Line::Call) => self.log(error, "retrying with backoff until the outage ends"),
            Some(Line::Summary { failed_calls }) => warn!(
                failed_calls,
                partition = %received.assignment.partition,
                offset = received.offset(),
                error,
                "handlers keep reporting an outage; probing with backoff until it ends"
            ),
            None => {}
        }
    }

    fn retry(mut self, outcome: Outcome) {
        let Some(work) = self.work.take() else { return };
        self.shared.with(|state| {
            state.totals.retries += 1;
            state.scheduler.settle(work, outcome, actor_kit::now());
        });
    }

    /// Gives up a record whose outputs the broker has rejected in a transaction.
    pub(crate) fn reject(self, failure: Failure) {
        let error = summary(&failure);
        self.give_up(failure, &error);
    }

    pub(crate) fn dead_letter_failed(self, cause: Failure) {
        self.shared.fail(ProcessorError::DeadLetterFailed {
            partition: self.first.received.assignment.partition.clone(),
            offset: self.first.received.offset(),
            cause,
        });
    }

    fn give_up(self, failure: Failure, error: &str) {
        let runtime = self.shared.runtime.clone();
        if let Some(letter) = self.begin_to_give_up(failure, error) {
            runtime.spawn(letter);
        }
    }

    /// Returns the write of the record's dead letter, if that is its last resort.
    pub(super) fn begin_to_give_up(
        self,
        failure: Failure,
        error: &str,
    ) -> Option<impl Future<Output = bool> + use<>> {
        let received = &self.first.received;
        match self
            .shared
            .settings
            .policy_of(received.assignment.route)
            .last_resort()
        {
            // A delivery may be dropped before the application has seen it.
            LastResort::Skip if !matches!(failure, Failure::Dropped) => {
                self.log(error, "skipping the record");
                self.finish(Finish::Skipped);
            }
            LastResort::Stop | LastResort::Skip => self.shared.fail(ProcessorError::RecordFailed {
                partition: received.assignment.partition.clone(),
                offset: received.offset(),
                attempts: self.first.attempt,
                failure,
            }),
            LastResort::DeadLetter(destination) => {
                self.log(error, "writing a dead letter");
                let destination = destination.clone();
                return Some(self.write_dead_letter(destination, failure));
            }
        }
        None
    }

    /// Returns whether the letter was written, or staged for a transaction.
    pub(crate) async fn write_dead_letter(
        mut self,
        destination: Destination,
        failure: Failure,
    ) -> bool {
        let letter = DeadLetter {
            record: self.first.clone(),
            failure,
            group: self.shared.group().to_owned(),
        };
        if let Destination::Topic(topic) = &destination
            && self.shared.completion.outputs() == Outputs::Staged
        {
            self.finish_with(Finish::DeadLettered, vec![letter.to_message(topic)]);
            return true;
        }
        let write = destination.write(&self.shared, letter);
        match self.supervise(write).await {
            Some(Ok(())) => {
                self.finish(Finish::DeadLettered);
                return true;
            }
            Some(Err(cause)) => self.dead_letter_failed(cause),
            None => self.interrupted(),
        }
        false
    }
}
