//! The sending side, usable from any thread.
//!
//! An *output* is a record that a processor writes for an input record, which the output's
//! `Ticket` names.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use actix::{Actor, Addr};
use tokio::sync::{oneshot, watch};

use crate::actor::commands::{Command, Concluded};
use crate::intake::Shared;
use crate::machine::{CallId, TransactionCall};
use crate::{
    FatalError, Message, OutputResults, ProduceError, ProducerActor, Prospect, RetriedError,
    SendFailure, Ticket, Transaction, TransactionError, Unavailable, WriteReport,
};

/// A handle to a [`ProducerActor`]. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Producer {
    actor: Addr<ProducerActor>,
    /// The machine, which `write` and the other calls for outputs use without a message.
    shared: Arc<Shared>,
    /// Numbers the calls of all clones.
    next_id: Arc<AtomicU64>,
    retried_error: watch::Receiver<Option<RetriedError>>,
}

impl Producer {
    /// Starts the actor.
    ///
    /// # Panics
    /// Outside a `LocalSet` or an actix arbiter.
    pub fn start(actor: ProducerActor) -> Self {
        Self {
            retried_error: actor.retried_error.subscribe(),
            shared: Arc::clone(&actor.shared),
            actor: actor.for_lists().start(),
            next_id: Arc::default(),
        }
    }

    /// The actor's address, for [`Stop`](actor_kit::Stop) and
    /// [`SnapshotChanged`](metadata_actor::messages::SnapshotChanged).
    pub const fn address(&self) -> &Addr<ProducerActor> {
        &self.actor
    }

    /// Writes a record and waits until all in-sync replicas have it.
    ///
    /// Dropping the future withdraws the record. A batch that was already sent may still write it.
    ///
    /// # Errors
    /// Permanent errors immediately; a missing topic after
    /// [`delivery_timeout`](crate::ProducerConfig::delivery_timeout). Other transient errors are
    /// retried until the future is dropped, because sending the record again could write it twice.
    /// [`UnwritableTopic`](crate::UnwritableTopic) can make a missing or denied topic wait instead.
    pub async fn send(&self, message: Message) -> Result<(), ProduceError> {
        self.send_all(vec![message])
            .await
            .map_err(|failure| failure.error)
    }

    /// Like [`send`](Self::send) for several records, which keep their order within each partition.
    ///
    /// ```
    /// # use producer_actor::{Message, Producer, SendFailure};
    /// # async fn example(producer: Producer) -> Result<(), SendFailure> {
    /// let message = |topic: &str| Message::keyed(topic.into(), Some("order-1".into()), None, Vec::new());
    /// producer.send_all(vec![message("invoices"), message("audit")]).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The first failure. Records that were not sent by then are withdrawn; the others may be
    /// written.
    pub async fn send_all(&self, messages: Vec<Message>) -> Result<(), SendFailure> {
        let id = self.next_id();
        let (reply, result) = oneshot::channel();
        self.actor.do_send(Command::Send(id, messages, reply));
        let result = self.cancel_on_drop(id, result).await;
        result.unwrap_or(Err(SendFailure::new(0, ProduceError::Closed)))
    }

    /// Encodes the outputs of one input record into their batches, on the caller's thread. A
    /// transient error is retried without a deadline. The producer must not be transactional.
    #[doc(hidden)]
    pub fn write(&self, ticket: Ticket, outputs: &[Message], now: std::time::Instant) -> Prospect {
        self.shared
            .with_actor(&self.actor, now, |intake| intake.write(ticket, outputs))
    }

    /// Drops the outputs of these tickets. A batch that was already sent may still write them.
    #[doc(hidden)]
    pub fn withdraw(&self, tickets: &BTreeSet<Ticket>) {
        self.shared
            .with_actor(&self.actor, actor_kit::now(), |intake| {
                intake.withdraw(tickets)
            });
    }

    /// Sends no batch from `end` on, until a later call moves that time. The outputs wait
    /// meanwhile.
    #[doc(hidden)]
    pub fn write_until(&self, end: std::time::Instant) {
        self.shared
            .with_actor(&self.actor, actor_kit::now(), |intake| {
                intake.write_until(end)
            });
    }

    /// Waits for the next results of [`write`](Self::write). Only one task may call this.
    /// Cancel-safe.
    #[doc(hidden)]
    pub async fn output_results(&self) -> OutputResults {
        poll_fn(|task| self.shared.with(|intake| intake.poll_outputs(task.waker()))).await
    }

