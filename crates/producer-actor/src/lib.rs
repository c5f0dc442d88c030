//! The Kafka producer, which writes an application's records and a processor's outputs and dead
//! letters.
//!
//! A write waits for all in-sync replicas, unless an application has chosen `acks=1`. With
//! idempotence, up to five Produce requests are in flight per broker. Each record is encoded once,
//! into its partition's open batch, and gets one result. The callers of [`Producer`] bound their
//! own memory, and wait for lists of records. An application waits for room in the memory, and gets
//! a receipt for each record.
//!
//! | [`ProducerConfig`] | calls | after a lost response |
//! |---|---|---|
//! | the default | [`Producer::send`], [`Producer::send_all`] | the retry may write a record twice |
//! | `idempotence` | the same | the broker recognizes the retry by its sequence number |
//! | `transactions` | [`Producer::transact`] | records and input offsets commit together, once, or not at all |
//!
//! Transactions need Kafka 2.5. They use version 2 of the protocol (KIP-890) if the cluster has
//! finalized it.
//!
//! State machines route, batch, retry and run transactions; the actor performs the I/O.

mod actor;
mod codec;
mod config;
mod error;
mod handle;
#[doc(hidden)]
pub mod intake;
mod machine;
mod message;
mod outcome;
mod packed;
mod partitioner;
mod released;
mod report;
mod streak;
#[cfg(test)]
mod tests;
mod ticket;
mod transaction;

pub use actor::ProducerActor;
pub use config::{IntakeConfig, ProducerConfig, TransactionConfig, UnwritableTopic};
pub use error::{ProduceError, RetriedError, SendFailure};
pub use handle::Producer;
pub use machine::FailedRecord;
#[cfg(feature = "test-fuzz")]
pub use machine::check_rebuild;
pub use message::{Message, Placement, View};
pub use metadata_actor::admin::{NewTopic, RequestError as CreateError};
pub use outcome::{Cause, Failure, Outcome, Written};
pub use packed::PackedMessages;
pub use partitioner::Partitioner;
pub use record_batch::Compression;
pub use released::Packer;
pub use report::{Unavailable, Verdict, WriteReport};
pub use ticket::{OutputResults, Prospect, Ticket};
pub use transaction::{
    AbortCause, FatalError, InputOffset, Member, Resource, Transaction, TransactionError,
    TransientCause,
};
