//! The producer's state machine. It has no clock and does no I/O.
//!
//! The [`Writer`] routes, batches and retries records. In a transactional producer, [`Transactions`] drives the writer and
//! the coordinators.
//!
//! # Inputs
//!
//! - From the application: `send`, `transact`, `isolate` and `cancel`.
//! - From the intake: `accept`, and `open` and `end` for a transaction.
//! - From the metadata actor: the writer's `set_brokers`.
//! - From the shell: the results of requests. Each [`Effect`] names its method.
//!
//! # Effects
//!
//! [`ProducerMachine::advance`] returns the effects. An [`Effect`] is a request to send, the result of a call, or a
//! failure to log. Each call gets one result, unless it is cancelled.
//!
//! # The caller must
//!
//! - Pass increasing ids, because they determine the order of a partition's records.
//! - Call `advance` after each input and at [`ProducerMachine::next_timeout`], and perform its effects.
//! - Report the result of every request once, including failures and timeouts. The machine does not time requests out.

mod batch;
mod brokers;
mod cluster;
mod queue;
mod refusals;
mod sequences;
mod transactions;
mod writer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Backoff;
use bytes::Bytes;
use kafka_types::{Address, ErrorCode, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;

pub(crate) use self::cluster::Leaders;
pub(crate) use self::queue::Route;
pub use self::refusals::Refusal;
pub(crate) use self::sequences::{ProducerId, Protocol, Session};
use self::transactions::Transactions;
pub(crate) use self::transactions::{Call, Ending, Request, Response};
pub(crate) use self::writer::{MAX_REQUEST_BYTES, Writer};
use crate::intake::Status;
use crate::message::Records;

use crate::{
    Cause, FatalError, Message, Outcome, ProduceError, ProducerConfig, RetriedError, SendFailure,
    Transaction, TransactionError, Unavailable, WriteReport, Written,
};

/// The backoff after CONCURRENT_TRANSACTIONS. The previous transaction's markers take only milliseconds, and the usual
/// backoff would be as long as a whole commit interval.
const CONCURRENT_BACKOFF: Backoff = Backoff {
    base: Duration::from_millis(5),
    max: Duration::from_millis(20),
};

/// Identifies a call of the application. Ids increase in call order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

/// A parcel that takes no more records.
pub(crate) struct Sealed {
    pub(crate) call: CallId,
    pub(crate) route: Route,
    pub(crate) list: Arc<Records>,
    /// An upper bound on the encoded size.
    pub(crate) bytes: usize,
    /// When its first record was admitted.
    pub(crate) opened: Instant,
}

/// The result of some records of a parcel. Written ones have consecutive offsets.
#[derive(Debug)]
pub(crate) struct Settled {
    pub(crate) call: CallId,
    pub(crate) indices: VecDeque<usize>,
    pub(crate) result: Result<Written, (Cause, Outcome)>,
}

/// Pairs a request with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId(u64);

/// The contents of a Produce request. `Debug` omits the records.
pub(crate) struct Batches {
    pub(crate) partitions: Vec<(TopicPartition, Bytes)>,
    /// The transactional id and its protocol version.
    pub(crate) transaction: Option<(Arc<str>, Protocol)>,
}

impl std::fmt::Debug for Batches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sizes = self
            .partitions
            .iter()
            .map(|(partition, batch)| (partition, batch.len()));
        f.debug_map().entries(sizes).finish()
    }
}

#[derive(Debug)]
pub(crate) enum Effect {
    /// Ends with [`Writer::metadata_received`].
    RequestMetadata(RequestId, Peer, BTreeSet<Arc<str>>),
    /// InitProducerId without a transactional id. Ends with [`Writer::producer_id_received`].
    RequestProducerId(NodeId, Address),
    /// Ends with [`Writer::connected`]. A batch waits for its connection, so that the machine knows whether it was transmitted.
    Connect(NodeId, Address),
    /// Must be sent on the open connection, in the order of the effects. Ends with [`Writer::produced`].
    Produce(RequestId, NodeId, Address, Batches),
    /// Ends with [`ProducerMachine::coordinator_responded`].
    Coordinate(Call),
    CompleteSend(CallId, Result<(), SendFailure>),
    /// Precedes the result of an isolating transaction, unless that had nothing to do or never had its turn.
    Report(CallId, WriteReport),
    /// An open transaction takes parcels from now on.
    Opened(CallId),
    CompleteTransaction(CallId, Result<(), TransactionError>),
    /// The first of a series of failures, for the log.
    Retrying(ProduceError),
    /// The same for a coordinator.
    RetryingCoordinator(WireError),
    /// A transaction's first fatal error, for the log. The call's result follows the abort.
    Aborting(FatalError),
    /// The producer continues without idempotence, for the log.
    IdempotenceUnavailable(Refusal),
}

/// A Metadata response.
#[derive(Debug)]
pub(crate) struct Metadata {
    pub(crate) brokers: BTreeMap<NodeId, Address>,
    pub(crate) topics: BTreeMap<Arc<str>, Result<Leaders, ErrorCode>>,
}

/// A Produce response.
#[derive(Debug)]
pub(crate) struct Produced {
    /// With each batch's first offset, if the broker reports it.
    pub(crate) partitions: BTreeMap<TopicPartition, Result<Option<i64>, ProduceError>>,
    pub(crate) throttle: Duration,
}

