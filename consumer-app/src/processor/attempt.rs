//! One handler call: its start, its timeout and its cancellation. [`failure`] decides what follows an error.

pub(crate) mod actor;
mod failure;
pub(crate) mod letters;
mod named;
pub(crate) mod outputs;
pub(crate) mod span;

use std::future::poll_fn;
use std::iter::once;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{select, select_all};
use processor_machine::{Contact, Finish, PendingRecord, Retry, RouteId, Work};
use producer_actor::{Message, ProduceError};
use tokio::task::coop;
use tracing::{Instrument, Span};

use crate::processor::model::{
    Assignment, BoxError, Delivery, Failure, Input, Outage, Received, Task,
};
use crate::processor::shared::time_slice::TimeSlice;
use crate::processor::shared::{Shared, State};

/// For how long the records of an interrupted call wait for the operator's request.
const WITHDRAWAL_DELAY: Duration = Duration::from_millis(100);

const REGISTRY_TIMEOUT: &str = "handler_timeout expired while waiting for the schema registry";

/// Holds a slot. Dropping it returns the slot and leaves the records unfinished.
pub(crate) struct Attempt {
    pub(crate) shared: Arc<Shared>,
    /// `None` once settled.
    work: Option<Work<Input>>,
    pub(crate) meter: Option<Meter>,
    pub(crate) first: Delivery,
    pub(crate) span: Span,
    task: Task,
}

/// A call's reservation in the rate limits. Dropping it reports that the handler has been entered.
pub(crate) struct Meter(Arc<Shared>, RouteId);

impl Drop for Meter {
    fn drop(&mut self) {
        self.0
            .with(|state| state.scheduler.entered(self.1, actor_kit::now()));
    }
}

/// The first record of a call that the scheduler has just handed out.
fn first_delivery(state: &State, work: &Work<Input>) -> Delivery {
    let received = work.first.record.clone().unwrap_or_else(|| {
        let (partition, record) = state.scheduler.packed(work).expect("it has no allocation");
        let assignment = Arc::clone(&state.assignments[partition]);
        Arc::new(Received::new(assignment, record.into()))
    });
    Delivery::after(work.first.failures, received)
}

fn poll_call<T, E: Into<BoxError>>(
    call: Pin<&mut Option<impl Future<Output = Result<T, E>>>>,
    task: &mut Context<'_>,
) -> Poll<Result<T, Failure>> {
    let poll = (call.as_pin_mut()).map_or(Poll::Pending, |call| call.poll(task));
    poll.map_err(|error| Failure::Error(error.into()))
}

impl Attempt {
    /// It must be dropped outside the lock.
    pub(crate) fn new(shared: &Arc<Shared>, state: &State, work: Work<Input>) -> Self {
        Self {
            shared: Arc::clone(shared),
            first: first_delivery(state, &work),
            work: Some(work),
            meter: None,
            span: Span::none(),
            task: Task::Handling,
        }
    }

    /// Waits for a free slot and a ready record. Cancel-safe.
    pub(crate) async fn next(shared: &Arc<Shared>, route: RouteId, slice: &mut TimeSlice) -> Self {
        loop {
            let now = slice.yield_if_over(&shared.signal).await;
            let start = |state: &mut State| {
                let work = state.scheduler.start(route, now)?;
                Some(Self::new(shared, state, work))
            };
            if let Some(mut attempt) = shared.with(start) {
                attempt.prepare_call();
                return attempt;
            }
            shared.work_ready[route.index()].notified().await;
            slice.restart(actor_kit::now());
        }
    }

    /// For a record that is given up between its attempts. It counts those that have failed, or one.
    pub(crate) fn without_call(shared: &Arc<Shared>, state: &State, work: Work<Input>) -> Self {
        let failures = work.first.failures;
        let mut attempt = Self::new(shared, state, work);
        attempt.first.attempt = failures.max(1);
        attempt.task = Task::Dismissal;
        attempt
    }

    fn prepare_call(&mut self) {
        if self.work.as_ref().is_some_and(Work::wants_workers) {
            self.shared.workers_wanted.notify_one();
        }
        let metered = self.work.as_ref().filter(|work| work.is_metered());
        self.meter = metered.map(|work| Meter(Arc::clone(&self.shared), work.route()));
        self.span = span::process(self);
    }

    pub(crate) fn len(&self) -> usize {
        self.work.as_ref().map_or(0, Work::len)
    }

    fn is_given_up_early(&self) -> bool {
        self.work.as_ref().is_some_and(Work::is_given_up_early)
    }

    pub(crate) fn deliveries(&self) -> impl Iterator<Item = Delivery> {
        let others = self.work.iter().flat_map(Work::jobs).skip(1);
        let delivery =
            |job: &PendingRecord<Input>| Some(Delivery::after(job.failures, job.record.clone()?));
        once(self.first.clone()).chain(others.filter_map(delivery))
    }

