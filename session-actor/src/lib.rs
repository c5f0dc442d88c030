//! One node of a Kafka cluster as a consumer fetches from it: connections, correlation, versions, and the incremental fetch
//! session (KIP-227).
//!
//! A [`SessionActor`] is one *lane* of a node: lane 1 holds the fetch session, lane 2 is sessionless. It sends exactly the
//! requests that the buffer granted, one at a time, and tells the buffer what came of each before it tells the planner that it
//! is idle. [`machine`] and [`fetch_session`] are the decisions, [`wire`] is what goes over the connection.

mod actor;
mod decode;
#[doc(hidden)]
pub mod fetch_session;
#[doc(hidden)]
pub mod machine;
pub mod messages;
mod stalls;
mod stats;
mod table;

pub use actor::{LaneNeighbours, LaneOptions, SessionActor};
pub use kafka_types::{ClusterSnapshot, PartitionLeader, Replicas, Topic, TopicMetadata};
pub use kafka_wire as wire;
pub use metadata_actor::messages::{NewLeader, SnapshotChanged, WatchTopics};
pub use stats::{FetchCounts, FetchSamples, FetchStats};
pub use table::{Located, PartitionTable};
