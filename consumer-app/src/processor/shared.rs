//! The scheduler behind a lock, and the signals between the driver and the handlers. No application
//! code runs under the lock. The producer's lock may be taken under it, but never the other way
//! round.
//!
//! The *driver* is the task that polls and commits, and its *intake* copies polled records into the
//! scheduler. A *worker* is a task that calls a handler. A *route* is a set of topics with one
//! handler, and a *slot* is the right to run one of its concurrent calls. A record is *staged* from
//! the end of its last call until its outputs are durable. A *ticket* identifies a record's outputs
//! in the producer. A *job* is a processor that stops at the end of its topics.

pub(crate) mod commit_state;
pub(crate) mod exit;
pub(crate) mod log;
pub(crate) mod membership;
pub(crate) mod outage_log;
pub(crate) mod position;
pub(crate) mod renewal;
pub(crate) mod time_slice;
pub(crate) mod transaction_state;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Instant;

use actor_kit::Jitter;
use processor_machine::{Finish, Receipt, RouteId, RouteSet, Scheduler, Stop, Work, Written};
use producer_actor::{Message, Partitioner, Producer, RetriedError, Ticket};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OnceCell, Semaphore, SetOnce, oneshot, watch};
use tracing::error;

use self::commit_state::CommitState;
use self::exit::Exit;
use self::outage_log::OutageLog;
use self::time_slice::Signal;
use self::transaction_state::Transactions;
use crate::processor::model::{
    Assignment, Input, ProcessorError, Received, Settings, Stopper, lock,
};
use crate::reports::{GivenUp, ProcessorMetrics, TransactionMetrics};
use crate::share::AcknowledgeType;
use crate::{ConsumerHandle, Error, TopicPartition, producer_keys};

/// The fewest calls of a `DeadLetterSink` that may run at once. A `run_sink` handler has one slot
/// by default, but can name many bad records in one write.
const MIN_LETTER_WRITES: usize = 16;

/// What the driver, the workers and the handles of one processor share.
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) consumer: ConsumerHandle,
    /// Chooses the partition of an output from its key.
    pub(crate) partitioner: Partitioner,
    /// The application's runtime.
    pub(crate) runtime: Handle,
    /// Shows the workers that the task of the shutdown signal is waiting to run.
    pub(crate) signal: Arc<Signal>,
    /// Set when the shutdown begins.
    pub(crate) stopping: SetOnce<()>,
    /// Lets a runtime that is being dropped wait for the driver.
    pub(crate) exit: Exit,
    /// More records are wanted, a partition can be resumed, or there are acknowledgements.
    pub(crate) intake_changed: Notify,
    /// The producer has started, or the scheduler has withdrawn writes that the producer must drop.
    pub(crate) writes_changed: Notify,
    /// The earliest backoff has changed.
    pub(crate) retry_changed: Notify,
    /// A route has more slots, or has run more calls at once than before.
    pub(crate) workers_wanted: Notify,
    /// Partitions were assigned.
    pub(crate) assigned_changed: Notify,
    /// The application waits for the next item of the stream.
    pub(crate) is_stream_waiting: AtomicBool,
    pub(crate) transactions: Transactions,
    /// Limits the calls of a `DeadLetterSink`, which take no slots.
    pub(crate) letter_writes: Semaphore,
    producer: OnceCell<Producer>,
    /// Wakes the tasks in [`until`](Self::until).
    changed: Notify,
    /// For each route, wakes a worker when a call can start.
    pub(crate) work_ready: Vec<Notify>,
    state: Mutex<State>,
}

/// See [`State::letter_requests`].
pub(crate) type LetterRequests = watch::Sender<Option<Receipt>>;

