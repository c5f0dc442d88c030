//! The producer's state machine. It has no clock and does no I/O.
//!
//! The [`Writer`] batches and retries records, and gives each one result. A *set* is the records
//! that one caller waits for. [`Lists`] waits for the sets of `send_all` calls. [`Transactions`]
//! waits for the records of a transaction, and sends the requests to the coordinators.
//!
//! # Inputs
//!
//! - From a processor: the writer's `admit_output` and `withdraw`, and `begin`, `revoke` and
//!   `cancel` for transactions.
//! - From `send_all`: `send` and `cancel`.
//! - From an application: the writer's `admit`, and `begin` and `end` for a transaction.
//! - From the metadata actor: the cluster's `set_brokers`.
//! - From the shell: the results of effects. Each [`Effect`] names its method.
//!
//! # Effects
//!
//! [`ProducerMachine::advance`] returns the effects. An [`Effect`] is a request to send, a result,
//! or a failure to log. Each call gets one result, unless it is cancelled.
//!
//! # The caller must
//!
//! - Set the writer's time before each input.
//! - Call `advance` after each input and at [`ProducerMachine::next_timeout`], and perform its
//!   effects. After `admit` or `admit_output`, it may wait until the time that is returned.
//! - Report the result of every request once, including failures and timeouts. The machine does not
//!   time requests out.
//!
//! # Terms
//!
//! The *shell* is the actor, which performs the effects. An application gets a *receipt* for each
//! record, which is the future of its result. An *output* is a record that a processor writes for
//! an input record, which the output's *ticket* names. To *withdraw* a record is to fail it because
//! its caller no longer wants it written. An *isolating* transaction reports the records and
//! partitions that have made it fail.

mod batch;
mod brokers;
mod chunks;
mod cluster;
mod identity;
mod lists;
mod pipeline;
mod queue;
mod spread;
mod topic_counters;
mod transactions;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Backoff;
use bytes::Bytes;
use kafka_types::{Address, ErrorCode, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;
use record_batch::encode::BatchFields;

use self::batch::BatchId;
pub use self::batch::FailedRecord;
#[cfg(feature = "test-fuzz")]
pub use self::batch::rebuilds::check_rebuild;
pub(crate) use self::batch::{Indices, Run};
pub(crate) use self::cluster::{Cluster, Leaders};
pub(crate) use self::identity::{ProducerId, Protocol, Session};
use self::lists::Lists;
pub(crate) use self::queue::{Destination, QueueId};
use self::transactions::Transactions;
pub(crate) use self::transactions::{Call, Ending, Request, Response, TransactionCall};
use self::writer::Event;
pub(crate) use self::writer::{Limit, Precedence, Reserved, Room, Settled, Writer};
use crate::intake::Status;
use crate::{
    Cause, FatalError, Message, ProduceError, ProducerConfig, RetriedError, SendFailure,
    TransactionError, Verdict, WriteReport, Written,
};

/// The backoff after CONCURRENT_TRANSACTIONS. The previous transaction's markers take only
/// milliseconds, and the usual backoff would be as long as a whole commit interval.
const CONCURRENT_BACKOFF: Backoff = Backoff {
    base: Duration::from_millis(5),
    max: Duration::from_millis(20),
};

/// Identifies a call, or a set of an application's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

impl CallId {
    /// The one set of all outputs that have tickets. No call gets this id.
    const OUTPUTS: Self = Self(1 << 63);
}

/// Pairs a request with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId(u64);

/// Pairs a batch with its compressed bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompressionTask {
    queue: QueueId,
    batch: BatchId,
}

/// The time, and the wall clock in milliseconds since 1970.
type Time = (Instant, i64);

/// The result of a request.
pub(crate) type Wire<T> = Result<T, WireError>;

/// A batch in a Produce request: its partition, the fields of its header, and its own buffers with
/// the records.
pub(crate) type Outgoing = (TopicPartition, BatchFields, Vec<Bytes>);

