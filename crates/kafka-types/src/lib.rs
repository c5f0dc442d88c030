//! The values that the crates of the Kafka consumer share: partitions, brokers, error codes and
//! cluster metadata. Performs no I/O.

mod cluster;
mod error_code;
mod peer;
mod recovery;
mod topic_partition;

pub use cluster::{ClusterSnapshot, NodeId, PartitionLeader, Replicas, Topic, TopicMetadata};
pub use error_code::ErrorCode;
pub use peer::{Address, AddressError, Peer};
#[doc(hidden)]
pub use recovery::{Recovery, Recurrence};
pub use topic_partition::TopicPartition;
