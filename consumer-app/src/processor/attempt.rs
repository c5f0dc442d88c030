//! One handler call, from its start to a success, a retry, a skip, a dead letter or a stop.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::coop;
use tracing::{Instrument, Span, warn};

use super::dead_letter::{AnySink, summary};
use super::delivery::Received;
use super::error::{Mark, Outage, Unavailable};
use super::outage_log::Line;
use super::queue::Job;
use super::scheduler::{Outcome, Work};
use super::settings::LastResort;
use super::shared::{Finish, Shared};
use super::time_slice::TimeSlice;
use super::{BoxError, DeadLetter, Delivery, Failure, ProcessorError, span};

/// Holds a slot. Dropping it returns the slot and leaves the records unfinished.
pub(super) struct Attempt {
    pub(super) shared: Arc<Shared>,
    /// `None` once settled.
    work: Option<Work<Arc<Received>>>,
    pub(super) first: Delivery,
    pub(super) span: Span,
}

fn delivery(job: &Job<Arc<Received>>) -> Delivery {
    Delivery {
        received: Arc::clone(&job.record),
        attempt: job.failures.saturating_add(1),
    }
}

impl Attempt {
    /// Cancel-safe.
    pub(super) async fn next(shared: &Arc<Shared>, slice: &mut TimeSlice) -> Self {
        let work = shared.next_work(slice).await;
        let mut attempt = Self {
            shared: Arc::clone(shared),
            first: delivery(&work.first),
            work: Some(work),
            span: Span::none(),
        };
        attempt.span = span::process(&attempt);
        attempt
    }

    pub(super) fn len(&self) -> usize {
        self.work.as_ref().map_or(0, |work| 1 + work.rest.len())
    }

    pub(super) fn deliveries(&self) -> impl Iterator<Item = Delivery> {
        let rest = self.work.iter().flat_map(|work| &work.rest).map(delivery);
        std::iter::once(self.first.clone()).chain(rest)
    }

    /// Calls a handler and acts on its result, for as long as each success finds another record ready.
    pub(super) async fn run<F, E>(mut self, handler: impl Fn(&Self) -> F, slice: &mut TimeSlice)
    where
        F: Future<Output = Result<(), E>>,
        E: Into<BoxError>,
    {
        loop {
            let mut has_waited = false;
            let call = async {
                let mut call = pin!(handler(&self));
                let result = poll_fn(|task| {
                    let poll = call.as_mut().poll(task);
                    has_waited |= poll.is_pending();
                    poll.map_err(Into::into)
                });
                result.await
            };
            match self
                .supervise(call, self.shared.settings.handler_timeout)
                .await
            {
                Some(Ok(())) => {}
                Some(Err(Failure::Error(error))) if error.is::<Unavailable>() => {
                    return self.shared.fail(ProcessorError::HandlerUnavailable(error));
                }
                Some(Err(failure)) => return self.fail(failure),
                None => return,
            }
            let now = actor_kit::now();
            if has_waited {
                slice.restart(now);
            }
            // A task that is about to yield takes no record, and `consume_budget` does not yield otherwise.
            let may_continue =
                coop::has_budget_remaining() && !slice.is_over(now, &self.shared.signal);
            let finished = self.work.take();
            self.work = self.shared.with(|state| {
                state.finish(finished?, Finish::Succeeded, now);
                may_continue.then(|| state.scheduler.start(now))?
            });
            let Some(work) = &self.work else { return };
            self.first = delivery(&work.first);
            self.span = span::process(&self);
            coop::consume_budget().await;
        }
    }