pub(crate) struct State {
    pub(crate) scheduler: Scheduler<Input>,
    /// The tasks that wait for the acknowledgements of dead letters.
    pub(crate) awaited_letters: BTreeMap<Ticket, oneshot::Sender<()>>,
    /// The calls of `ProcessorHandle::dead_letter` that wait for their letter's transaction to
    /// commit, which sends `true`. The key identifies the record, whose calls share one channel.
    pub(crate) staged_letters: BTreeMap<Receipt, watch::Sender<bool>>,
    /// The channel that the calls of `ProcessorHandle::dead_letter` for one offset share. It names
    /// the record whose letter one of them has written, and closes when the last has ended.
    pub(crate) letter_requests: BTreeMap<(TopicPartition, i64), Weak<LetterRequests>>,
    pub(crate) assignments: BTreeMap<TopicPartition, Arc<Assignment>>,
    /// How often partitions have been assigned. A task compares two readings to learn whether an
    /// assignment has come between them.
    pub(crate) takeovers: u64,
    /// The latest rebalance has ended with an assignment, and the listeners have returned.
    pub(crate) is_assignment_settled: bool,
    /// The end of the member's session, if that limits the producer's writes.
    writes_end: Option<Instant>,
    pub(crate) commits: CommitState,
    /// In a share group, the finished records that the consumer has yet to acknowledge.
    pub(crate) acknowledgements: Vec<(Arc<Received>, AcknowledgeType)>,
    /// The counters of the metrics. `Shared::metrics` adds the scheduler's gauges to them.
    pub(crate) totals: ProcessorMetrics,
    /// For each route, the counts of its finished and given-up records.
    pub(crate) given_up: Vec<GivenUp>,
    pub(crate) outage_log: OutageLog,
    /// When a connection failure was last tolerated, so that the log can recognize its repeats.
    last_connection_failure: Option<Instant>,
    /// The first error that has stopped the processor, which becomes its result.
    pub(crate) error: Option<ProcessorError>,
    /// The processor's result if there is no other error: a signal has stopped a job before its
    /// end.
    pub(crate) interruption: Option<ProcessorError>,
    /// The revision of the scheduler that the tasks in [`Shared::until`] have seen; `None` if no
    /// task has checked since they were last woken.
    watched: Option<u64>,
    /// The conditions after the latest access, with which the next access compares its own.
    wake_conditions: WakeConditions,
}

impl State {
    /// Counts a finished record, for the metrics and the health.
    #[inline]
    pub(crate) fn count(&mut self, route: RouteId, how: Finish) {
        self.totals.count(how, 1);
        let own = &mut self.given_up[route.index()];
        own.finished += 1;
        if how != Finish::Succeeded {
            own.records += 1;
        }
    }
}

/// The facts about the state whose change wakes a task.
#[derive(Clone, Copy, Default)]
struct WakeConditions {
    /// The scheduler wants records, or a share group has acknowledgements to send.
    is_intake_due: bool,
    /// The next transaction should not wait for the commit interval.
    is_commit_urgent: bool,
    /// The scheduler has withdrawn writes, which the producer has yet to drop.
    has_withdrawals: bool,
    /// When the scheduler's timer is due next, as for the end of a backoff.
    next_retry: Option<Instant>,
    /// The routes that can start a call.
    startable: RouteSet,
}

/// In which routes an access to the state wakes a worker.
#[derive(Clone, Copy)]
enum Wake {
    /// In every route that can start a call.
    Startable,
    /// Only in the routes that could not start a call before the access.
    NewlyStartable,
}

impl Shared {
    pub(crate) fn new(settings: Settings, consumer: ConsumerHandle, runtime: Handle) -> Self {
        // The consumer was started with one half of the configured budget; this is the other.
        let bytes = consumer.config().buffer_memory();
        let poll_records = usize::try_from(consumer.config().max_poll_records()).unwrap_or(1);
        let limits = settings.limits(bytes, poll_records);
        let routes = settings.routes.iter().map(|route| route.limits(&settings));
        let scheduler = Scheduler::new(limits, routes, Jitter::new(fastrand::u64(..)));
        let mut state = State {
            scheduler,
            awaited_letters: BTreeMap::new(),
            staged_letters: BTreeMap::new(),
            letter_requests: BTreeMap::new(),
            assignments: BTreeMap::new(),
            takeovers: 0,
            is_assignment_settled: false,
            writes_end: None,
            commits: CommitState::default(),
            acknowledgements: Vec::new(),
            totals: ProcessorMetrics::default(),
            given_up: vec![GivenUp::default(); settings.routes.len()],
            outage_log: OutageLog::default(),
            last_connection_failure: None,
            watched: None,
            error: None,
            interruption: None,
            wake_conditions: WakeConditions::default(),
        };
        state.commits.max_metadata = settings.max_metadata;
        state.totals.transactions = settings
            .is_transactional()
            .then(TransactionMetrics::default);
        Self {
            // The start has rejected an invalid value, if the handlers return outputs.
            partitioner: producer_keys::partitioner(consumer.config()).unwrap_or_default(),
            state: Mutex::new(state),
            letter_writes: Semaphore::new(settings.slots().max(MIN_LETTER_WRITES)),
            work_ready: settings.routes.iter().map(|_| Notify::new()).collect(),
            settings,
            consumer,
            runtime,
            signal: Arc::default(),
            stopping: SetOnce::new(),
            exit: Exit::default(),
            intake_changed: Notify::new(),
            retry_changed: Notify::new(),
            writes_changed: Notify::new(),
            is_stream_waiting: false.into(),
            workers_wanted: Notify::new(),
            assigned_changed: Notify::new(),
            transactions: Transactions::default(),
            changed: Notify::new(),
            producer: OnceCell::new(),
        }
    }

    pub(crate) fn group(&self) -> &str {
        self.consumer.config().group_id().unwrap_or_default()
    }

