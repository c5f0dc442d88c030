//! One handler call: its start, its timeout and its cancellation. [`failure`] decides what follows
//! an error.
//!
//! A *worker* is a task that makes the calls of one *route*, which is a set of topics with one
//! handler. A *slot* is the right to run one of the route's concurrent calls. While calls are very
//! short and never wait, a partition keeps its *turn*: one worker runs many of its records in a
//! row, and no other call of the route starts. Such a call is *solo*. A *sink* is a handler whose
//! calls, or *writes*, can have records of several partitions. A partition is *cancelled* when this
//! member stops handling it, as at the end of a revocation.

pub(crate) mod actor;
mod bad_records;
mod failure;
pub(crate) mod letters;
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

use crate::processor::model::delivery::CallSpan;
use crate::processor::model::{
    Assignment, BoxError, Delivery, Failure, Input, Outage, Received, Task,
};
use crate::processor::shared::time_slice::TimeSlice;
use crate::processor::shared::{Shared, State};

/// How long the records of an interrupted call are kept from starting again, so that the operator's
/// `skip` or `dead_letter` can withdraw its record first.
const WITHDRAWAL_DELAY: Duration = Duration::from_millis(100);

const REGISTRY_TIMEOUT: &str = "handler_timeout expired while waiting for the schema registry";

/// One call of a handler, with its records. An attempt holds a slot of its route. Dropping an
/// attempt before its result has been reported returns the slot and leaves the records unfinished.
pub(crate) struct Attempt {
    pub(crate) shared: Arc<Shared>,
    /// The call's records and slot; `None` once they have been returned to the scheduler.
    work: Option<Work<Input>>,
    /// `None` if no rate limit applies, or once the handler has been entered.
    pub(crate) meter: Option<Meter>,
    /// The call's first record, which is its only one unless the handler takes batches.
    pub(crate) first: Delivery,
    /// Keeps the call's span open; `None` if no subscriber wants it.
    span: Option<Arc<Span>>,
    /// Whether a handler or an operator acts on the record, which decides when a revocation ends
    /// the attempt.
    task: Task,
}

/// A call's reservation in the rate limits. Dropping it reports that the handler has been entered.
pub(crate) struct Meter {
    shared: Arc<Shared>,
    route: RouteId,
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.shared
            .with(|state| state.scheduler.entered(self.route, actor_kit::now()));
    }
}

/// The first record of a call that the scheduler has just handed out.
fn first_delivery(state: &State, work: &Work<Input>) -> Delivery {
    let received = work.first.record.clone().unwrap_or_else(|| {
        // A small record has no allocation of its own. The scheduler keeps it *packed* in a buffer
        // with others, from which each call copies it.
        let (partition, record) = state.scheduler.packed(work).expect("it has no allocation");
        let assignment = Arc::clone(&state.assignments[partition]);
        Arc::new(Received::new(assignment, record.into()))
    });
    Delivery::after(work.first.failures, received)
}

/// Polls the handler's future. A call that has already been dropped stays pending.
fn poll_call<T, E: Into<BoxError>>(
    call: Pin<&mut Option<impl Future<Output = Result<T, E>>>>,
    task: &mut Context<'_>,
) -> Poll<Result<T, Failure>> {
    let Some(call) = call.as_pin_mut() else {
        return Poll::Pending;
    };
    call.poll(task)
        .map_err(|error| Failure::Error(error.into()))
}

