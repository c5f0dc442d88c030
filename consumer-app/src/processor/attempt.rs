//! One handler call: its start, its timeout and its cancellation. [`failure`] decides what follows an error.

mod failure;
mod outputs;

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use producer_actor::Message;
use tokio::task::coop;
use tracing::{Instrument, Span};

use super::assignment::Assignment;
use super::control::WITHDRAWAL_INTERVAL;
use super::delivery::Received;
use super::error::{Outage, Unavailable};
use super::queue::Job;
use super::scheduler::{Outcome, Retry, RouteId, Work};
use super::shared::{Finish, Shared};
use super::time_slice::TimeSlice;
use super::{BoxError, Delivery, Failure, ProcessorError, span};

/// Holds a slot. Dropping it returns the slot and leaves the records unfinished.
pub(super) struct Attempt {
    pub(super) shared: Arc<Shared>,
    /// `None` once settled.
    work: Option<Work<Arc<Received>>>,
    pub(super) meter: Option<Meter>,
    pub(super) first: Delivery,
    pub(super) span: Span,
}

/// A call's reservation in the rate limits. Dropping it reports that the handler has been entered.
pub(super) struct Meter(Arc<Shared>, RouteId);

impl Drop for Meter {
    fn drop(&mut self) {
        self.0
            .with(|state| state.scheduler.entered(self.1, actor_kit::now()));
    }
}

fn delivery(job: &Job<Arc<Received>>) -> Delivery {
    Delivery {
        received: Arc::clone(&job.record),
        attempt: job.failures.saturating_add(1),
    }
}

impl Attempt {
    pub(super) fn new(shared: &Arc<Shared>, work: Work<Arc<Received>>) -> Self {
        Self {
            shared: Arc::clone(shared),
            first: delivery(&work.first),
            work: Some(work),
            meter: None,
            span: Span::none(),
        }
    }

    /// Cancel-safe.
    pub(super) async fn next(shared: &Arc<Shared>, route: RouteId, slice: &mut TimeSlice) -> Self {
        let mut attempt = Self::new(shared, shared.next_work(route, slice).await);
        attempt.prepare_call();
        attempt
    }

    /// For a record that is given up between its attempts. It counts those that have failed, or one.
    pub(super) fn without_call(shared: &Arc<Shared>, work: Work<Arc<Received>>) -> Self {
        let failures = work.first.failures;
        let mut attempt = Self::new(shared, work);
        attempt.first.attempt = failures.max(1);
        attempt
    }

    fn prepare_call(&mut self) {
        let metered = self.work.as_ref().filter(|work| work.is_metered());
        self.meter = metered.map(|work| Meter(Arc::clone(&self.shared), work.route()));
        self.span = span::process(self);
    }

    pub(super) fn len(&self) -> usize {
        self.work.as_ref().map_or(0, Work::len)
    }

    pub(super) fn deliveries(&self) -> impl Iterator<Item = Delivery> {
        self.work.iter().flat_map(Work::jobs).map(delivery)
    }

    /// The assignments of a sink's write, apart from that of its first record.
    pub(super) fn other_assignments(&self) -> impl Iterator<Item = &Assignment> {
        let heads = self.work.iter().flat_map(Work::other_heads);
        heads.map(|job| &*job.record.assignment)
    }

    fn is_cancelled(&self) -> bool {
        self.first.is_cancelled() || self.other_assignments().any(Assignment::is_cancelled)
    }

    /// Calls a handler and acts on its result, for as long as each success finds another record ready.
    pub(super) async fn run<F, E>(mut self, handler: impl Fn(&Self) -> F, slice: &mut TimeSlice)
    where
        F: Future<Output = Result<Vec<Message>, E>>,
        E: Into<BoxError>,
    {
        let route = self.first.received.assignment.route;
        let timeout = self.shared.settings.policy_of(route).handler_timeout;
        loop {
            let (mut has_waited, mut meter) = (false, self.meter.take());
            let call = async {
                let mut call = pin!(handler(&self));
                let result = poll_fn(|task| {
                    let poll = call.as_mut().poll(task);
                    meter = None;
                    has_waited |= poll.is_pending();
                    poll.map_err(Into::into)
                });
                result.await
            };
            let mut outputs = match self.supervise(call, timeout).await {
                Some(Ok(outputs)) => outputs,
                Some(Err(Failure::Error(error))) if error.is::<Unavailable>() => {
                    return self.shared.fail(ProcessorError::HandlerUnavailable(error));
                }
                Some(Err(failure)) => return self.fail(failure),
                None => return self.interrupted(),
            };
            if !outputs.is_empty() && !self.shared.settings.is_transactional() {
                // Boxed, so that the workers of other entry points stay small.
                let Some(written) =
                    Box::pin(self.write_outputs(std::mem::take(&mut outputs))).await
                else {
                    return;
                };
                (self, has_waited) = (written, true);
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
                state.finish_with(finished?, Finish::Succeeded, outputs, now);
                may_continue.then(|| state.scheduler.start(route, now))?
            });
            let Some(work) = &self.work else { return };
            self.first = delivery(&work.first);
            self.prepare_call();
            coop::consume_budget().await;
        }
    }

    /// Runs application code. Returns `None` if it was cancelled or interrupted. Either way it has been dropped before the key is released.
    async fn supervise<T>(
        &self,
        call: impl Future<Output = Result<T, BoxError>>,
        timeout: Option<Duration>,
    ) -> Option<Result<T, Failure>> {
        if self.is_cancelled() {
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
                () = self.interruption() => None,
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

    /// Completes when one of the call's partitions is cancelled, or an operator gives one of its records up.
    async fn interruption(&self) {
        let own = self.interruption_of(&self.first.received.assignment);
        let others = self
            .other_assignments()
            .map(|other| self.interruption_of(other));
        let others: Vec<_> = others.map(Box::pin).collect();
        if others.is_empty() {
            own.await;
        } else {
            tokio::select! {
                biased;
                () = own => {}
                _ = select_all(others) => {}
            }
        }
    }

    async fn interruption_of(&self, assignment: &Assignment) {
        let is_in_call = |offset| {
            let mut records = self.work.iter().flat_map(Work::jobs).map(|job| &job.record);
            records.any(|record| {
                record.offset() == offset && std::ptr::eq(&*record.assignment, assignment)
            })
        };
        assignment.interruption(is_in_call).await;
    }

    /// Keeps the records from starting again until the operator's request has taken its own.
    fn interrupted(&mut self) {
        if !self.is_cancelled()
            && let Some(work) = &mut self.work
        {
            work.set_retry(Retry::After(WITHDRAWAL_INTERVAL * 10));
        }
    }

    pub(super) fn finish(self, how: Finish) {
        self.finish_with(how, Vec::new());
    }

    fn finish_with(mut self, how: Finish, outputs: Vec<Message>) {
        if let Some(work) = self.work.take() {
            self.shared
                .with(|state| state.finish_with(work, how, outputs, actor_kit::now()));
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
                Outcome::GivenUp
            } else {
                Outcome::Abandoned
            };
            self.shared
                .with(|state| state.scheduler.settle(work, outcome, actor_kit::now()));
        }
    }
}
