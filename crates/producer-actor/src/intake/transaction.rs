//! The application's side of an open transaction.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use actix::Addr;
use kafka_types::TopicPartition;
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::{Sender, lock};
use crate::actor::commands::{Command, Concluded};
use crate::handle::or_closed;
use crate::machine::{CallId, Ending};
use crate::{AbortCause, InputOffset, Member, ProducerActor, TransactionError, Verdict};

/// An application's transaction. While this handle exists, the sender's records belong to it, and
/// no other transaction begins. Dropping it aborts, unless a commit has begun.
pub struct OpenTransaction {
    actor: Addr<ProducerActor>,
    id: CallId,
    /// Keeps other calls of `begin` waiting. It is `None` after `end_turn`.
    transaction_lock: Option<OwnedMutexGuard<u64>>,
    result: oneshot::Receiver<Concluded>,
    is_in_doubt: bool,
    /// The error that the sender's next `begin` returns.
    late_failure: Arc<Mutex<Option<TransactionError>>>,
}

impl Sender {
    /// Waits for the end of the previous transaction, and then until the new one takes records.
    pub async fn begin(&self) -> Result<OpenTransaction, TransactionError> {
        let called = actor_kit::now();
        let mut transaction_lock = Arc::clone(&self.core.transaction_lock).lock_owned().await;
        *transaction_lock += 1;
        let (opened, has_opened) = oneshot::channel();
        let (reply, result) = oneshot::channel();
        let actor = self.core.actor.clone();
        let id = CallId(*transaction_lock);
        actor.do_send(Command::Open(id, called, opened, reply));
        // The handle exists before the wait, so that dropping this future aborts the transaction.
        let mut transaction = OpenTransaction {
            actor,
            id,
            transaction_lock: Some(transaction_lock),
            result,
            is_in_doubt: false,
            late_failure: Arc::clone(&self.core.late_failure),
        };
        let opened = match has_opened.await {
            Ok(()) => Ok(()),
            // The transaction has ended before it could open, and its result has the cause.
            Err(_) => transaction.result().await,
        };
        // An earlier commit has failed after its caller had stopped waiting. Returning drops the
        // new transaction, which aborts it.
        if let Some(error) = self.take_late_failure() {
            return Err(error);
        }
        opened.map(|()| transaction)
    }

    /// Removes the error that the next `begin` would return.
    pub fn take_late_failure(&self) -> Option<TransactionError> {
        lock(&self.core.late_failure).take()
    }
}

impl OpenTransaction {
    /// Runs the commit's task on the actor's thread. From now on, a close waits for the transaction
    /// instead of aborting it. If it is [in doubt](Self::is_in_doubt), the task can await the
    /// verdict.
    pub fn begin_commit<F: Future<Output = ()> + Send + 'static>(
        self,
        task: impl FnOnce(Self, oneshot::Receiver<Verdict>) -> F,
    ) {
        let actor = self.actor.clone();
        let id = self.id;
        let (reply, verdict) = oneshot::channel();
        actor.do_send(Command::Commit(id, Box::pin(task(self, verdict)), reply));
    }

    /// Requests the commit, with the offsets of the transaction's inputs if it has any.
    pub fn commit(&self, inputs: Option<(Member, BTreeMap<TopicPartition, InputOffset>)>) {
        self.end(Ending::Commit(inputs));
    }

    /// Requests the abort. If the transaction has failed before, that first cause stays its result.
    pub fn abort(&self, cause: AbortCause) {
        self.end(Ending::Abort(cause));
    }

    /// Waits for the transaction's result. Call this once, after a commit or an abort.
    pub async fn result(&mut self) -> Result<(), TransactionError> {
        let (result, report) = or_closed((&mut self.result).await.ok());
        self.is_in_doubt = report.is_in_doubt;
        result
    }

    /// Whether the transaction may have committed, although its result is an error.
    pub const fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    /// Makes the next `begin` return an error, unless the caller of the commit receives it first.
    pub fn fail_next_begin(&self, error: TransactionError) {
        *lock(&self.late_failure) = Some(error);
    }

    /// Lets the next `begin` start its wait, after an unknown result. That transaction still opens
    /// only when this one is dropped.
    pub fn end_turn(&mut self) {
        self.transaction_lock = None;
    }

    fn end(&self, ending: Ending) {
        self.actor.do_send(Command::End(self.id, ending));
    }
}

impl Drop for OpenTransaction {
    fn drop(&mut self) {
        self.abort(AbortCause::Requested);
    }
}
