//! The application's handle. Nothing in it needs a runtime.
//!
//! A *set* is records that were admitted together. Sets have ascending ids, so an id also marks a
//! point in the order of the records. `Unreported` sums the failures between such points, which are
//! its *marks*. Its *frontier* is the furthest point up to which any flush has reported.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

use actix::{Actor, Addr};
use metadata_actor::admin::{NewTopic, RequestError};
use tokio::sync::oneshot;
use tracing::warn;

use super::machine::{Intake, SenderKind, Task, WaiterId};
use super::results::Unreported;
use super::{Receipt, Shared, Status, Tally, block_on, lock};
use crate::actor::commands::Command;
use crate::machine::CallId;
use crate::{Cause, ProducerActor, TransactionError, View};

/// How long dropping the last clone waits for the unsent records. It is enough to connect and write
/// to a working cluster, and an outage delays the exit of a process by no more.
const LONGEST_DROP: Duration = Duration::from_secs(5);

/// The handle through which an application sends records. Dropping the last clone closes the
/// producer, and waits briefly for the unsent records.
pub struct Sender {
    pub(super) core: Arc<Core>,
    /// Up to where this clone's flushes have reported the failures.
    reported: Arc<Cursor>,
}

/// What all clones of a `Sender` share.
pub(super) struct Core {
    pub(super) actor: Addr<ProducerActor>,
    pub(super) shared: Arc<Shared>,
    /// Held by the open transaction, so that only one is open. The value counts the transactions,
    /// and gives each its id.
    pub(super) transaction_lock: Arc<tokio::sync::Mutex<u64>>,
    /// The failure of a commit whose caller had stopped waiting. The next `begin` or a close
    /// returns it.
    pub(super) late_failure: Arc<Mutex<Option<TransactionError>>>,
    /// For how long the admitted records may still be written after the last clone has been
    /// dropped.
    close_timeout_on_drop: Duration,
    actor_thread: ThreadId,
}

/// Holds a mark in [`Unreported`], and releases it when dropped.
struct Cursor {
    at: Mutex<CallId>,
    unreported: Arc<Mutex<Unreported>>,
}

impl Cursor {
    fn at_frontier(unreported: &Arc<Mutex<Unreported>>) -> Arc<Self> {
        Arc::new(Self {
            at: Mutex::new(lock(unreported).hold_frontier()),
            unreported: Arc::clone(unreported),
        })
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        lock(&self.unreported).release(*lock(&self.at));
    }
}

/// Removes a sender from its line for memory when its future is dropped.
struct WaitGuard<'a> {
    core: &'a Core,
    /// `None` unless the sender is waiting.
    waiter_id: Option<WaiterId>,
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if let Some(waiter_id) = self.waiter_id {
            self.core.with(|intake| intake.leave(waiter_id));
        }
    }
}

impl Core {
    fn with<R>(&self, change: impl FnOnce(&mut Intake) -> R) -> R {
        self.shared
            .with_actor(&self.actor, actor_kit::now(), change)
    }

    fn close(&self, timeout: Duration) {
        self.with(Intake::close);
        self.actor.do_send(Command::Close(timeout));
    }

    fn pending(&self) -> (u64, Arc<str>) {
        self.with(|intake| intake.machine.writer.pending())
    }

    /// Completes when all sets before `end` have their results.
    fn resolved(&self, end: CallId) -> impl Future<Output = ()> + Send + use<> {
        let mut resolved = self.shared.resolved.subscribe();
        // The channel closes only after the actor has stopped.
        async move { drop(resolved.wait_for(|resolved| *resolved >= end).await) }
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        self.close(self.close_timeout_on_drop);
        let (records, _) = self.pending();
        if records == 0 {
            return;
        }
        // The actor logs failed records when it stops, which must also precede the process's exit.
        let stopped = self.resolved(Shared::STOPPED);
        block_on(self.actor_thread, Some(LONGEST_DROP), stopped);
        let (records, topic) = self.pending();
        if records > 0 {
            warn!(
                records,
                %topic,
                "the producer was dropped with unsent records, which are lost if the process exits now; await close first"
            );
        }
    }
}

/// A clone's flushes omit the failures that another flush has reported before the clone was made.
impl Clone for Sender {
    fn clone(&self) -> Self {
        Self {
            core: Arc::clone(&self.core),
            reported: Cursor::at_frontier(&self.reported.unreported),
        }
    }
}

