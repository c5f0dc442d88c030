//! A transaction that the application fills, and then commits or aborts.

mod commit;

use std::fmt;

use producer_actor::intake::OpenTransaction;
use tokio::sync::oneshot;

use super::inputs::Inputs;
use super::{
    AbortCause, FatalError, Mode, Output, Producer, Receipt, SendError, SendErrorKind,
    TransactionError,
};
use crate::{ConsumerHandle, GroupMetadata, Offsets, Records};

/// Records and input offsets that appear together or never. Dropping it aborts.
///
/// ```
/// # use consumer_app::{Consumer, producer::{Output, Producer}};
/// # async fn example(mut consumer: Consumer, producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
/// let records = consumer.poll(std::time::Duration::from_secs(1)).await?;
/// let mut transaction = producer.begin().await?;
/// transaction.add_inputs(&consumer, &records);
/// for record in &records {
///     transaction.enqueue(Output::to("invoices").value(record.value_bytes().unwrap_or_default())).await?;
/// }
/// transaction.commit().await?;
/// # Ok(()) }
/// ```
#[must_use = "a transaction is aborted unless it is committed"]
#[non_exhaustive]
pub struct Transaction {
    // The inputs are rewound before the next transaction can begin.
    inputs: Inputs,
    open: OpenTransaction,
    producer: Producer,
}

impl Producer {
    /// Begins a [`Transaction`], after the previous one has ended. The first call acquires
    /// `transactional.id`, which fences any other producer that has it.
    ///
    /// # Errors
    /// Only [`Fatal`](TransactionError::Fatal), for example without `transactional.id`, or once a
    /// write has shown that another producer has taken it.
    ///
    /// If the brokers are unavailable for `max.block.ms`, the cause is
    /// [`BeginTimedOut`](FatalError::BeginTimedOut), and you can call `begin` again. Keep the
    /// records that you have polled for this transaction, because the consumer does not deliver
    /// them again.
    ///
    /// [`PartlyCommitted`](FatalError::PartlyCommitted) concerns the previous transaction, whose
    /// `commit` could not report it in time.
    pub async fn begin(&self) -> Result<Transaction, TransactionError> {
        Ok(Transaction {
            open: self.sender.begin().await?,
            inputs: Inputs::default(),
            producer: self.clone(),
        })
    }
}

impl Transaction {
    /// Adds a record, like [`Producer::enqueue`]. The first one starts `transaction.timeout.ms`.
    ///
    /// # Errors
    /// As `Producer::enqueue`, or the transaction has failed already. After any error it cannot
    /// commit.
    pub async fn enqueue(&self, output: Output) -> Result<(), SendError> {
        self.enqueue_with_receipt(output).await.map(drop)
    }

    /// Like [`enqueue`](Self::enqueue), and returns the future of the record's place. A record that
    /// has been written is visible to `read_committed` consumers only if the transaction commits.
    ///
    /// # Errors
    /// As `enqueue`.
    pub async fn enqueue_with_receipt(&self, output: Output) -> Result<Receipt, SendError> {
        let admitted = self.producer.admit(output, Mode::Transactional).await;
        admitted.inspect_err(|error| {
            let cause = match error.kind() {
                SendErrorKind::TooLarge | SendErrorKind::Invalid => AbortCause::InvalidRecord,
                _ => AbortCause::Incomplete,
            };
            self.open.abort(cause(error.to_string().into()));
        })
    }

    /// Commits the offsets after `records` with the transaction. If that is aborted, the consumer
    /// delivers them again. A revocation of one of their partitions aborts it.
    ///
    /// The consumer needs `enable.auto.commit=false`. Pass each poll's result, also an empty one,
    /// before you process it. Begin a transaction with the inputs of all polls since the previous
    /// one.
    ///
    /// If several producers share a consumer, add and commit each partition's inputs in order. A
    /// transaction that would pass another's uncommitted inputs is aborted with the cause
    /// `Revoked`. Records that no transaction has added are not protected.
    ///
    /// If a task polls into a queue, an abort also affects the polls that wait there. Each one with
    /// records that the consumer delivers again aborts its own transaction with `Revoked`, which
    /// rewinds that poll's other partitions. Under steady traffic, such aborts can follow each
    /// other without end. After an abort, therefore pass each waiting poll to a transaction before
    /// you poll again.
    ///
    /// A transaction's inputs can end at the offsets that the group already has. After a seek or an
    /// abort, `commit` therefore spends up to 2 s on looking those up. If they are the same or
    /// unavailable, they cannot show whether it has committed. Unless the coordinator confirms the
    /// commit, the consumer then delivers the inputs again.
    pub fn add_inputs(&mut self, consumer: &ConsumerHandle, records: &Records) {
        self.inputs.add_records(consumer, records);
    }

    /// Commits these offsets with the transaction, as `member`. After a failure, the caller must
    /// seek. As in Java, exactly-once processing needs a consumer with `enable.auto.commit=false`.
    ///
    /// ```
    /// # async fn example(transaction: &mut consumer_app::producer::Transaction, consumer: consumer_app::Consumer, records: consumer_app::Records) -> consumer_app::Result<()> {
    /// transaction.add_offsets(consumer.group_metadata().await?, records.next_offsets());
    /// # Ok(()) }
    /// ```
    pub fn add_offsets(&mut self, member: GroupMetadata, offsets: Offsets) {
        self.inputs.add_offsets(member, offsets);
    }

    /// Waits for all records, and commits. Once it has been polled, neither dropping the future nor
    /// a [close](Producer::close) stops the commit. Only this future returns its result.
    ///
    /// # Errors
    /// After [`Aborted`](TransactionError::Aborted) or [`Unknown`](TransactionError::Unknown), the
    /// consumer of the [inputs](Self::add_inputs) continues with the first uncommitted record.
    /// [`Fatal`](TransactionError::Fatal) needs an operator. After
    /// [`PartlyCommitted`](FatalError::PartlyCommitted), the consumer continues after the inputs.
    ///
    /// After `max.block.ms` without progress, the result is `Unknown` if the commit may have been
    /// sent, and otherwise `Aborted`. The producer then ends the transaction in the background, and
    /// the next `begin` waits for that and for the consumer's seek. If the commit proves partial,
    /// that `begin` or a [close](Producer::close) returns the error.
    pub async fn commit(self) -> Result<(), TransactionError> {
        let max_block = self.producer.settings.max_transaction_block;
        let Self { inputs, open, .. } = self;
        let (reply, result) = oneshot::channel();
        open.begin_commit(|open, verdict| commit::run(open, inputs, verdict, max_block, reply));
        let closed = TransactionError::Fatal(FatalError::Closed);
        let result = result.await.unwrap_or(Err(closed));
        if let Err(TransactionError::Fatal(FatalError::PartlyCommitted { .. })) = result {
            self.producer.sender.take_late_failure();
        }
        result
    }

    /// Aborts, and waits up to `max.block.ms` for the coordinator's confirmation. Even without
    /// that, the transaction never commits.
    ///
    /// # Errors
    /// Only [`Fatal`](TransactionError::Fatal).
    pub async fn abort(mut self) -> Result<(), TransactionError> {
        self.open.abort(AbortCause::Requested);
        let result = self.open.result().await;
        self.inputs.rewind().await;
        match result {
            Err(TransactionError::Aborted(_)) => Ok(()),
            result => result,
        }
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}
