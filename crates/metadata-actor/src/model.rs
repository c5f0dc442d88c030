//! The arguments and results of offset and topic lookups.

use std::collections::BTreeMap;

/// The offset to look up; Java's `OffsetSpec`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OffsetSpec {
    /// The first offset of the log.
    Earliest,
    /// Where a start at the end begins: the last stable offset or, with
    /// `isolation.level=read_uncommitted`, the high watermark.
    Latest,
    /// The first record at or after this Unix time in milliseconds.
    Timestamp(i64),
    /// The record with the greatest timestamp (KIP-734, Kafka 3.0+).
    MaxTimestamp,
    /// The first offset on the broker's own disk. Without tiered storage, this is the log start
    /// offset (KIP-405, Kafka 3.4+).
    EarliestLocal,
    /// The last offset in tiered storage (KIP-1005, brokers from 3.9).
    LatestTiered,
    /// The high watermark, whatever the `isolation.level`. Committed records can lie between the
    /// last stable offset and it.
    HighWatermark,
}

/// The result of an offset lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ListedOffset {
    /// The offset that the broker found.
    pub offset: i64,
    /// The record's Unix time in milliseconds, for lookups by timestamp.
    pub timestamp: Option<i64>,
    /// The leader epoch of the offset, if the broker knows it (KIP-320).
    pub leader_epoch: Option<i32>,
}

/// The description of a topic that `list_topics` returns. It corresponds to a list of
/// `PartitionInfo` in the Java client.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicInfo {
    /// Whether the topic is internal, like `__consumer_offsets`.
    pub internal: bool,
    /// The partitions that the broker described, by index.
    pub partitions: BTreeMap<i32, PartitionInfo>,
}

/// A partition's leader and replicas, as broker ids.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionInfo {
    /// The leader, if any.
    pub leader: Option<i32>,
    /// All replicas, preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas (ISR).
    pub in_sync: Vec<i32>,
    /// The offline replicas.
    pub offline: Vec<i32>,
}