impl Sender {
    /// Starts the actor, within a `LocalSet` or an actix arbiter.
    pub fn start(actor: ProducerActor) -> Self {
        let shared = Arc::clone(&actor.shared);
        let close_timeout_on_drop = actor.config.intake.deadline.unwrap_or(Duration::MAX);
        let reported = shared.with(|intake| Cursor::at_frontier(&intake.unreported));
        Self {
            core: Arc::new(Core {
                actor: actor.start(),
                shared,
                transaction_lock: Arc::default(),
                late_failure: Arc::default(),
                close_timeout_on_drop,
                actor_thread: thread::current().id(),
            }),
            reported,
        }
    }

    pub fn address(&self) -> &Addr<ProducerActor> {
        &self.core.actor
    }

    /// Admits the record if it has room now.
    pub fn try_enqueue(&self, record: &View<'_>) -> Result<Receipt, Cause> {
        self.core
            .with(|intake| intake.admit(record, SenderKind::Impatient))
    }

    /// The first attempt of a caller that [waits](Self::enqueue) if it fails.
    pub fn enqueue_if_next(&self, record: &View<'_>) -> Result<Receipt, Cause> {
        self.core
            .with(|intake| intake.admit(record, SenderKind::New))
    }

    /// Waits for memory, and admits the record. That happens only in the poll that returns `Ok`, so
    /// dropping the future withdraws the record.
    pub async fn enqueue(&self, record: &View<'_>) -> Result<Receipt, Cause> {
        let mut guard = WaitGuard {
            core: &self.core,
            waiter_id: None,
        };
        poll_fn(|context| {
            let caller = (Task::current(record.key), context.waker());
            self.core
                .with(|intake| intake.poll_admit(record, &mut guard.waiter_id, caller))
        })
        .await
    }

    /// Waits for the results of all records so far.
    pub fn flush(&self) -> impl Future<Output = Tally> + Send + use<> {
        self.report_after(None)
    }

    /// Like a flush, but also waits until the actor has stopped. It also returns the failure that
    /// the next `begin` would have returned.
    pub fn close(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = (Tally, Option<TransactionError>)> + Send + use<> {
        self.core.close(timeout);
        let report = self.report_after(Some(Shared::STOPPED));
        let late_failure = Arc::clone(&self.core.late_failure);
        async move {
            let tally = report.await;
            (tally, lock(&late_failure).take())
        }
    }

    /// Waits for the results of all sets before `point`, or of all records so far. Returns the
    /// failures since this handle's previous flush.
    fn report_after(&self, point: Option<CallId>) -> impl Future<Output = Tally> + Send + use<> {
        // The start is fixed now, so that another flush of this handle that ends first does not
        // take the failures.
        let reported = Arc::clone(&self.reported);
        let start = lock(&reported.unreported).hold(*lock(&reported.at));
        let end = self.core.with(Intake::begin_flush);
        // These release the two marks, also if the future is dropped.
        let marks = [start, end].map(|at| Cursor {
            at: Mutex::new(at),
            unreported: Arc::clone(&reported.unreported),
        });
        let resolved = self.core.resolved(point.unwrap_or(end));
        async move {
            resolved.await;
            let tally = lock(&reported.unreported).report(&mut lock(&reported.at), start..end);
            drop(marks);
            tally
        }
    }

    /// The number of records without a result, and the topic of one of them. It does not need the
    /// actor to run.
    pub fn pending(&self) -> (u64, Arc<str>) {
        self.core.pending()
    }

    /// Completes when the actor has stopped. It does not keep the producer open.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        self.core.resolved(Shared::STOPPED)
    }

    /// Requests the producer's state. The receiver fails if the actor has stopped.
    pub fn status(&self) -> oneshot::Receiver<Status> {
        let (reply, status) = oneshot::channel();
        self.core.actor.do_send(Command::Describe(reply));
        status
    }

    /// Creates a topic. The result is `false` if it existed, and the receiver fails if the actor
    /// has stopped.
    pub fn create_topic(&self, topic: NewTopic) -> oneshot::Receiver<Result<bool, RequestError>> {
        let (reply, result) = oneshot::channel();
        self.core.actor.do_send(Command::CreateTopic(topic, reply));
        result
    }

    /// Requests a topic's partition count. The receiver fails if the actor has stopped.
    pub fn count_partitions(
        &self,
        topic: Arc<str>,
    ) -> oneshot::Receiver<Result<usize, RequestError>> {
        let (reply, result) = oneshot::channel();
        self.core
            .actor
            .do_send(Command::CountPartitions(topic, reply));
        result
    }
}
