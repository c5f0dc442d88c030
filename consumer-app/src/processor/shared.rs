//! The scheduler behind a lock, and the signals between the driver and the handlers. No application code runs under the lock.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use actor_kit::Jitter;
use tokio::runtime::Handle;
use tokio::sync::{Notify, SetOnce};
use tracing::error;

use super::commits::CommitState;
use super::delivery::{Assignment, Received};
use super::log::ErrorLog;
use super::outage_log::OutageLog;
use super::scheduler::{Limits, Outcome, Scheduler, Work};
use super::settings::{LastResort, Settings};
use super::time_slice::{Signal, TimeSlice};
use super::{ProcessorError, ProcessorMetrics};
use crate::share::AcknowledgeType;
use crate::{ConsumerHandle, Error, TopicPartition};

pub(super) struct Shared {
    pub(super) settings: Settings,
    pub(super) last_resort: LastResort,
    pub(super) consumer: ConsumerHandle,
    /// The application's runtime.
    pub(super) runtime: Handle,
    pub(super) signal: Arc<Signal>,
    pub(super) stopping: SetOnce<()>,
    /// More records are wanted, a partition can be resumed, or there are acknowledgements.
    pub(super) intake_changed: Notify,
    /// The earliest backoff has changed.
    pub(super) retry_changed: Notify,
    /// The application waits for the next item of the stream.
    pub(super) is_stream_waiting: AtomicBool,
    work_ready: Notify,
    error_log: ErrorLog,
    state: Mutex<State>,
}

pub(super) struct State {
    pub(super) scheduler: Scheduler<Arc<Received>>,
    pub(super) assignments: BTreeMap<TopicPartition, Arc<Assignment>>,
    /// How often partitions were assigned. A removal that was observed earlier does not concern them.
    pub(super) takeovers: u64,
    pub(super) commits: CommitState,
    /// In a share group, the finished records that the consumer has yet to acknowledge.
    pub(super) acknowledgements: Vec<(Arc<Received>, AcknowledgeType)>,
    pub(super) totals: ProcessorMetrics,
    pub(super) outage_log: OutageLog,
    /// No further record may start, not even to complete a drain.
    pub(super) is_halted: bool,
    pub(super) error: Option<ProcessorError>,
}

#[derive(Clone, Copy)]
pub(super) enum Finish {
    Succeeded,
    Skipped,
    DeadLettered,
}

impl State {
    pub(super) fn finish(&mut self, work: Work<Arc<Received>>, how: Finish, now: Instant) {
        let (total, kind) = match how {
            Finish::Succeeded => (&mut self.totals.succeeded, AcknowledgeType::Accept),
            Finish::Skipped => (&mut self.totals.skipped, AcknowledgeType::Reject),
            // A reject could make the broker write a second dead letter.
            Finish::DeadLettered => (&mut self.totals.dead_letters, AcknowledgeType::Accept),
        };
        *total += 1 + work.rest.len() as u64;
        if work.first.record.delivery_count.is_some() {
            let jobs = std::iter::once(&work.first).chain(&work.rest);
            self.acknowledgements
                .extend(jobs.map(|job| (Arc::clone(&job.record), kind)));
        }
        self.scheduler.settle(work, Outcome::Finished, now);
    }
}

impl Shared {
    pub(super) fn new(
        settings: Settings,
        last_resort: LastResort,
        consumer: ConsumerHandle,
        runtime: Handle,
    ) -> Self {
        let limits = Limits {
            concurrency: settings.concurrency,
            batch_size: settings.batch_size,
            poll_records: usize::try_from(consumer.config().max_poll_records()).unwrap_or(1),
            backoff: settings.backoff,
            is_share_group: settings.is_share_group,
            // The consumer was started with one half of the configured budget; this is the other.
            bytes: consumer.config().buffer_memory(),
        };
        Self {
            settings,
            last_resort,
            consumer,
            runtime,
            signal: Arc::default(),
            stopping: SetOnce::new(),
            intake_changed: Notify::new(),
            retry_changed: Notify::new(),
            is_stream_waiting: false.into(),
            work_ready: Notify::new(),
            error_log: ErrorLog::default(),
            state: Mutex::new(State {
                scheduler: Scheduler::new(limits, Jitter::new(fastrand::u64(..))),
                assignments: BTreeMap::new(),
                takeovers: 0,
                commits: CommitState::default(),
                acknowledgements: Vec::new(),
                totals: ProcessorMetrics::default(),
                outage_log: OutageLog::default(),
                is_halted: false,
                error: None,
            }),
        }
    }

