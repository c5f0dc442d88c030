//! Changing a processor from other tasks: pauses, limits, and giving up a stuck record.
//!
//! A *control* is a pause or a limit. A *dismissal* is an operator's `skip` or `dead_letter`, which
//! first *withdraws* its record from the scheduler. Under exactly-once, a record is *staged* while
//! its outputs wait for a transaction, and the loop of transactions holds the *round lock* while it
//! runs one. A *receipt* identifies a record, even if a rewind delivers its offset again.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use processor_machine::{Control, Finish, Receipt, Withdrawal};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{info, warn};

use super::handle::ProcessorHandle;
use crate::TopicPartition;
use crate::processor::attempt::Attempt;
use crate::processor::attempt::letters::Letter;
use crate::processor::model::{
    Assignment, CONCURRENCY_RULE, Destination, Failure, Interrupt, LastResort, RATE_RULE, Task,
    is_concurrency, is_rate, lock, rate,
};
use crate::processor::shared::{LetterRequests, Shared, State};
use crate::producer_keys::transaction_timeout;

/// How long a dismissal waits for an interrupted call to end.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a [`ProcessorHandle`] could not change its processor.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ControlError {
    /// The value breaks this rule.
    #[error("invalid processor setting: {0}")]
    InvalidSetting(&'static str),
    /// No route has this topic or pattern.
    #[error(
        "the processor has no route {0:?}; use the topic or the pattern that the route was created with"
    )]
    UnknownRoute(String),
    /// The processor is stopping or has stopped, or its start failed.
    #[error("the processor is not running")]
    Stopped,
    /// This processor has no such unfinished record.
    #[error(
        "{partition} at offset {offset} is no unfinished record of this processor; it may have finished, or belong to another member"
    )]
    #[non_exhaustive]
    NotUnfinished {
        /// The partition.
        partition: TopicPartition,
        /// The offset.
        offset: i64,
    },
    /// The record's call could not be cancelled within 10 s: it blocks its thread, or a stream or
    /// the actor of [`start_actor`](crate::processor::Processor::start_actor) has yet to
    /// acknowledge it.
    #[error(
        "{partition} at offset {offset} is in a call that cannot be cancelled; try again when it has ended"
    )]
    #[non_exhaustive]
    StillRunning {
        /// The partition.
        partition: TopicPartition,
        /// The offset.
        offset: i64,
    },
    /// The record's route has no destination for dead letters.
    #[error(
        "the processor has no dead_letter_topic or dead_letter_sink for this record; skip it instead"
    )]
    NoDeadLetters,
    /// The write failed, which stops the processor, or a revocation or a shutdown came first. The
    /// record is delivered again, unless its transaction was already committing or a later
    /// [`skip`](ProcessorHandle::skip) has replaced the letter. Under exactly-once, a record from
    /// before its topic's recreation is finished with this error too, because no transaction
    /// includes it.
    #[error("the dead letter was not written; see the processor's result and its log")]
    NotWritten,
    /// The record is in a transaction that has been neither committed nor aborted, even after
    /// `transaction.timeout.ms`.
    #[error(
        "{partition} at offset {offset} is in a transaction that has not ended; check the transaction coordinator, and try again"
    )]
    #[non_exhaustive]
    InTransaction {
        /// The partition.
        partition: TopicPartition,
        /// The offset.
        offset: i64,
    },
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for ControlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The controls that were applied before the start, each with its route. The start holds the lock
/// until it has published the processor, so that no control is lost in between.
pub(crate) type EarlyControls = Arc<Mutex<Vec<(Option<Arc<str>>, Control)>>>;

/// Applies a control to the route with this name, or to the whole processor.
pub(crate) fn apply(
    shared: &Shared,
    route: Option<&str>,
    control: Control,
) -> Result<(), ControlError> {
    let scope = match route {
        Some(name) => {
            let found = shared
                .routes()
                .find(|route| shared.settings.name_of(*route) == name);
            Some(found.ok_or_else(|| ControlError::UnknownRoute(name.to_owned()))?)
        }
        None => None,
    };
    shared.with(|state| state.scheduler.control(scope, control));
    // A higher concurrency may need more worker tasks.
    shared.workers_wanted.notify_one();
    // The intake's demand depends on the concurrency, and in a share group on all controls.
    shared.intake_changed.notify_one();
    let group = shared.group();
    info!(group, route, ?control, "processor control applied");
    Ok(())
}

