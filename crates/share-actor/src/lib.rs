//! A member of a Kafka share group (KIP-932): heartbeats, one share session per leader, and
//! acknowledgements.
//!
//! Every acquisition spends one of a record's delivery attempts, so nothing is prefetched:
//! ShareFetch requests are sent only while a poll waits, and for no more records than it has
//! requested.
//!
//! A state machine without clock or I/O makes the decisions, and [`ShareActor`] performs its
//! effects. Applications use `consumer_app::share`.

mod actor;
mod config;
mod error;
mod machine;
pub mod messages;
mod model;
mod report;

pub use actor::ShareActor;
pub use config::ShareConfig;
pub use error::{AcknowledgeError, ShareError};
pub use model::{
    Acknowledged, Acknowledgements, Acquisition, Demand, Event, Fetched, Leaders, Scheduling,
};
pub use report::{PartitionReport, SessionReport, ShareMetrics, ShareReport, Traffic};