    fn records(&self) -> impl Iterator<Item = &Received> {
        let others = self.work.iter().flat_map(Work::jobs).skip(1);
        once(&*self.first.received).chain(others.filter_map(|job| job.record.as_deref()))
    }

    /// The assignment of the first record.
    fn assignment(&self) -> &Assignment {
        &self.first.received.assignment
    }

    /// The assignments of a sink's write, apart from that of its first record.
    pub(crate) fn other_assignments(&self) -> impl Iterator<Item = &Assignment> {
        let heads = self.work.iter().flat_map(Work::other_heads);
        heads.filter_map(|job| Some(&*job.record.as_ref()?.assignment))
    }

    fn is_cancelled(&self) -> bool {
        self.assignment().is_too_late_for(self.task)
            || self.other_assignments().any(Assignment::is_cancelled)
    }

    /// Reports to the breaker and the adaptive limit whether the call has used the dependency for a record whose index `counts`.
    pub(crate) fn note_contact(&mut self, has_waited: bool, counts: impl Fn(usize) -> bool) {
        let is_excluded = (self.records().enumerate())
            .all(|(index, record)| !counts(index) || record.is_excluded.load(Ordering::Relaxed));
        let Some(work) = &mut self.work else { return };
        work.set_contact(match (is_excluded, has_waited) {
            (true, _) => Contact::None,
            (false, true) => Contact::Likely,
            (false, false) => Contact::Unlikely,
        });
    }

    /// Calls a handler and acts on its result, for as long as each success finds another record ready.
    pub(crate) async fn run<F, E>(mut self, handler: impl Fn(&Self) -> F, slice: &mut TimeSlice)
    where
        F: Future<Output = Result<Vec<Message>, E>>,
        E: Into<BoxError>,
    {
        let route = self.assignment().route;
        let policy = self.shared.settings.policy_of(route);
        let timeout = policy.handler_timeout;
        let needs_contact = policy.has_breaker()
            || policy.target_call_time.is_some()
            || self.shared.settings.gives_up_when_full();

        let mut now = actor_kit::now();
        loop {
            let has_route = self.work.as_ref().is_some_and(Work::is_solo);
            // Other workers may have delayed this one at the lock, which says nothing about the handler.
            let entered = if has_route { now } else { actor_kit::now() };
            let mut has_waited = false;
            let result = {
                let (mut call, meter) = (pin!(None), self.meter.take());
                let first =
                    poll_fn(|task| Poll::Ready(self.enter(&handler, call.as_mut(), task))).await;
                drop(meter);
                match first {
                    Poll::Ready(result) => result,
                    Poll::Pending => {
                        has_waited = true;
                        if has_route {
                            self.shared.with(|state| state.scheduler.waited(route));
                        }
                        self.supervise(call, timeout, true).await
                    }
                }
            };
            if needs_contact {
                self.note_contact(has_waited, |_| true);
            }
            let outputs = match result {
                Some(Ok(outputs)) => outputs,
                Some(Err(Failure::Error(error))) => return self.returned_error(error),
                Some(Err(failure)) => return self.fail(failure),
                None => return self.interrupted(),
            };

            if !outputs.is_empty()
                && self.shared.started_producer().is_none()
                && self.shared.producer().await.is_err()
            {
                return self.cannot_write(ProduceError::Closed);
            }
            now = actor_kit::now();
            if has_waited {
                slice.restart(now);
            }
            // A task that is about to yield takes no record, and `consume_budget` does not yield otherwise.
            let may_continue =
                coop::has_budget_remaining() && !slice.is_over(now, &self.shared.signal);
            let mut is_same_turn = false;
            self.shared.between_calls(|state| {
                let Some(work) = self.work.take() else {
                    return false;
                };
                match has_waited {
                    true => state.scheduler.waited(route),
                    false => state.scheduler.returned_at_once(route, now - entered),
                }
                if may_continue {
                    state.scheduler.keep_turn(&work);
                }
                (self.shared).finish(state, work, Finish::Succeeded, &outputs, now);
                self.work = may_continue
                    .then(|| state.scheduler.start(route, now))
                    .flatten();
                if let Some(work) = &self.work {
                    is_same_turn = work.continues_turn();
                    let unused = Arc::get_mut(&mut self.first.received).filter(|_| is_same_turn);
                    match unused.zip(state.scheduler.packed(work)) {
                        Some((old, (_, record))) => {
                            (old.record, old.is_excluded) = (record.into(), false.into());
                            self.first.attempt = work.first.failures.saturating_add(1);
                        }
                        None => self.first = first_delivery(state, work),
                    }
                }
                is_same_turn
            });
            drop(outputs);
            if self.work.is_none() {
                return;
            }
            self.prepare_call();
            // Each yield can move the work to another thread, which costs as much as many short calls.
            if !is_same_turn {
                coop::consume_budget().await;
            }
        }
    }

