//! A Kafka consumer's fetch planner: schedules Fetch requests across brokers.
//!
//! It tracks the assignment (from the buffer), the leaders (from metadata) and idle connections
//! (from the sessions). It offers each idle connection to the buffer with that broker's partitions,
//! and sends exactly what the buffer grants. [`machine`] is the state machine; [`FetchActor`]
//! drives it.

mod actor;
#[doc(hidden)]
pub mod machine;
pub mod messages;

#[doc(hidden)]
pub use actor::CountMessages;
pub use actor::{FetchActor, LaneHandle, LaneReports, Neighbours, OpenLane};