pub(crate) enum Effect {
    /// Ends with [`Writer::metadata_received`].
    RequestMetadata(RequestId, Peer, BTreeSet<Arc<str>>),
    /// InitProducerId without a transactional id. Ends with [`Writer::producer_id_received`].
    RequestProducerId(NodeId, Peer),
    /// Ends with [`Writer::connected`]. A batch waits for its connection, so that the machine knows
    /// whether it was transmitted.
    Connect(NodeId, Peer),
    /// Ends with [`Writer::compressed`], before the machine advances again. Other threads may admit
    /// and withdraw records meanwhile.
    Compress(CompressionTask, Vec<Bytes>),
    /// Must be sent on the open connection, in the order of the effects. Ends with
    /// [`Writer::produced`]. The protocol is that of the running transaction, if there is one.
    Produce(RequestId, NodeId, Peer, Vec<Outgoing>, Option<Protocol>),
    /// Ends with [`ProducerMachine::coordinator_responded`].
    Coordinate(Call),
    /// The result of some of an application's records, or of a processor's outputs.
    Settle(Settled),
    /// The topic's partition count has changed.
    Repartitioned(Arc<str>),
    CompleteSend(CallId, Result<(), SendFailure>),
    /// An open transaction takes records from now on.
    Opened(CallId),
    /// A transaction's result. The report describes the writes only for an isolating transaction
    /// that has begun.
    CompleteTransaction(CallId, Result<(), TransactionError>, Box<WriteReport>),
    /// An application's transaction whose result was unknown has ended.
    Decided(CallId, Verdict),
    /// The first of a series of failures, for the log.
    Retrying(ProduceError),
    /// The first of a series of failed requests to a coordinator, for the log.
    RetryingCoordinator(WireError),
    /// A transaction's first fatal error, for the log. The call's result follows the abort.
    Aborting(FatalError),
}

impl Effect {
    /// The end of a transaction without a report.
    fn completed(id: CallId, result: Result<(), TransactionError>) -> Self {
        Self::CompleteTransaction(id, result, Box::default())
    }
}

/// The output has only the variant, because the report of a panic must not have the contents of
/// records.
impl std::fmt::Debug for Effect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::mem::discriminant(self).fmt(f)
    }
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
    /// For each partition, the place of its batch's first record, or the rejection. The timestamp
    /// is negative unless the broker has set it.
    pub(crate) partitions: BTreeMap<TopicPartition, Result<Written, Box<Rejection>>>,
    /// The addresses of the hinted leaders.
    pub(crate) brokers: BTreeMap<NodeId, Address>,
    pub(crate) throttle: Duration,
}

/// The failure of an attempt for one batch.
#[derive(Debug, Clone)]
pub(crate) struct Rejection {
    pub(crate) error: ProduceError,
    /// The invalid records, by their position in the batch (KIP-467).
    pub(crate) records: BTreeMap<usize, ProduceError>,
    /// The current leader and its epoch (KIP-951).
    pub(crate) leader: Option<(NodeId, i32)>,
}

impl Rejection {
    pub(crate) fn of(error: ProduceError) -> Box<Self> {
        Box::new(Self {
            error,
            records: BTreeMap::new(),
            leader: None,
        })
    }
}

#[derive(Debug)]
pub(crate) struct ProducerMachine {
    pub(crate) writer: Writer,
    lists: Lists,
    /// `None` unless the producer is transactional.
    transactions: Option<Transactions>,
}

impl ProducerMachine {
    /// Creates an idle machine. `seed` determines the jitter of backoffs, and the first partition
    /// for records without a key.
    pub(crate) fn new(time: Time, config: ProducerConfig, seed: u64) -> Self {
        Self {
            transactions: config.transactions.clone().map(Transactions::new),
            lists: Lists::default(),
            writer: Writer::new(time, config, seed),
        }
    }

    /// Admits the records of a `send_all` call. A transactional producer rejects them.
    pub(crate) fn send(&mut self, id: CallId, messages: &[Message]) {
        if self.transactions.is_none() || messages.is_empty() {
            self.lists.add(&mut self.writer, id, messages);
            return;
        }
        let topic = &messages[0].topic;
        let reason = Some("a transactional producer writes only through transact");
        let error = ProduceError::from_code(topic, ErrorCode::INVALID_TXN_STATE, reason);
        self.writer
            .effects
            .push(Effect::CompleteSend(id, Err(SendFailure::new(0, error))));
    }

    /// Queues a call of the transactional producer, which runs after those before it.
    pub(crate) fn begin(&mut self, id: CallId, call: TransactionCall) {
        let error = TransactionError::Fatal(FatalError::NotConfigured);
        match &mut self.transactions {
            Some(transactions) => transactions.calls.push_back((id, call)),
            None => self.writer.effects.push(Effect::completed(id, Err(error))),
        }
    }