    /// Acquires the `transactional.id`, which fences its previous producer and aborts that
    /// producer's open transaction. Transient errors are retried until the future is dropped. The
    /// first [`transact`](Self::transact) does this if needed.
    ///
    /// # Errors
    /// Only [`TransactionError::Fatal`].
    pub async fn init_transactions(&self) -> Result<(), TransactionError> {
        let (id, result) = self.run(TransactionCall::Session);
        or_closed(self.cancel_on_drop(id, result).await).0
    }

    /// Runs one whole transaction. Calls are served one at a time, and dropping the future does not
    /// cancel one.
    ///
    /// ```
    /// # use std::collections::BTreeMap;
    /// # use kafka_types::TopicPartition;
    /// # use producer_actor::{InputOffset, Member, Message, Producer, Transaction, TransactionError};
    /// # async fn example(producer: Producer, member: Member, invoice: Message) -> Result<(), TransactionError> {
    /// let offsets = BTreeMap::from([(TopicPartition::new("orders", 0), InputOffset::new(8, None, String::new()))]);
    /// producer.transact(Transaction::new(vec![invoice], member, offsets)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// After a failure, the producer aborts the transaction and obtains a new epoch. It returns
    /// only when that has succeeded or failed permanently. After a fatal error it waits no longer
    /// than the transaction timeout or the request timeout, whichever is shorter. If the abort has
    /// not succeeded by then, all later calls fail with that error too.
    pub async fn transact(&self, transaction: Transaction) -> Result<(), TransactionError> {
        let (_, result) = self.run(TransactionCall::Whole(transaction, None));
        or_closed(result.await.ok()).0
    }

    /// Like [`transact`](Self::transact), for a caller that omits the causes of a failure from its
    /// next transaction.
    ///
    /// - The transaction begins when all its partitions have a leader that does not throttle it.
    /// - It is aborted when a partition has failed for 2 s or a fifth of the timeout, or when a
    ///   throttle outlasts the timeout.
    /// - After a rejected record it writes the others, for up to 5 s, to find all rejected ones
    ///   before the abort.
    /// - `suspects` are the [unavailable](WriteReport::unavailable) partitions of earlier
    ///   transactions. Records without a key avoid them. Other records for them are written first,
    ///   and their first failure aborts the transaction.
    pub async fn transact_isolating(
        &self,
        transaction: Transaction,
        suspects: Vec<Unavailable>,
    ) -> (Result<(), TransactionError>, WriteReport) {
        let (_, result) = self.run(TransactionCall::Whole(transaction, Some(suspects)));
        or_closed(result.await.ok())
    }

    /// Aborts the pending [`transact`](Self::transact) calls with
    /// [`AbortCause::Revoked`](crate::AbortCause::Revoked). When this returns, a transaction can
    /// commit only if the group coordinator has already accepted its offsets, which makes the next
    /// owner of their partitions wait for it. It does not wait for a broker.
    pub async fn revoke(&self) {
        // An actor that has stopped commits nothing.
        self.actor.send(Command::Revoke).await.unwrap_or_default();
    }

    /// The failure that holds up a write, [`transact`](Self::transact) or
    /// [`init_transactions`](Self::init_transactions) at present.
    pub fn retried_error(&self) -> Option<RetriedError> {
        self.retried_error.borrow().clone()
    }

    /// Queues a call of the transactional producer, and returns its id and the receiver of its
    /// result.
    fn run(&self, call: TransactionCall) -> (CallId, oneshot::Receiver<Concluded>) {
        let id = self.next_id();
        let (reply, result) = oneshot::channel();
        self.actor.do_send(Command::Run(id, call, reply));
        (id, result)
    }

    fn next_id(&self) -> CallId {
        CallId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    /// Waits for a call's result; `None` if the actor has stopped. Dropping the future cancels the
    /// call.
    async fn cancel_on_drop<T>(&self, id: CallId, result: oneshot::Receiver<T>) -> Option<T> {
        let guard = CancelOnDrop(&self.actor, id);
        let result = result.await.ok();
        std::mem::forget(guard);
        result
    }
}

/// A transaction has no result only if the producer has stopped.
pub(crate) fn or_closed(ended: Option<Concluded>) -> Concluded {
    let closed = TransactionError::Fatal(FatalError::Closed);
    ended.unwrap_or((Err(closed), WriteReport::default()))
}

/// Cancels a call when its future is dropped.
struct CancelOnDrop<'a>(&'a Addr<ProducerActor>, CallId);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.do_send(Command::Cancel(self.1));
    }
}