impl ProcessorHandle {
    /// A handle whose pauses and limits apply only to the [route](crate::processor::Route) with
    /// this topic or pattern.
    ///
    /// ```
    /// # fn example(handle: consumer_app::processor::ProcessorHandle) -> Result<(), consumer_app::processor::ControlError> {
    /// handle.route("refunds").pause()?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn route(&self, name: &str) -> Self {
        Self {
            route: Some(name.into()),
            ..self.clone()
        }
    }

    /// Starts no further call until [`resume`](Self::resume). Running calls finish, commits
    /// continue and the member stays in its group. A pause outlasts rebalances. Like the other
    /// controls, it may be applied before the start.
    ///
    /// A share group's processor that stops during a pause still calls the handler for an acquired
    /// record on its last delivery, which the broker would otherwise drop.
    ///
    /// ```
    /// # async fn migrate_database() {}
    /// # async fn example(handle: consumer_app::processor::ProcessorHandle) -> Result<(), consumer_app::processor::ControlError> {
    /// handle.pause()?;
    /// while handle.metrics().in_flight > 0 {
    ///     tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    /// }
    /// migrate_database().await;
    /// handle.resume()?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ControlError::Stopped`] or [`ControlError::UnknownRoute`]. Before the start, an unknown
    /// route makes the start fail instead.
    pub fn pause(&self) -> Result<(), ControlError> {
        self.control(Control::Pause)
    }

    /// Ends a [`pause`](Self::pause), and the hold of an
    /// [`Outage::retry_after`](crate::processor::Outage::retry_after). A [route](Self::route) that
    /// was paused by itself must be resumed by itself.
    ///
    /// # Errors
    /// As [`pause`](Self::pause).
    pub fn resume(&self) -> Result<(), ControlError> {
        self.control(Control::Resume)
    }

    /// Changes the [`concurrency`](crate::processor::Processor::concurrency), of each route unless
    /// the handle is for one. Running calls are not cancelled.
    ///
    /// # Errors
    /// As [`pause`](Self::pause); [`ControlError::InvalidSetting`].
    pub fn set_concurrency(&self, calls: usize) -> Result<(), ControlError> {
        if !is_concurrency(calls) {
            return Err(ControlError::InvalidSetting(CONCURRENCY_RULE));
        }
        self.control(Control::Concurrency(calls))
    }

    /// Sets or changes the [`rate_limit`](crate::processor::Processor::rate_limit). The calls that
    /// still count against the previous limit count against the new one.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(handle: consumer_app::processor::ProcessorHandle) -> Result<(), consumer_app::processor::ControlError> {
    /// handle.set_rate_limit(20, Duration::from_secs(1))?;
    /// handle.set_concurrency(4)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`pause`](Self::pause); [`ControlError::InvalidSetting`].
    pub fn set_rate_limit(&self, calls: u32, period: Duration) -> Result<(), ControlError> {
        let rate = rate(calls, period);
        if !is_rate(rate) {
            return Err(ControlError::InvalidSetting(RATE_RULE));
        }
        self.control(Control::Rate(rate))
    }

    /// Removes the rate limit of the processor, or of the route that the handle is for.
    ///
    /// # Errors
    /// As [`pause`](Self::pause).
    pub fn clear_rate_limit(&self) -> Result<(), ControlError> {
        self.control(Control::Rate(None))
    }

    /// Applies a control, or keeps it for the start if the processor has not started yet.
    fn control(&self, control: Control) -> Result<(), ControlError> {
        let mut early = lock(&self.early);
        match self.shared() {
            Some(shared) if shared.stopping.initialized() => Err(ControlError::Stopped),
            Some(shared) => apply(&shared, self.route.as_deref(), control),
            // The sender is gone without a processor, so the start has failed.
            None if self.started.has_changed().is_err() => Err(ControlError::Stopped),
            None => {
                early.push((self.route.clone(), control));
                Ok(())
            }
        }
    }

    /// Finishes an unfinished record without handling it, and cancels its call if one is running.
    /// **The record is not delivered again** once the next commit has succeeded. It works during a
    /// pause or an outage too. If a topic was recreated while a record of it was unfinished, the
    /// offset can name that record and a new one. Each call finishes one of them, the older first.
    /// Dropping the future does not cancel a request that has begun.
    ///
    /// With [`exactly_once`](crate::processor::Processor::exactly_once), a record is unfinished
    /// until its transaction has committed. This drops its outputs or its dead letter. If they are
    /// in the open transaction, it waits for the end of that, which may commit them. A partition
    /// that is being revoked accepts the call for as long as it waits for its last transaction.
    ///
    /// ```
    /// # async fn example(handle: consumer_app::processor::ProcessorHandle) -> Result<(), consumer_app::processor::ControlError> {
    /// for record in handle.metrics().oldest_unfinished {
    ///     if record.partition.partition() == 3 {
    ///         handle.skip(&record.partition, record.offset).await?;
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ControlError::NotUnfinished`], [`ControlError::StillRunning`],
    /// [`ControlError::InTransaction`] or [`ControlError::Stopped`].
    pub async fn skip(&self, partition: &TopicPartition, offset: i64) -> Result<(), ControlError> {
        let shared = self.running(partition, offset)?;
        // A revocation's last transaction waits for this guard, so that it includes the skip.
        let dismissal = shared.transactions.begin_dismissal(partition);
        let name = partition.clone();
        let finish = move |shared: &Shared, withdrawn: Withdrawn| {
            let _dismissal = dismissal;
            // The skip replaces any staged dead letter of the record, whose caller must not be
            // notified of a commit.
            shared.with(|state| state.staged_letters.remove(&withdrawn.receipt));
            warn!(partition = %name, offset, "skipping a record at the application's request");
            withdrawn.attempt.finish(Finish::Skipped);
        };
        dismiss(&shared, partition, offset, finish).await
    }

    /// Like [`skip`](Self::skip), but the record is finished by writing it as a dead letter.
    /// Returns after the write. A second call for the record replaces a letter that is still being
    /// written, and both calls return its result. The first letter may be stored too, except in a
    /// transaction.
    ///
    /// With [`exactly_once`](crate::processor::Processor::exactly_once) and a dead-letter topic, it
    /// returns when the letter's transaction has committed. With
    /// [`exactly_once_in_order`](crate::processor::Processor::exactly_once_in_order), or if the
    /// commit metadata is full, that waits for earlier records of the partition. Dropping the
    /// future does not withdraw the letter.
    ///
    /// # Errors
    /// As [`skip`](Self::skip); [`ControlError::NoDeadLetters`] or [`ControlError::NotWritten`].
    pub async fn dead_letter(
        &self,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), ControlError> {
        let shared = self.running(partition, offset)?;
        let assignment = shared.assignment(partition);
        let assignment = assignment.ok_or_else(|| not_unfinished(partition, offset))?;
        let policy = shared.settings.policy_of(assignment.route);
        let LastResort::DeadLetter(destination) = policy.last_resort().clone() else {
            return Err(ControlError::NoDeadLetters);
        };
        // A revocation's last transaction waits for this guard, so that it includes the letter.
        let dismissal = shared.transactions.begin_dismissal(partition);
        // The withdrawal cancels the letter of an earlier request, which then waits for this one.
        let requests = join_requests(&shared, partition, offset);
        let mut written = requests.subscribe();
        let name = partition.clone();
        let start_write = move |shared: &Shared, withdrawn: Withdrawn| {
            warn!(partition = %name, offset, "writing a dead letter at the application's request");
            let receipt = withdrawn.receipt;
            let cause = match withdrawn.last_error {
                Some(error) => format!("; last error: {error}"),
                None => String::new(),
            };
            let failure =
                Failure::Error(format!("given up through the processor's handle{cause}").into());
            let is_staged =
                shared.settings.is_transactional() && matches!(destination, Destination::Topic(_));
            let commit = is_staged.then(|| watch_commit(shared, receipt));
            let letter = Letter {
                attempt: withdrawn.attempt,
                destination,
                failure,
            };
            // The write runs in a task, so that dropping this future does not abandon it.
            let write = shared.runtime.spawn(async move {
                let _dismissal = dismissal;
                let is_written = letter.write().await;
                if is_written {
                    requests.send_replace(Some(receipt));
                }
                is_written
            });
            (write, receipt, commit)
        };
        let (write, receipt, commit) = dismiss(&shared, partition, offset, start_write).await?;
        let mut is_written = write.await.unwrap_or(false);
        if !is_written {
            let replacement = written.wait_for(|written| *written == Some(receipt));
            is_written = replacement.await.is_ok();
        }
        if is_written && let Some(commit) = commit {
            // The letter is only staged so far, and its transaction should begin at once.
            shared.transactions.wanted.notify_one();
            // A revocation, a rewind or the processor's end may come before the commit.
            let has_left = |state: &mut State| {
                let tracker = state.scheduler.tracker(partition);
                let is_unfinished = tracker.is_some_and(|tracker| tracker.is_unfinished(receipt));
                (!is_unfinished).then_some(())
            };
            shared.until(has_left).await;
            is_written = *commit.borrow();
        }
        if is_written {
            Ok(())
        } else {
            Err(ControlError::NotWritten)
        }
    }

    /// The processor, if it is running. Before the start, no record is unfinished.
    fn running(
        &self,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<Arc<Shared>, ControlError> {
        match self.shared() {
            Some(shared) if !shared.stopping.initialized() => Ok(shared),
            // The sender still exists, so the processor has yet to start.
            None if self.started.has_changed().is_ok() => Err(not_unfinished(partition, offset)),
            _ => Err(ControlError::Stopped),
        }
    }
}

/// A record that was taken out of the scheduler.
struct Withdrawn {
    attempt: Attempt,
    receipt: Receipt,
    /// The record's last error, if that is known.
    last_error: Option<String>,
}

/// Withdraws a record, and passes it to `finish`. If this future is dropped, a task of the
/// processor does that instead.
///
/// The request may have interrupted its record's dead letter by then. That record cannot be
/// delivered again, because later ones of its key may have run, so only the request can finish it.
async fn dismiss<T>(
    shared: &Arc<Shared>,
    partition: &TopicPartition,
    offset: i64,
    finish: impl FnOnce(&Shared, Withdrawn) -> T + Send + 'static,
) -> Result<T, ControlError> {
    let assignment = shared.assignment(partition);
    let assignment = assignment.ok_or_else(|| not_unfinished(partition, offset))?;
    // After a rewind, the offset can name several records. The request must interrupt only the one
    // that it will finish.
    let receipt = shared.with(|state| state.scheduler.find_withdrawable(partition, offset));
    let receipt = receipt.ok_or_else(|| not_unfinished(partition, offset))?;
    let mut guard = ContinueOnDrop(Some(Request {
        shared: Arc::clone(shared),
        partition: partition.clone(),
        receipt,
        interrupt: assignment.interrupt(receipt),
        assignment: Arc::clone(&assignment),
        finish,
    }));
    // The caller waits itself, so that it gets `StillRunning` even if a handler blocks the
    // processor's runtime.
    let withdrawn = withdraw(shared, &assignment, partition, receipt).await;
    let request = guard.0.take().ok_or(ControlError::Stopped)?;
    Ok(request.complete(withdrawn?))
}

/// A `skip` or `dead_letter` that has yet to withdraw its record.
struct Request<F> {
    shared: Arc<Shared>,
    assignment: Arc<Assignment>,
    partition: TopicPartition,
    receipt: Receipt,
    /// While this guard exists, every call that has the record is interrupted.
    interrupt: Interrupt,
    finish: F,
}

impl<T, F: FnOnce(&Shared, Withdrawn) -> T> Request<F> {
    fn complete(self, withdrawn: Withdrawn) -> T {
        // The request's own dead letter must not be interrupted.
        drop(self.interrupt);
        (self.finish)(&self.shared, withdrawn)
    }
}

/// Continues a request on the processor's runtime. The caller's may end, or run only during a
/// `block_on`. A task that is left there could hold the round lock indefinitely.
struct ContinueOnDrop<T, F: FnOnce(&Shared, Withdrawn) -> T + Send + 'static>(Option<Request<F>>);

impl<T, F: FnOnce(&Shared, Withdrawn) -> T + Send + 'static> Drop for ContinueOnDrop<T, F> {
    fn drop(&mut self) {
        let Some(request) = self.0.take() else {
            return;
        };
        let runtime = request.shared.runtime.clone();
        runtime.spawn(async move {
            let withdrawal = withdraw(
                &request.shared,
                &request.assignment,
                &request.partition,
                request.receipt,
            );
            if let Ok(withdrawn) = withdrawal.await {
                request.complete(withdrawn);
            }
        });
    }
}

fn not_unfinished(partition: &TopicPartition, offset: i64) -> ControlError {
    let partition = partition.clone();
    ControlError::NotUnfinished { partition, offset }
}

/// Returns the channel of the unfinished requests for a dead letter at this offset.
fn join_requests(shared: &Shared, partition: &TopicPartition, offset: i64) -> Arc<LetterRequests> {
    shared.with(|state| {
        let channels = &mut state.letter_requests;
        channels.retain(|_, requests| requests.strong_count() > 0);
        let channel = channels.entry((partition.clone(), offset)).or_default();
        let requests = channel.upgrade().unwrap_or_default();
        *channel = Arc::downgrade(&requests);
        requests
    })
}

/// Returns a value that becomes `true` when a transaction commits the record's dead letter.
fn watch_commit(shared: &Shared, receipt: Receipt) -> watch::Receiver<bool> {
    shared.with(|state| {
        let letters = &mut state.staged_letters;
        // No commit removes the entry of a record that was revoked or rewound.
        letters.retain(|_, callers| !callers.is_closed());
        letters.entry(receipt).or_default().subscribe()
    })
}

/// Takes an unfinished record out of the scheduler, after waiting for its interrupted call or its
/// transaction. Cancel-safe.
async fn withdraw(
    shared: &Arc<Shared>,
    assignment: &Assignment,
    partition: &TopicPartition,
    receipt: Receipt,
) -> Result<Withdrawn, ControlError> {
    let offset = receipt.offset;
    let deadline = Instant::now() + WITHDRAWAL_TIMEOUT;
    let mut round_guard = None;
    loop {
        let mut revision = 0;
        let found = shared.with(|state| {
            let scheduler = &mut state.scheduler;
            revision = scheduler.revision();
            let last_error = scheduler
                .last_error_of(partition, receipt)
                .map(str::to_owned);
            if assignment.is_too_late_for(Task::Dismissal) {
                return Err(Withdrawal::NotUnfinished);
            }
            match scheduler.withdraw_record(partition, receipt, actor_kit::now()) {
                Withdrawal::Taken(work) => {
                    let attempt = Attempt::without_call(shared, state, *work);
                    Ok(Withdrawn {
                        attempt,
                        receipt,
                        last_error,
                    })
                }
                other => Err(other),
            }
        });
        match found {
            Ok(taken) => return Ok(taken),
            // One transaction can follow another at once. Only the holder of the round lock is
            // certain to find the record between two of them.
            Err(Withdrawal::InTransaction) if round_guard.is_none() => {
                let limit = transaction_timeout(shared.consumer.config()).unwrap_or_default()
                    + WITHDRAWAL_TIMEOUT;
                let Ok(guard) = timeout(limit, shared.transactions.round_lock.lock()).await else {
                    let partition = partition.clone();
                    return Err(ControlError::InTransaction { partition, offset });
                };
                round_guard = Some(guard);
                continue;
            }
            // The record is in a transaction although no round is running, so the loop has ended.
            Err(Withdrawal::InTransaction) => return Err(ControlError::Stopped),
            // The interrupted call has yet to end. Transactions may continue meanwhile.
            Err(Withdrawal::Busy) if Instant::now() < deadline => round_guard = None,
            Err(Withdrawal::Busy) => {
                let partition = partition.clone();
                return Err(ControlError::StillRunning { partition, offset });
            }
            _ => return Err(not_unfinished(partition, offset)),
        }
        // The scheduler's revision changes when a call ends.
        let changed = shared.until(|state| (state.scheduler.revision() != revision).then_some(()));
        let _ = timeout_at(deadline, changed).await;
    }
}