    /// Ends an [open](TransactionCall::Open) transaction.
    pub(crate) fn end(&mut self, id: CallId, ending: Ending) {
        if let Some(transactions) = &mut self.transactions {
            transactions.end(&mut self.writer, id, ending);
        }
    }

    /// Withdraws a send, or a call that only acquires the transactional id.
    pub(crate) fn cancel(&mut self, id: CallId) {
        match &mut self.transactions {
            Some(transactions) => transactions.calls.retain(|(other, _)| *other != id),
            None => self.lists.end(id),
        }
    }

    /// Aborts the transactions whose offsets the group coordinator has not yet accepted.
    pub(crate) fn revoke(&mut self) {
        if let Some(transactions) = &mut self.transactions {
            transactions.revoke(&mut self.writer);
        }
    }

    /// Gives up what the former cluster has assigned, after a failover.
    pub(crate) fn cluster_changed(&mut self) {
        if let Some(transactions) = &mut self.transactions {
            transactions.cluster_changed(&mut self.writer);
        }
        self.writer.cluster_changed();
    }

    pub(crate) fn coordinator_responded(&mut self, response: Wire<Response>) {
        if let Some(transactions) = &mut self.transactions {
            transactions.responded(&mut self.writer, response);
        }
    }

    /// Returns what the shell must do. `is_open` says whether a broker has a connection.
    pub(crate) fn advance(&mut self, is_open: &dyn Fn(&Address) -> bool) -> Vec<Effect> {
        self.writer.expire();
        // A result can withdraw other records or let a transaction take a step, which causes
        // further results. Requests are sent only when nothing changes.
        loop {
            self.dispatch();
            let writer = &mut self.writer;
            self.lists.withdraw(writer);
            let has_stepped = match &mut self.transactions {
                Some(transactions) => transactions.advance(writer),
                None => false,
            };
            if !has_stepped && writer.results.events.is_empty() {
                writer.send_requests(is_open);
                return std::mem::take(&mut writer.effects);
            }
        }
    }

    /// Passes the writer's events to the transaction and the lists, and turns the results for
    /// receipts and outputs into effects.
    fn dispatch(&mut self) {
        let writer = &mut self.writer;
        for event in std::mem::take(&mut writer.results.events) {
            if let Some(transactions) = &mut self.transactions {
                transactions.observe(writer, &event);
            }
            let Event::Settled(settled) = event else {
                continue;
            };
            // The writer sends no batch until the processor has reacted to a failed output.
            if settled.has_failed() {
                writer.failed_outputs.extend(&settled.tickets);
            }
            self.lists.settled(writer, &settled);
            // Only the processor and receipts need this effect. Lists and transactions report their
            // own results.
            let has_outputs = !settled.tickets.is_empty();
            if has_outputs || settled.runs.iter().any(|run| run.receipts.is_some()) {
                writer.effects.push(Effect::Settle(settled));
            }
        }
    }

    /// Fails all records because the shell has stopped. The caller must still perform the
    /// [`Effect::Settle`] among the returned effects.
    pub(crate) fn abandon(&mut self) -> Vec<Effect> {
        self.writer.fail_where(|_| true, &Cause::Closed);
        self.dispatch();
        std::mem::take(&mut self.writer.effects)
    }

    pub(crate) fn is_transaction_active(&self) -> bool {
        self.transactions
            .as_ref()
            .is_some_and(Transactions::is_active)
    }

    /// Whether an application's records can be written now. A transactional producer needs a
    /// transaction that can commit.
    pub(crate) fn takes_records(&self) -> bool {
        self.transactions
            .as_ref()
            .is_none_or(Transactions::takes_records)
    }

    pub(crate) fn status(&self) -> Status {
        let mut status = self.writer.status();
        if let Some(transactions) = &self.transactions {
            transactions.describe(self.writer.now, &mut status);
        }
        status
    }

    /// What holds up a write, the current transaction, or the acquisition of the transactional id.
    pub(crate) fn retried_error(&self) -> Option<RetriedError> {
        match &self.transactions {
            Some(transactions) => transactions.retried_error(&self.writer),
            None => self.writer.last_error().cloned().map(RetriedError::Produce),
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let of_transactions = self
            .transactions
            .as_ref()
            .and_then(|transactions| transactions.next_timeout(&self.writer));
        actor_kit::earlier(of_transactions, self.writer.next_timeout())
    }
}