    pub(super) fn group(&self) -> &str {
        self.consumer.config().group_id().unwrap_or_default()
    }

    /// Accesses the state, then wakes the tasks that a change concerns. A worker that takes a record thereby wakes the next one.
    pub(super) fn with<R>(&self, access: impl FnOnce(&mut State) -> R) -> R {
        let signals = |State {
                           scheduler,
                           acknowledgements,
                           ..
                       }: &State| {
            (
                scheduler.is_intake_due() || !acknowledgements.is_empty(),
                scheduler.next_retry(),
            )
        };
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (was_due, old_retry) = signals(&state);
        let result = access(&mut state);
        let (is_due, retry) = signals(&state);
        let can_start = state.scheduler.can_start();
        drop(state);
        if can_start {
            self.work_ready.notify_one();
        }
        if is_due && !was_due {
            self.intake_changed.notify_one();
        }
        if retry != old_retry {
            self.retry_changed.notify_one();
        }
        result
    }

    /// Waits for a free slot and a ready record. Cancel-safe.
    pub(super) async fn next_work(&self, slice: &mut TimeSlice) -> Work<Arc<Received>> {
        loop {
            let now = slice.yield_if_over(&self.signal).await;
            if let Some(work) = self.with(|state| state.scheduler.start(now)) {
                return work;
            }
            self.work_ready.notified().await;
            slice.restart(actor_kit::now());
        }
    }

    /// Begins a graceful shutdown.
    pub(super) fn stop(&self) {
        let _ = self.stopping.set(());
        self.with(|state| {
            state.scheduler.end_round();
            // A share group's waiting records have spent a delivery attempt, so they still start.
            if self.settings.is_share_group && !state.is_halted {
                return;
            }
            for name in state.assignments.keys() {
                state.scheduler.set_open(name, false);
            }
        });
    }

    /// Begins a shutdown that starts no further record.
    pub(super) fn halt(&self) {
        self.with(|state| state.is_halted = true);
        self.stop();
    }

    /// Halts, or in a share group stops, as long as the handler works. The first error becomes the processor's result.
    pub(super) fn fail(&self, error: ProcessorError) {
        error!(
            group = self.group(),
            error = error.to_string(),
            "processor is stopping"
        );
        let has_handler = !matches!(error, ProcessorError::HandlerUnavailable(_));
        let mut error = Some(error);
        self.with(|state| state.error = state.error.take().or_else(|| error.take()));
        if self.settings.is_share_group && has_handler {
            self.stop();
        } else {
            self.halt();
        }
    }

    /// Reports an error that does not stop the processor.
    pub(super) fn tolerate(&self, error: Error) {
        self.error_log.record(self, &error);
        self.count_error(error);
    }

    pub(super) fn count_error(&self, error: Error) {
        self.with(|state| {
            state.totals.consumer_errors += 1;
            state.totals.last_consumer_error = Some(error);
        });
    }

    pub(super) fn assigned(&self) -> Vec<TopicPartition> {
        self.with(|state| state.assignments.keys().cloned().collect())
    }

    pub(super) fn metrics(&self) -> ProcessorMetrics {
        self.with(|state| {
            let mut metrics = state.totals.clone();
            state.scheduler.measure(&mut metrics, actor_kit::now());
            metrics
        })
    }
}