    /// Calls the handler and polls it once, so that a call that completes at once pays for no supervision. A pending one is left in `call`.
    fn enter<F, T, E>(
        &self,
        handler: impl Fn(&Self) -> F,
        mut call: Pin<&mut Option<F>>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<T, Failure>>>
    where
        F: Future<Output = Result<T, E>>,
        E: Into<BoxError>,
    {
        if self.is_cancelled() {
            return Poll::Ready(None);
        }
        let _span = self.span.enter();
        let caught = catch_unwind(AssertUnwindSafe(|| {
            call.set(Some(handler(self)));
            let poll = poll_call(call.as_mut(), task);
            if poll.is_ready() {
                call.set(None);
            }
            poll
        }));
        caught
            .unwrap_or_else(|payload| Poll::Ready(Err(Failure::panicked(&*payload))))
            .map(Some)
    }

    /// Runs application code. Returns `None` if it was cancelled or interrupted. Either way it has been dropped before the key is released.
    ///
    /// `is_pending` says that this task has just polled the call. Another poll before its wake-up would defeat a `yield_now`.
    async fn supervise<T, E: Into<BoxError>>(
        &self,
        mut call: Pin<&mut Option<impl Future<Output = Result<T, E>>>>,
        timeout: Option<Duration>,
        mut is_pending: bool,
    ) -> Option<Result<T, Failure>> {
        let mut interrupted = pin!(async {
            let expired = async {
                tokio::time::sleep(timeout?).await;
                // Checked here, because dropping the call ends its lookups.
                let is_looking_up = |record: Delivery| record.lookups().load(Ordering::Relaxed) > 0;
                if self.deliveries().any(is_looking_up) {
                    return Some(Failure::Error(Outage::new(REGISTRY_TIMEOUT).into()));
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
            // `select!` polls no branch once the call has used up the task's budget. The skipped poll would then be the
            // one after the call's wake-up, and the call would never continue.
            let result = poll_fn(|task| {
                if !std::mem::take(&mut is_pending)
                    && let Poll::Ready(result) = poll_call(call.as_mut(), task)
                {
                    return Poll::Ready(Some(result));
                }
                // A call that uses up the budget in every poll must still time out.
                pin!(coop::unconstrained(interrupted.as_mut())).poll(task)
            })
            .await;
            // Dropping it runs application code too.
            call.set(None);
            result
        });
        let caught = AssertUnwindSafe(raced.instrument(self.span.clone()))
            .catch_unwind()
            .await;
        caught.unwrap_or_else(|payload| Some(Err(Failure::panicked(&*payload))))
    }

    /// Completes when one of the call's partitions is cancelled, or an operator gives one of its records up.
    async fn interruption(&self) {
        let own = pin!(self.interruption_of(self.assignment()));
        let watch = |other| Box::pin(self.interruption_of(other));
        let others: Vec<_> = self.other_assignments().map(watch).collect();
        if others.is_empty() {
            return own.await;
        }
        select(own, select_all(others)).await;
    }

    async fn interruption_of(&self, assignment: &Assignment) {
        let is_in_call = |offset| {
            self.records().any(|record| {
                record.offset() == offset && std::ptr::eq(&*record.assignment, assignment)
            })
        };
        assignment.interruption(self.task, is_in_call).await;
        // Cancelling a sink's write for a deleted topic would repeat the records of the other topics.
        if assignment.is_deleted() && self.assignments().any(|one| !one.is_deleted()) {
            std::future::pending().await
        }
    }

    /// Whether this is a sink's write of which only deleted topics are cancelled, so that its result counts for the others.
    fn outlasts_deletion(&self) -> bool {
        self.assignments().any(|one| !one.is_deleted())
            && self
                .assignments()
                .all(|one| one.is_deleted() || !one.is_cancelled())
    }

    fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        once(self.assignment()).chain(self.other_assignments())
    }

    /// Keeps the records from starting again until the operator's request has taken its own.
    fn interrupted(&mut self) {
        if !self.is_cancelled()
            && let Some(work) = &mut self.work
        {
            work.set_retry(Retry::After(WITHDRAWAL_DELAY));
        }
    }

    pub(crate) fn finish(mut self, how: Finish) {
        if let Some(work) = self.work.take() {
            let shared = &self.shared;
            shared.with(|state| shared.finish(state, work, how, &[], actor_kit::now()));
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            let (shared, now) = (&self.shared, actor_kit::now());
            shared.with(|state| state.scheduler.abandon(work, now));
        }
    }
}
