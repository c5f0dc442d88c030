//! A small Kafka producer for dead letters.
//!
//! [`Producer::send`] returns when all in-sync replicas have the record (`acks=all`). One Produce request is in flight per
//! broker and per partition; records sent meanwhile form the next batches, in order. There is no idempotence, so a retry
//! after a lost response may write a record twice. There is no compression and no queue limit: callers bound their sends.
//!
//! A state machine routes, batches and retries; the actor performs the I/O.

mod actor;
mod codec;
mod config;
mod error;
mod handle;
mod machine;
mod message;

pub use actor::ProducerActor;
pub use config::ProducerConfig;
pub use error::ProduceError;
pub use handle::Producer;
pub use message::Message;
