//! Cluster metadata and offset lookups for a Kafka consumer.
//!
//! Requests use dedicated connections, so they never wait behind a Fetch long poll. A state machine
//! chooses the requests and brokers; the actor performs the I/O.

mod actor;
#[doc(hidden)]
pub mod admin;
mod buffer;
mod codec;
mod failure;
mod listing;
mod lookup_queue;
mod lookups;
mod machine;
pub mod messages;
mod model;
mod partition_counts;
mod queries;
mod refresh;
mod request_queue;
#[cfg(test)]
mod tests;
mod topic_ids;
mod unavailable;
mod view;
mod watch;

pub use actor::MetadataActor;
#[doc(hidden)]
pub use actor::{
    AskPartitions, ListAvailableOffsets, ListOffsets, ListTopics, NameTopics, Neighbours, Options,
    Status, SurveyTopics,
};
#[doc(hidden)]
pub use failure::report_interval;
#[doc(hidden)]
pub use listing::Listing;
#[doc(hidden)]
pub use machine::{MetadataConfig, MetadataReport};
pub use model::{ListedOffset, OffsetSpec, PartitionInfo, TopicInfo};
#[doc(hidden)]
pub use partition_counts::PartitionsUnknown;
#[doc(hidden)]
pub use queries::OffsetsUnknown;
