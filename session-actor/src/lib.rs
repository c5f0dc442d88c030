//! A Kafka consumer's fetch connections and incremental fetch sessions (KIP-227).
//!
//! A [`SessionActor`] owns one connection (*lane*) to a broker: lane 1 holds the fetch session,
//! lane 2 is sessionless. It sends exactly the requests that the buffer granted, one at a time, and
//! reports each result to the buffer before notifying the planner that it is idle. [`machine`] and
//! [`fetch_session`] are the state machines; [`wire`] is the protocol.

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

#[doc(hidden)]
pub use actor::report::LaneReport;
pub use actor::{LaneNeighbours, LaneOptions, SessionActor};
pub use kafka_types::{ClusterSnapshot, PartitionLeader, Replicas, Topic, TopicMetadata};
pub use kafka_wire as wire;
pub use metadata_actor::messages::{NewLeader, SnapshotChanged, WatchTopics};
pub use stats::{FetchCounts, FetchSamples, FetchStats};
pub use table::{Located, PartitionTable};