    /// The producer of outputs and dead letters, which starts on first use.
    pub(crate) async fn producer(&self) -> Result<&Producer, Error> {
        let start = || {
            self.consumer
                .producer(self.settings.writes(), self.settings.topic_policy())
        };
        let producer = self.producer.get_or_try_init(start).await?;
        // The driver may have limited the writes before the producer existed.
        if let Some(end) = lock(&self.state).writes_end {
            producer.write_until(end);
        }
        self.writes_changed.notify_one();
        Ok(producer)
    }

    /// Lets the producer send outputs and dead letters until `end`, also if it starts later.
    pub(crate) fn write_until(&self, state: &mut State, end: Instant) {
        state.writes_end = Some(end);
        if let Some(producer) = self.started_producer() {
            producer.write_until(end);
        }
    }

    /// The producer, if it has been used.
    pub(crate) fn started_producer(&self) -> Option<&Producer> {
        self.producer.get()
    }

    /// The failure that the producer is retrying.
    pub(crate) fn retried_error(&self) -> Option<RetriedError> {
        self.started_producer()?.retried_error()
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = RouteId> + use<> {
        (0..self.settings.routes.len()).map(RouteId::new)
    }

    /// Accesses the state, then wakes the tasks that a change concerns. A worker that takes a
    /// record thereby wakes the next one.
    pub(crate) fn with<R>(&self, access: impl FnOnce(&mut State) -> R) -> R {
        self.access(Wake::Startable, access)
    }

    /// Like [`with`](Self::with), for an access that neither adds records nor starts a call. It
    /// wakes no second worker for work that could already start.
    pub(crate) fn with_quietly<R>(&self, access: impl FnOnce(&mut State) -> R) -> R {
        self.access(Wake::NewlyStartable, access)
    }

    /// Calls `check` now and after each [revision](Scheduler::revision) of the scheduler, until it
    /// returns a result. The revision changes when a call or a transaction ends, when records are
    /// discarded, and when a partition or a route stops. Cancel-safe.
    pub(crate) async fn until<R>(&self, mut check: impl FnMut(&mut State) -> Option<R>) -> R {
        loop {
            let changed = self.changed.notified();
            let result = self.with_quietly(|state| {
                state.watched.get_or_insert(state.scheduler.revision());
                check(state)
            });
            if let Some(result) = result {
                return result;
            }
            changed.await;
        }
    }

    /// Like [`with`](Self::with), for a worker between two calls. `access` returns whether the
    /// worker continues its partition's *turn*, a series of very short calls beside which no other
    /// call of the route starts. No task is woken until that turn ends.
    #[inline]
    pub(crate) fn between_calls(&self, access: impl FnOnce(&mut State) -> bool) {
        let mut state = lock(&self.state);
        let is_same_turn = access(&mut state);
        if !is_same_turn {
            self.wake(state, Wake::Startable);
        }
    }

    fn access<R>(&self, wake: Wake, access: impl FnOnce(&mut State) -> R) -> R {
        let mut state = lock(&self.state);
        let result = access(&mut state);
        self.wake(state, wake);
        result
    }

    /// Releases the lock, and then wakes the tasks whose conditions have changed under it.
    fn wake(&self, mut state: MutexGuard<'_, State>, wake: Wake) {
        let new = WakeConditions {
            is_intake_due: state.scheduler.is_intake_due() || !state.acknowledgements.is_empty(),
            is_commit_urgent: state.scheduler.is_commit_urgent(),
            has_withdrawals: state.scheduler.has_withdrawals(),
            next_retry: state.scheduler.next_retry(),
            startable: state.scheduler.startable(),
        };
        let old = std::mem::replace(&mut state.wake_conditions, new);
        let revision = state.scheduler.revision();
        let has_changed = state.watched.is_some_and(|seen| seen != revision);
        if has_changed {
            state.watched = None;
        }
        drop(state);
        if has_changed {
            self.changed.notify_waiters();
        }
        let routes = match wake {
            Wake::Startable => new.startable,
            Wake::NewlyStartable => new.startable.without(old.startable),
        };
        for route in routes {
            self.work_ready[route.index()].notify_one();
        }
        if new.is_intake_due && !old.is_intake_due {
            self.intake_changed.notify_one();
        }
        if new.is_commit_urgent && !old.is_commit_urgent {
            self.transactions.wanted.notify_one();
        }
        if new.has_withdrawals && !old.has_withdrawals {
            self.writes_changed.notify_one();
        }
        if new.next_retry != old.next_retry {
            self.retry_changed.notify_one();
        }
    }

    /// Ends a call whose records need no further call. If it has outputs, the producer must have
    /// started. Returns the ticket of their write; `None` if there are no outputs, or if they are
    /// staged for a transaction or dropped.
    #[inline]
    pub(crate) fn finish(
        &self,
        state: &mut State,
        work: Work<Input>,
        how: Finish,
        outputs: &[Message],
        now: Instant,
    ) -> Option<Ticket> {
        // The health reports the records that `give_up_when_full` has given up before their last
        // attempt.
        if how != Finish::Succeeded && work.is_given_up_early() {
            state.given_up[work.route().index()].early += 1;
        }
        if self.settings.is_transactional() {
            state.scheduler.stage(work, outputs, how, now);
        } else if outputs.is_empty() && !state.scheduler.follows_write(&work) {
            // Neither this call nor an earlier record of its key has a write to wait for, so its
            // records finish now.
            for pending in work.jobs() {
                self.count(state, &pending.record, work.route(), how);
            }
            state.scheduler.settle(work, how.outcome(), now);
        } else {
            // The record finishes when its outputs, and the writes that it must follow, are
            // acknowledged.
            let send = |ticket| {
                let producer = self.started_producer().expect("the caller has started it");
                producer.write(ticket, outputs, now)
            };
            if let Some(ticket) = state.scheduler.write(work, outputs, how, now, send) {
                return Some(ticket);
            }
            self.count_written(state);
        }
        None
    }

    /// Counts the records that have finished after waiting for writes.
    pub(crate) fn count_written(&self, state: &mut State) {
        for Written { record, route, how } in state.scheduler.take_written() {
            self.count(state, &record, route, how);
        }
    }

    /// Counts a record that has finished outside a transaction. In a share group, also leaves its
    /// acknowledgement for the next poll.
    #[inline]
    fn count(&self, state: &mut State, record: &Input, route: RouteId, how: Finish) {
        state.count(route, how);
        if self.settings.is_share_group()
            && let Some(record) = record
        {
            // A dead letter is accepted, because a reject could make the broker write a second one.
            let kind = match how {
                Finish::Skipped => AcknowledgeType::Reject,
                _ => AcknowledgeType::Accept,
            };
            state.acknowledgements.push((Arc::clone(record), kind));
        }
    }

    /// Begins a shutdown.
    pub(crate) fn stop(&self, cause: Stop) {
        let _ = self.stopping.set(());
        self.with(|state| state.scheduler.stop(cause));
    }

    /// Begins the shutdown that a signal or the application's future has requested.
    pub(crate) fn request_shutdown(&self, stopper: Stopper) {
        // A job that a signal stops has not reached its end, so it must not return `Ok`. A signal
        // during a shutdown that has already begun leaves the result unchanged.
        if self.settings.is_bounded
            && stopper == Stopper::OperatingSystem
            && !self.stopping.initialized()
        {
            self.with(|state| state.interruption = Some(ProcessorError::Interrupted));
        }
        self.stop(Stop::Requested);
    }

    /// Stops because of an error. The first error becomes the processor's result.
    pub(crate) fn fail(&self, error: ProcessorError) {
        let group = self.group();
        error!(group, error = error.to_string(), "processor is stopping");
        // After most errors the handler still works, so a stopping share group can run the records
        // that it has acquired.
        let cause = match error {
            ProcessorError::HandlerUnavailable(_) => Stop::NoHandler,
            _ => Stop::Error,
        };
        // A later error is dropped outside the lock, because that can run application code.
        let mut error = Some(error);
        self.with(|state| {
            if state.error.is_none() {
                state.error = error.take();
            }
        });
        self.stop(cause);
    }

    /// Stops if the error needs an operator, and tolerates any other.
    pub(crate) fn report(&self, error: Error) {
        if error.needs_operator() {
            self.fail(error.into());
        } else {
            self.tolerate(error);
        }
    }

    /// Reports an error that does not stop the processor.
    pub(crate) fn tolerate(&self, error: Error) {
        log::tolerated(self, &error);
        self.count_error(error);
    }

    /// Adds an error of the consumer to the metrics, without logging it.
    pub(crate) fn count_error(&self, error: Error) {
        self.with(|state| {
            state.totals.consumer_errors += 1;
            state.totals.last_consumer_error = Some(error);
        });
    }

    pub(crate) fn assigned(&self) -> Vec<TopicPartition> {
        self.with(|state| state.assignments.keys().cloned().collect())
    }

    pub(crate) fn assignment(&self, partition: &TopicPartition) -> Option<Arc<Assignment>> {
        self.with(|state| state.assignments.get(partition).cloned())
    }

    pub(crate) fn metrics(&self) -> ProcessorMetrics {
        let (totals, report) = self.with(|state| {
            let report = state.scheduler.report(actor_kit::now());
            (state.totals.clone(), report)
        });
        let names = self.routes().map(|route| self.settings.name_of(route));
        totals.with_gauges(report, names)
    }
}