impl Attempt {
    /// The caller holds the scheduler's lock. The attempt must be dropped after that lock has been
    /// released, because its `Drop` takes the lock too.
    pub(crate) fn new(shared: &Arc<Shared>, state: &State, work: Work<Input>) -> Self {
        Self {
            shared: Arc::clone(shared),
            first: first_delivery(state, &work),
            work: Some(work),
            meter: None,
            span: None,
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

    /// An attempt for a record that an operator gives up while no handler has it. The record's
    /// attempt number is the count of its failed calls, and at least 1.
    pub(crate) fn without_call(shared: &Arc<Shared>, state: &State, work: Work<Input>) -> Self {
        let failures = work.first.failures;
        let mut attempt = Self::new(shared, state, work);
        attempt.first.attempt = failures.max(1);
        attempt.task = Task::Dismissal;
        attempt
    }

    /// Does the part of a call's start that must happen outside the scheduler's lock.
    fn prepare_call(&mut self) {
        if self.work.as_ref().is_some_and(Work::wants_workers) {
            self.shared.workers_wanted.notify_one();
        }
        let metered = self.work.as_ref().filter(|work| work.is_metered());
        self.meter = metered.map(|work| Meter {
            shared: Arc::clone(&self.shared),
            route: work.route(),
        });
        self.span = span::process(self).map(Arc::new);
        if let Some(span) = &self.span {
            self.first.span = CallSpan::of(span);
        }
    }

    /// The number of records in the call.
    pub(crate) fn len(&self) -> usize {
        self.work.as_ref().map_or(0, Work::len)
    }

    /// Whether `give_up_when_full` gives the record up although it has attempts left.
    fn is_given_up_early(&self) -> bool {
        self.work.as_ref().is_some_and(Work::is_given_up_early)
    }

    /// All records of the call, as the handler receives them.
    pub(crate) fn deliveries(&self) -> impl Iterator<Item = Delivery> {
        let others = self.work.iter().flat_map(Work::jobs).skip(1);
        let others = others.filter_map(|pending: &PendingRecord<Input>| {
            let received = pending.record.clone()?;
            let mut delivery = Delivery::after(pending.failures, received);
            delivery.span = self.first.span.clone();
            Some(delivery)
        });
        once(self.first.clone()).chain(others)
    }

    /// Like `deliveries`, without cloning the records.
    fn records(&self) -> impl Iterator<Item = &Received> {
        let others = self.work.iter().flat_map(Work::jobs).skip(1);
        let others = others.filter_map(|pending| pending.record.as_deref());
        once(&*self.first.received).chain(others)
    }

    /// The assignment of the first record.
    fn assignment(&self) -> &Assignment {
        &self.first.received.assignment
    }

    /// The assignments of the other partitions in a sink's write; see [`Self::assignment`] for the
    /// first.
    pub(crate) fn other_assignments(&self) -> impl Iterator<Item = &Assignment> {
        let heads = self.work.iter().flat_map(Work::other_heads);
        heads.filter_map(|pending| {
            let received = pending.record.as_ref()?;
            Some(&*received.assignment)
        })
    }

    /// Whether it is too late for this attempt in one of its partitions.
    fn is_cancelled(&self) -> bool {
        self.assignment().is_too_late_for(self.task)
            || self.other_assignments().any(Assignment::is_cancelled)
    }

    /// Notes whether the call has used the handler's dependency, for the circuit breaker and the
    /// adaptive limit. Only the records whose index `counts` are considered. A call that has waited
    /// has probably used the dependency, unless the handler has excluded all those records.
    pub(crate) fn note_contact(&mut self, has_waited: bool, counts: impl Fn(usize) -> bool) {
        let are_all_excluded = self
            .records()
            .enumerate()
            .filter(|(index, _)| counts(*index))
            .all(|(_, record)| record.is_excluded.load(Ordering::Relaxed));
        let Some(work) = &mut self.work else { return };
        let contact = if are_all_excluded {
            Contact::None
        } else if has_waited {
            Contact::Likely
        } else {
            Contact::Unlikely
        };
        work.set_contact(contact);
    }

    /// Undoes `exclude_from_breaker` for the records' next call. A record with its own allocation
    /// would otherwise keep that mark.
    fn forget_exclusions(&self) {
        for record in self.records() {
            record.is_excluded.store(false, Ordering::Relaxed);
        }
    }

    /// Calls the handler and acts on its result. After a success, the worker takes the route's next
    /// ready record under the same lock, and continues with that record. Returns after a failure or
    /// an interruption, when no record can start, or when the worker must yield.
    pub(crate) async fn run<F, E>(mut self, handler: impl Fn(&Self) -> F, slice: &mut TimeSlice)
    where
        F: Future<Output = Result<Vec<Message>, E>>,
        E: Into<BoxError>,
    {
        let route = self.assignment().route;
        let policy = self.shared.settings.policy_of(route);
        let timeout = policy.handler_timeout;
        // These settings need to know whether a call has used the handler's dependency, and so does
        // the retry budget if the handler excludes records. Otherwise `note_contact` is not called,
        // and every call counts as having used it.
        let needs_contact = policy.has_breaker()
            || policy.target_call_time.is_some()
            || self.shared.settings.gives_up_when_full()
            || self.assignment().has_exclusions();

        let mut now = actor_kit::now();
        loop {
            // A solo call keeps the route's other calls from starting, until it returns or waits.
            let is_solo = self.work.as_ref().is_some_and(Work::is_solo);
            // Other workers may have delayed this one at the lock. That time is not the handler's,
            // so the clock is read again unless the call is solo.
            let entered = if is_solo { now } else { actor_kit::now() };
            let mut has_waited = false;
            let result = {
                let mut call = pin!(None);
                let meter = self.meter.take();
                let first_poll =
                    poll_fn(|task| Poll::Ready(self.enter(&handler, call.as_mut(), task))).await;
                // The rate limits count the call from the moment at which the handler was entered.
                drop(meter);
                match first_poll {
                    Poll::Ready(result) => result,
                    Poll::Pending => {
                        has_waited = true;
                        if is_solo {
                            // This ends the turn, so that other calls can start during the wait.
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

            // The producer starts with the first output.
            if !outputs.is_empty()
                && self.shared.started_producer().is_none()
                && self.shared.producer().await.is_err()
            {
                return self.cannot_write(ProduceError::Closed);
            }
            now = actor_kit::now();
            if has_waited {
                // The call has yielded the thread, so a new time slice begins.
                slice.restart(now);
            }
            // A worker that is about to yield takes no further record. `consume_budget` below
            // yields only when tokio's budget is spent, so it cannot delay a record that is taken
            // here.
            let may_continue =
                coop::has_budget_remaining() && !slice.is_over(now, &self.shared.signal);
            let mut is_same_turn = false;
            // Under one lock, the worker finishes this call and starts the next.
            self.shared.between_calls(|state| {
                let Some(work) = self.work.take() else {
                    return false;
                };
                if has_waited {
                    state.scheduler.waited(route);
                } else {
                    // The scheduler decides from these durations whether calls may be solo.
                    state.scheduler.returned_at_once(route, now - entered);
                }
                if may_continue {
                    // The turn would otherwise end with this call.
                    state.scheduler.keep_turn(&work);
                }
                self.shared
                    .finish(state, work, Finish::Succeeded, &outputs, now);
                if !may_continue {
                    return false;
                }
                self.work = state.scheduler.start(route, now);
                let Some(next) = &self.work else {
                    return false;
                };
                is_same_turn = next.continues_turn();
                // Within a turn, the next record is of the same partition. It reuses the previous
                // record's allocation, unless the handler has kept a clone of that delivery.
                if is_same_turn
                    && let Some(reused) = Arc::get_mut(&mut self.first.received)
                    && let Some((_, record)) = state.scheduler.packed(next)
                {
                    reused.record = record.into();
                    reused.is_excluded = false.into();
                    self.first.attempt = next.first.failures.saturating_add(1);
                } else {
                    self.first = first_delivery(state, next);
                }
                is_same_turn
            });
            // The outputs are freed outside the lock.
            drop(outputs);
            if self.work.is_none() {
                return;
            }
            self.prepare_call();
            // Each yield can move the work to another thread, which costs as much as many short
            // calls.
            if !is_same_turn {
                coop::consume_budget().await;
            }
        }
    }

    /// Calls the handler and polls its future once, so that a call that completes at once does not
    /// pay for [`Self::supervise`]. A pending future is left in `call`. Returns `Ready(None)`
    /// without a call if one of the partitions has been cancelled.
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
        let _span = self.span.as_deref().map(Span::enter);
        let caught = catch_unwind(AssertUnwindSafe(|| {
            call.set(Some(handler(self)));
            let poll = poll_call(call.as_mut(), task);
            if poll.is_ready() {
                call.set(None);
            }
            poll
        }));
        match caught {
            Ok(poll) => poll.map(Some),
            Err(payload) => Poll::Ready(Some(Err(Failure::panicked(&*payload)))),
        }
    }

    /// Polls the application's future `call` until it completes, panics or times out. Returns
    /// `None` if it was cancelled or interrupted. The future is dropped before this returns, so the
    /// key's next record cannot run beside it.
    ///
    /// `is_pending` means that this task has just polled the future. Another poll before its
    /// wake-up would defeat a `yield_now` in the handler.
    async fn supervise<T, E: Into<BoxError>>(
        &self,
        mut call: Pin<&mut Option<impl Future<Output = Result<T, E>>>>,
        timeout: Option<Duration>,
        mut is_pending: bool,
    ) -> Option<Result<T, Failure>> {
        let mut interrupted = pin!(async {
            let expired = async {
                // Without a timeout, this future returns `None`, which disables its branch below.
                let limit = timeout?;
                tokio::time::sleep(limit).await;
                // A slow schema registry is an outage, and not the record's fault. The lookups are
                // counted here, because dropping the call ends them.
                let is_looking_up = |record: Delivery| record.lookups().load(Ordering::Relaxed) > 0;
                if self.deliveries().any(is_looking_up) {
                    return Some(Failure::Error(Outage::new(REGISTRY_TIMEOUT).into()));
                }
                Some(Failure::TimedOut(limit))
            };
            tokio::select! {
                biased;
                () = self.interruption() => None,
                Some(failure) = expired => Some(Err(failure)),
            }
        });
        let raced = pin!(async {
            // A `select!` would not do here, because it polls no branch once the task's budget is
            // spent. The poll that `is_pending` skips could then be the one after the call's
            // wake-up, and the call would never continue.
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
            // Dropping the future runs application code too, whose panic must be caught.
            call.set(None);
            result
        });
        let caught = AssertUnwindSafe(raced.instrument(self.first.span()))
            .catch_unwind()
            .await;
        caught.unwrap_or_else(|payload| Some(Err(Failure::panicked(&*payload))))
    }

    /// Completes when one of the call's partitions is cancelled, or an operator gives one of its
    /// records up.
    async fn interruption(&self) {
        let own = pin!(self.interruption_of(self.assignment()));
        let watch = |other| Box::pin(self.interruption_of(other));
        let others: Vec<_> = self.other_assignments().map(watch).collect();
        if others.is_empty() {
            return own.await;
        }
        select(own, select_all(others)).await;
    }

    /// Like `interruption`, for one of the call's partitions.
    async fn interruption_of(&self, assignment: &Assignment) {
        let is_in_call = |receipt| {
            let mut records = self.work.iter().flat_map(Work::jobs);
            records.any(|record| record.receipt == receipt)
        };
        assignment.interruption(self.task, is_in_call).await;
        // Cancelling a sink's write for a deleted topic would repeat the records of the other
        // topics.
        if assignment.is_deleted() && self.assignments().any(|one| !one.is_deleted()) {
            std::future::pending().await
        }
    }

    /// Whether this is a sink's write in which only the partitions of deleted topics are cancelled.
    /// The write's result then still counts for its other partitions.
    fn outlasts_deletion(&self) -> bool {
        let has_survivor = self.assignments().any(|one| !one.is_deleted());
        has_survivor
            && self
                .assignments()
                .all(|one| one.is_deleted() || !one.is_cancelled())
    }

    fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        once(self.assignment()).chain(self.other_assignments())
    }

    /// Delays the next call of these records, so that the operator's request that has interrupted
    /// this call can withdraw its record first. Does nothing if the call was cancelled instead.
    fn interrupted(&mut self) {
        if !self.is_cancelled()
            && let Some(work) = &mut self.work
        {
            work.set_retry(Retry::After(WITHDRAWAL_DELAY));
        }
    }

    /// Ends the call, which has no outputs and whose records need no further call.
    pub(crate) fn finish(mut self, how: Finish) {
        if let Some(work) = self.work.take() {
            let shared = &self.shared;
            shared.with(|state| shared.finish(state, work, how, &[], actor_kit::now()));
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.work.is_some() {
            self.forget_exclusions();
        }
        if let Some(work) = self.work.take() {
            let shared = &self.shared;
            let now = actor_kit::now();
            shared.with(|state| state.scheduler.abandon(work, now));
        }
    }
}
