use std::io;

use record_batch::TopicPartition;

/// An error from the test broker's control API.
///
/// Kafka clients receive protocol error codes instead.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A listener could not be opened.
    #[error("node {node} cannot listen on {address}: {source}; is the port in use?")]
    Bind {
        /// The node.
        node: i32,
        /// Host and port.
        address: String,
        /// The I/O error.
        source: io::Error,
    },

    /// A builder setting is invalid.
    #[error("{setting} is {value}, {allowed}")]
    Setting {
        /// The builder's method.
        setting: &'static str,
        /// The rejected value.
        value: String,
        /// A description of the allowed values.
        allowed: &'static str,
    },

    /// There is no such node in the cluster.
    #[error("there is no node {node}; the cluster has the nodes 1 to {nodes}")]
    UnknownNode {
        /// The requested node id.
        node: i32,
        /// The number of nodes.
        nodes: i32,
    },

    /// The node was killed and accepts nothing until it is restarted.
    #[error("node {node} is down; call restart_node")]
    NodeDown {
        /// The node.
        node: i32,
    },

    /// There is no such topic.
    #[error("there is no topic {topic:?}; create it with create_topic or on the builder")]
    UnknownTopic {
        /// The requested topic.
        topic: String,
    },

    /// The topic has no such partition.
    #[error("topic {topic:?} has the partitions 0 to {last}, not {partition}")]
    UnknownPartition {
        /// The topic.
        topic: String,
        /// The requested partition.
        partition: i32,
        /// The highest partition index.
        last: i32,
    },

    /// A topic cannot be created or changed with these arguments.
    #[error("topic {topic:?}: {reason}")]
    Topic {
        /// The topic.
        topic: String,
        /// The reason for the failure.
        reason: String,
    },

    /// Bytes cannot be appended to a log.
    #[error("{partition}: {reason}")]
    Append {
        /// The partition.
        partition: TopicPartition,
        /// The reason why the bytes were rejected.
        reason: String,
    },

    /// An offset lies outside the range that the operation allows.
    #[error(
        "{partition}: offset {offset} is out of range (log start {log_start}, high watermark {high_watermark})"
    )]
    OffsetOutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The rejected offset.
        offset: i64,
        /// The first offset of the log.
        log_start: i64,
        /// The high watermark of the log.
        high_watermark: i64,
    },

    /// A log holds a batch that cannot be decoded, which only `append_raw` can cause.
    #[error("{partition} cannot be read: {reason}")]
    Unreadable {
        /// The partition.
        partition: TopicPartition,
        /// The fault in the batch.
        reason: String,
    },
}
