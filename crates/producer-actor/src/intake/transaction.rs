//! The application's side of an open transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::Addr;
use kafka_types::TopicPartition;
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::Sender;
use crate::actor::commands::{Command, Concluded};
use crate::handle::or_closed;
use crate::machine::{CallId, Ending};
use crate::{AbortCause, InputOffset, Member, ProducerActor, TransactionError, WriteReport};

/// While it exists, the sender's records belong to it, and no other transaction begins. Dropping it aborts, unless a commit has begun.
pub struct OpenTransaction {
    actor: Addr<ProducerActor>,
    id: CallId,
    turn: Option<OwnedMutexGuard<u64>>,
    result: oneshot::Receiver<Concluded>,
}

impl Sender {
    pub async fn begin(&self) -> Result<OpenTransaction, TransactionError> {
        let mut turn = Arc::clone(&self.core.turn).lock_owned().await;
        *turn += 1;
        let ((opened, has_opened), (reply, result)) = (oneshot::channel(), oneshot::channel());
        let (actor, id) = (self.core.actor.clone(), CallId(*turn));
        actor.do_send(Command::Open(id, opened, reply));
        let mut transaction = OpenTransaction {
            actor,
            id,
            turn: Some(turn),
            result,
        };
        if has_opened.await.is_err() {
            transaction.result().await.0?;
        }
        Ok(transaction)
    }
}

impl OpenTransaction {
    /// Runs the commit's task on the actor's thread. From now on, a close waits for the transaction instead of aborting it.
    pub fn begin_commit<F: Future<Output = ()> + Send + 'static>(
        self,
        task: impl FnOnce(Self) -> F,
    ) {
        let (actor, id) = (self.actor.clone(), self.id);
        actor.do_send(Command::Commit(id, Box::pin(task(self))));
    }

    pub fn commit(&self, inputs: Option<(Member, BTreeMap<TopicPartition, InputOffset>)>) {
        self.end(Ending::Commit(inputs));
    }

    /// The first cause is the result.
    pub fn abort(&self, cause: AbortCause) {
        self.end(Ending::Abort(cause));
    }

    /// Call it once, after a commit or an abort.
    pub async fn result(&mut self) -> (Result<(), TransactionError>, WriteReport) {
        or_closed((&mut self.result).await.ok())
    }

    /// Lets the next `begin` start its wait, after an unknown result. That transaction still opens only when this one is dropped.
    pub fn end_turn(&mut self) {
        self.turn = None;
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