    /// Runs application code. Returns `None` if it was cancelled. Either way it has been dropped before the key is released.
    async fn supervise(
        &self,
        call: impl Future<Output = Result<(), BoxError>>,
        timeout: Option<Duration>,
    ) -> Option<Result<(), Failure>> {
        if self.first.is_cancelled() {
            return None;
        }
        // Built lazily, so a call that completes at once pays for neither the timer nor the cancellation.
        let interrupted = pin!(async {
            let expired = async {
                tokio::time::sleep(timeout?).await;
                // Checked here, because dropping the call ends its lookups.
                if self
                    .deliveries()
                    .any(|record| record.lookups().load(Ordering::Relaxed) > 0)
                {
                    let outage = Outage::new(
                        "handler_timeout expired while waiting for the schema registry",
                    );
                    return Some(Failure::Error(outage.into()));
                }
                timeout.map(Failure::TimedOut)
            };
            tokio::select! {
                biased;
                () = self.first.cancelled() => None,
                Some(failure) = expired => Some(Err(failure)),
            }
        });
        let raced = pin!(async {
            tokio::select! {
                biased;
                result = call => Some(result.map_err(Failure::Error)),
                result = interrupted => result,
            }
        });
        let caught = AssertUnwindSafe(raced.instrument(self.span.clone()))
            .catch_unwind()
            .await;
        caught.unwrap_or_else(|payload| Some(Err(Failure::panicked(&*payload))))
    }

    pub(super) fn finish(mut self, how: Finish) {
        if let Some(work) = self.work.take() {
            self.shared
                .with(|state| state.finish(work, how, actor_kit::now()));
        }
    }

    pub(super) fn fail(mut self, failure: Failure) {
        span::failed(&self.span, &failure);
        if self.first.is_cancelled() {
            return;
        }
        let (partition, offset, attempt) = (
            self.first.topic_partition().clone(),
            self.first.offset(),
            self.first.attempt,
        );
        let log = |action| warn!(%partition, offset, attempt, error = summary(&failure), "handler failed; {action}");
        if failure.mark() == Some(Mark::Outage) {
            match self
                .shared
                .with(|state| state.outage_log.failed(actor_kit::now()))
            {
                Some(Line::Call) => log("retrying with backoff until the outage ends"),
                Some(Line::Summary { failed_calls }) => warn!(
                    failed_calls,
                    %partition,
                    offset,
                    error = summary(&failure),
                    "handlers keep reporting an outage; probing with backoff until it ends"
                ),
                None => {}
            }
            return self.retry(Outcome::Outage);
        }
        if self.len() > 1 {
            log("retrying the records of the batch one by one");
            return self.retry(Outcome::Failed);
        }
        if let Some(work) = &mut self.work {
            work.first.failures = attempt;
        }
        if !failure.is_permanent() && attempt < self.shared.settings.max_attempts {
            log("retrying with backoff");
            return self.retry(Outcome::Failed);
        }
        match &self.shared.last_resort {
            // A delivery may be dropped before the application has seen it.
            LastResort::Skip if !matches!(failure, Failure::Dropped) => {
                log("skipping the record");
                self.finish(Finish::Skipped);
            }
            LastResort::Stop | LastResort::Skip => self.shared.fail(ProcessorError::RecordFailed {
                partition,
                offset,
                attempts: attempt,
                failure,
            }),
            LastResort::DeadLetter(sink) => {
                log("writing a dead letter");
                let (sink, runtime) = (Arc::clone(sink), self.shared.runtime.clone());
                runtime.spawn(self.write_dead_letter(sink, failure));
            }
        }
    }

    fn retry(mut self, outcome: Outcome) {
        let Some(work) = self.work.take() else { return };
        self.shared.with(|state| {
            state.totals.retries += 1;
            state.scheduler.settle(work, outcome, actor_kit::now());
        });
    }

    async fn write_dead_letter(self, sink: Arc<dyn AnySink>, failure: Failure) {
        let letter = DeadLetter {
            record: self.first.clone(),
            failure,
            group: self.shared.group().to_owned(),
        };
        match self
            .supervise(async { sink.write_boxed(letter).await }, None)
            .await
        {
            Some(Ok(())) => self.finish(Finish::DeadLettered),
            Some(Err(cause)) => self.shared.fail(ProcessorError::DeadLetterFailed {
                partition: self.first.topic_partition().clone(),
                offset: self.first.offset(),
                cause,
            }),
            None => {}
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            let Shared {
                settings, stopping, ..
            } = &*self.shared;
            // A stopping share group still starts records. These remain unacknowledged, so closing releases them.
            let outcome = if settings.is_share_group && stopping.initialized() {
                Outcome::Finished
            } else {
                Outcome::Abandoned
            };
            self.shared
                .with(|state| state.scheduler.settle(work, outcome, actor_kit::now()));
        }
    }
}
