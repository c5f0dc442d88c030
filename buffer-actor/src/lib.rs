//! A Kafka consumer's prefetch buffer: positions, completed fetches and the memory budget.
//!
//! The buffer decides what to fetch. Before each request, the planner offers an idle broker
//! connection ([`messages::Reserve`]); the buffer reserves partitions and returns their exact
//! offsets in one step ([`messages::Granted`]). The response ([`messages::FetchDone`]) advances the
//! *fetch position*, and delivery ([`messages::Take`]) advances the *consumed position*. Buffered
//! partitions stay in the fetch session.
//!
//! [`machine`] is the state machine, without clock or I/O; [`BufferActor`] drives it.

mod actor;
mod consumed;
mod depletion;
mod error;
mod fetch_sizes;
mod ids;
#[doc(hidden)]
pub mod machine;
mod memory;
pub mod messages;
mod model;
mod policy;
mod records;
mod recreation;
mod released;
mod shared;
mod small_map;
mod take_slot;
mod ticket;
mod watchdog;

#[doc(hidden)]
pub use actor::report::BufferReport;
#[doc(hidden)]
pub use actor::start::{ChosenStarts, HeldStart, HoldStarts, ReleaseStarts, TopicStart};
pub use actor::{BufferActor, Neighbours};
#[doc(hidden)]
pub use actor_kit::{
    ActorFailed, Alarm, Backoff, Command, Commands, Derived, Jitter, Sampled, Samples, Stop, Vital,
};
#[doc(hidden)]
pub use consumed::Consumed;
pub use consumed::{ConsumedCounts, Portion};
pub use error::PartitionError;
#[doc(hidden)]
pub use fetch_sizes::{Arrival, LinkLimit, Transfer, WaitingTopics};
pub use ids::{FetchEpoch, Lane, PartitionId, TakeId, TicketId};
pub use kafka_types::NodeId;
#[doc(hidden)]
pub use memory::{BatchBuffers, ReplyBuffer, lend};
pub use memory::{Claim, Memory};
pub use model::*;
pub use policy::{Policy, UnknownPolicy};
pub use records::{FetchedRecords, LeasedError, LeasedItem};
#[doc(hidden)]
pub use recreation::TOPIC_ID_RETENTION;
#[doc(hidden)]
pub use shared::{CommitBinding, InputClaim, Jump, JumpCause, MovedEnds, SharedLease, Stamp};
pub use shared::{EndWatch, Lags, Offsets, PartitionEof, PartitionState, ReadLimit, SharedState};
#[doc(hidden)]
pub use take_slot::TakeSlot;
#[doc(hidden)]
pub use ticket::Attachment;
pub use ticket::Ticket;
