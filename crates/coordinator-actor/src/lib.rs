//! Group membership (classic and KIP-848), assignment and commits of a Kafka consumer.
//!
//! [`CoordinatorActor`] drives a state machine that has no clock or I/O.

mod actor;
pub mod assign;
mod changes;
mod codec;
mod commit;
mod config;
mod error;
mod holdings;
mod lasting_failure;
mod machine;
pub mod messages;
mod model;
mod poll_clock;
mod renewal;
mod report;
mod stats;

pub use actor::{CoordinatorActor, LinkOptions, Neighbours};
#[doc(hidden)]
pub use changes::Changes;
#[doc(hidden)]
pub use commit::{BoundOffset, BoundOffsets, CommitOutcome};
pub use config::{FirstStart, GroupConfig, GroupProtocol};
pub use error::GroupError;
#[doc(hidden)]
pub use holdings::given;
#[doc(hidden)]
pub use kafka_wire::control::find_coordinator;
#[doc(hidden)]
pub use lasting_failure::LastingFailure;
pub use model::{
    EventId, GroupMetadata, LeaveOption, OffsetAndMetadata, Offsets, RebalanceEvent, Subscription,
};
#[doc(hidden)]
pub use poll_clock::{PollClock, Polling};
#[doc(hidden)]
pub use renewal::{RenewalKind, RenewalSchedule};
#[doc(hidden)]
pub use report::{AssignmentChange, GroupReport, RebalanceWait, Standing};
pub use stats::{GroupCounts, Timing};