#[derive(Debug)]
pub(crate) struct ProducerMachine {
    writer: Writer,
    transactions: Option<Transactions>,
}

impl ProducerMachine {
    pub(crate) fn new(config: ProducerConfig, seed: u64) -> Self {
        Self {
            transactions: config.transactions.clone().map(Transactions::new),
            writer: Writer::new(config, seed),
        }
    }

    pub(crate) const fn config(&self) -> &ProducerConfig {
        &self.writer.config
    }

    pub(crate) const fn writer(&mut self) -> &mut Writer {
        &mut self.writer
    }

    pub(crate) fn send(&mut self, now: Instant, id: CallId, messages: Vec<Message>) {
        if self.transactions.is_none() {
            return self.writer.enqueue(now, id, messages);
        }
        let mut result = Ok(());
        if let Some(Message { topic, .. }) = messages.first() {
            let reason = Some("a transactional producer writes only through transact");
            let error = ProduceError::from_code(topic, ErrorCode::INVALID_TXN_STATE, reason);
            result = Err(SendFailure::new(0, error));
        }
        self.writer.effects.push(Effect::CompleteSend(id, result));
    }

    pub(crate) fn accept(&mut self, now: Instant, parcel: Sealed) {
        self.writer.accept(now, parcel);
        if self.transactions.is_some() && !self.is_transaction_open() {
            self.writer.fail_all_parcels(&Cause::Aborted);
        }
    }

    /// Begins a transaction that takes parcels until [`end`](Self::end).
    pub(crate) fn open(&mut self, now: Instant, id: CallId) {
        match &mut self.transactions {
            Some(transactions) => transactions.open(now, id),
            None => self.transact(id, None),
        }
    }

    pub(crate) fn end(&mut self, now: Instant, id: CallId, ending: Ending) {
        if let Some(transactions) = &mut self.transactions {
            transactions.end(now, &mut self.writer, id, ending);
        }
    }

    pub(crate) fn is_transaction_active(&self) -> bool {
        self.transactions
            .as_ref()
            .is_some_and(Transactions::is_active)
    }

    pub(crate) fn is_transaction_open(&self) -> bool {
        self.transactions
            .as_ref()
            .is_some_and(Transactions::takes_parcels)
    }

    pub(crate) fn status(&self, now: Instant) -> Status {
        let mut status = self.writer.status(now);
        if let Some(transactions) = &self.transactions {
            transactions.describe(now, &mut status);
        }
        status
    }

    /// The known brokers, and then the bootstrap servers.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        self.writer
            .cluster
            .peers(&self.config().bootstrap)
            .collect()
    }

    /// Runs a transaction. Without one, it only acquires the transactional id.
    pub(crate) fn transact(&mut self, id: CallId, transaction: Option<Transaction>) {
        match &mut self.transactions {
            Some(transactions) => transactions.enqueue(id, transaction),
            None => {
                let error = TransactionError::Fatal(FatalError::NotConfigured);
                self.writer
                    .effects
                    .push(Effect::CompleteTransaction(id, Err(error)));
            }
        }
    }

    /// Makes the transaction that was just passed to [`transact`](Self::transact) an isolating one.
    pub(crate) fn isolate(&mut self, id: CallId, suspects: Vec<Unavailable>) {
        if let Some(transactions) = &mut self.transactions {
            transactions.isolate(id, suspects);
        }
    }

    /// Withdraws a send, or a call that only acquires the transactional id.
    pub(crate) fn cancel(&mut self, id: CallId) {
        match &mut self.transactions {
            Some(transactions) => transactions.cancel(id),
            None => self.writer.withdraw(id),
        }
    }

    /// Aborts the transactions whose offsets the group coordinator has not yet accepted.
    pub(crate) fn revoke(&mut self) {
        if let Some(transactions) = &mut self.transactions {
            transactions.revoke(&mut self.writer);
        }
    }

    pub(crate) fn coordinator_responded(
        &mut self,
        now: Instant,
        response: Result<Response, WireError>,
    ) {
        if let Some(transactions) = &mut self.transactions {
            transactions.responded(now, &mut self.writer, response);
        }
    }

    /// Returns what the shell must do. `timestamp` is the wall clock, in milliseconds since 1970. `is_open` says whether a
    /// broker has a connection.
    pub(crate) fn advance(
        &mut self,
        now: Instant,
        timestamp: i64,
        is_open: &dyn Fn(&Address) -> bool,
    ) -> Vec<Effect> {
        let writer = &mut self.writer;
        writer.set_time(now);
        writer.expire_calls(now);
        match &mut self.transactions {
            Some(transactions) => transactions.advance(now, writer),
            None => {
                let results = writer.results.drain(..);
                writer
                    .effects
                    .extend(results.map(|(id, result)| Effect::CompleteSend(id, result)));
            }
        }
        writer.send_requests(now, timestamp, is_open);
        std::mem::take(&mut writer.effects)
    }

    /// What holds up a write, the current transaction, or the acquisition of the transactional id.
    pub(crate) fn retried_error(&self) -> Option<RetriedError> {
        match &self.transactions {
            Some(transactions) => transactions.retried_error(&self.writer),
            None => self.writer.last_error().cloned().map(RetriedError::Produce),
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let transactions = self.transactions.as_ref();
        let of_transaction =
            transactions.and_then(|transactions| transactions.next_timeout(&self.writer));
        self.writer
            .next_timeout()
            .into_iter()
            .chain(of_transaction)
            .min()
    }
}
