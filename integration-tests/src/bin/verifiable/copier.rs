//! The loop of `TransactionalMessageCopier`, which copies one partition in transactions.

use std::pin::pin;

use anyhow::Result;
use consumer_app::producer::{FatalError, Output, Producer, Transaction, TransactionError};
use consumer_app::{Consumer, GroupMetadata, Record, Records, TopicPartition};
use serde_json::json;

use crate::faults::CopierFault;
use crate::options::CopierOptions;
use crate::{CLOSE, POLL, unless_transient};

struct Copier<'a> {
    options: &'a CopierOptions,
    consumer: Consumer,
    producer: Producer,
    input: TopicPartition,
    /// The records whose commit the coordinator has confirmed.
    copied: usize,
}

pub(crate) async fn run(options: &CopierOptions, shutdown: impl Future) -> Result<()> {
    let mut copier = Copier {
        options,
        consumer: options.consumer().build().await?,
        producer: options.producer().build().await?,
        input: TopicPartition::new(&*options.input_topic, options.input_partition),
        copied: 0,
    };
    copier.consumer.assign([copier.input.clone()]).await?;
    // As in Java, a signal can interrupt a transaction at any step.
    let copied = tokio::select! {
        copied = copier.copy() => copied,
        _ = pin!(shutdown) => Ok(()),
    };
    // The records of an interrupted transaction fail, which is no failure of the program.
    if let Err(error) = copier.producer.close(CLOSE).await {
        tracing::info!("closed: {error}");
    }
    copier.print("ShutdownComplete");
    copier.consumer.close(CLOSE).await?;
    copied
}

impl Copier<'_> {
    async fn copy(&mut self) -> Result<()> {
        let mut must_seek = false;
        loop {
            self.print("ProcessLoop");
            // The previous transaction has ended once `begin` returns, so the committed offset is
            // final.
            let transaction = self.begin().await?;
            if must_seek {
                self.seek_to_committed().await?;
            }
            let records = self.poll().await?;
            let is_committed = self.transact(transaction, &records).await?;
            if is_committed {
                self.copied += records.len();
            }
            // With `add_inputs`, the producer seeks back by itself.
            must_seek = !is_committed && !self.options.use_group_metadata;
        }
    }

    async fn begin(&self) -> Result<Transaction> {
        loop {
            match self.producer.begin().await {
                Err(TransactionError::Fatal(error @ FatalError::BeginTimedOut { .. })) => {
                    tracing::warn!("retrying: {error}");
                }
                result => return Ok(result?),
            }
        }
    }

    async fn poll(&mut self) -> Result<Records> {
        loop {
            let polled = unless_transient(self.consumer.poll(POLL).await)?;
            if let Some(records) = polled.filter(|records| !records.is_empty()) {
                return Ok(records);
            }
        }
    }

    async fn seek_to_committed(&self) -> Result<()> {
        let committed = self.consumer.committed([&self.input]).await?;
        let committed = committed.into_values().flatten().next();
        let offset = committed.map_or(0, |committed| committed.offset);
        Ok(self.consumer.seek(&self.input, offset).await?)
    }

    /// Returns whether the transaction is known to have committed.
    async fn transact(&self, mut transaction: Transaction, records: &Records) -> Result<bool> {
        let has = |fault| self.options.fault == Some(fault);
        let mut outputs = Vec::from_iter(records.iter().map(|record| self.output(&record)));
        if has(CopierFault::SkipsRecords) {
            outputs.pop();
        }
        if has(CopierFault::ReversesRecords) {
            outputs.reverse();
        }
        let mut receipts = Vec::new();
        for output in outputs {
            // After a failure, `commit` returns the cause.
            if let Ok(receipt) = transaction.enqueue_with_receipt(output).await {
                receipts.push(receipt);
            }
        }
        let aborts = self.options.enable_random_aborts && fastrand::u8(..3) == 0;
        if aborts && has(CopierFault::CommitsInsteadOfAborting) {
            transaction.commit().await?;
            return Ok(false);
        }
        self.add_offsets(&mut transaction, records);
        if aborts {
            // An abort discards unsent records, so half of the aborts wait until all are written.
            // The others wait for the first record, because Java's copier aborts only after a
            // write. Before that, a coordinator that is being replaced can fence any client
            // (`docs/compatibility.md`).
            if fastrand::bool() {
                receipts.truncate(1);
            }
            if let Some(receipt) = receipts.pop() {
                drop(receipt.await);
            }
            transaction.abort().await?;
            return Ok(false);
        }
        match transaction.commit().await {
            Ok(()) => Ok(true),
            Err(error @ TransactionError::Fatal(_)) => Err(error.into()),
            Err(error) => {
                tracing::warn!("continuing: {error}");
                Ok(false)
            }
        }
    }

    fn output(&self, record: &Record<'_>) -> Output {
        let mut output = Output::to(&self.options.output_topic).partition(record.partition());
        if let Some(key) = record.key() {
            output = output.key_copied(key);
        }
        if let Some(value) = record.value() {
            output = output.value_copied(value);
        }
        output
    }

    fn add_offsets(&self, transaction: &mut Transaction, records: &Records) {
        if self.options.use_group_metadata {
            transaction.add_inputs(&self.consumer, records);
            return;
        }
        let group = GroupMetadata {
            group_id: self.options.consumer_group.as_str().into(),
            generation_id: -1,
            member_id: "".into(),
            group_instance_id: None,
        };
        transaction.add_offsets(group, records.next_offsets());
    }

    /// Java's copier prints lines of this form instead of events.
    fn print(&self, stage: &str) {
        let status = json!({
            "transactionalId": self.options.transactional_id,
            "stage": stage,
            "totalProcessed": self.copied,
        });
        println!("{status}");
    }
}
