//! Custody of partitions, completed fetches, byte budget and leases of a Kafka consumer.
//!
//! The buffer decides what may be fetched: before each request the planner offers an idle lane of a node
//! ([`messages::Reserve`]), and the buffer answers with the exact offsets to send, taking custody of those partitions in the
//! same step ([`messages::Granted`]). What comes back ([`messages::FetchDone`]) moves the *fetch position*; the *consumed
//! position* moves when the application is given records ([`messages::Take`]). Nothing is ever left out of a session for being
//! buffered.
//!
//! [`machine`] is the whole of the decisions, without clock or I/O; [`BufferActor`] is a thin shell around it.

mod actor;
mod consumed;
mod depletion;
mod error;
mod ids;
#[doc(hidden)]
pub mod machine;
mod memory;
pub mod messages;
mod model;
mod policy;
mod records;
mod shared;
mod take_slot;
mod ticket;
mod watchdog;

pub use actor::{BufferActor, Neighbours};
#[doc(hidden)]
pub use actor_kit::{
    ActorFailed, Alarm, Backoff, Command, Commands, Derived, Jitter, Sampled, Samples, Stop, Vital,
};
pub use consumed::{Consumed, ConsumedCounts, Portion};
pub use error::PartitionError;
pub use ids::{FetchEpoch, Lane, PartitionId, TakeId, TicketId};
pub use kafka_types::NodeId;
pub use memory::{BatchBuffers, Claim, Memory, ReplyBuffer, lend};
pub use model::*;
pub use policy::{Policy, UnknownPolicy};
pub use records::{FetchedRecords, LeasedError, LeasedItem};
pub use shared::{EndWatch, Lags, Offsets, PartitionEof, PartitionState, ReadLimit, SharedState};
pub use take_slot::TakeSlot;
pub use ticket::Ticket;
