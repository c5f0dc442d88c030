//! Liveness, readiness, and why each partition is or is not advancing.
//!
//! [`ConsumerHandle::health`] is for probes and [`ConsumerHandle::snapshot`] for diagnosis. Both
//! read the consumer's own state and send no request to a broker. All types here implement
//! [`serde::Serialize`]. See [`crate::guide::operations`].
//!
//! [`ConsumerHandle::health`]: crate::ConsumerHandle::health
//! [`ConsumerHandle::snapshot`]: crate::ConsumerHandle::snapshot

mod age;
mod assess;
mod bounds;
mod catch_up;
mod history;
mod partition;
mod processor;
mod producer;
mod reports;
mod rest;
mod share;
mod snapshot;
mod standstill;
mod verdict;

pub(crate) use self::age::Ages;
pub(crate) use self::history::History;
pub use self::partition::{PartitionSnapshot, PartitionStatus};
pub(crate) use self::processor::ErrorText;
pub use self::processor::{BlockingRecord, ProcessorSnapshot, RouteSnapshot};
pub use self::snapshot::{
    BrokerSnapshot, FetchSessionSnapshot, GroupSnapshot, MemorySnapshot, Rebalance, RebalanceKind,
    Snapshot,
};
pub use self::verdict::{Health, HealthStatus, Problem, ProblemKind};
