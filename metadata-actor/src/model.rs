//! The arguments and results of offset and topic lookups.

use std::collections::BTreeMap;

/// Which offset of a partition to ask for; Java's `OffsetSpec`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OffsetSpec {
    /// The first offset of the log.
    Earliest,
    /// The end of the log: its high watermark or, with `isolation.level=read_committed`, its last stable offset.
    Latest,
    /// Of the first record whose timestamp, in milliseconds since 1970, is not less than this.
    Timestamp(i64),
    /// Of the record with the greatest timestamp (KIP-734, brokers from 3.0).
    MaxTimestamp,
    /// The first offset on the broker's own disk; without tiered storage the same as the first of the log (KIP-405, brokers from
    /// 3.4).
    EarliestLocal,
    /// The last offset in tiered storage (KIP-1005, brokers from 3.9).
    LatestTiered,
}

/// An offset that a broker told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ListedOffset {
    /// The offset.
    pub offset: i64,
    /// The timestamp of the record, in milliseconds since 1970, if one was looked for by its timestamp.
    pub timestamp: Option<i64>,
    /// The leader epoch of the offset, if the broker knows it (KIP-320).
    pub leader_epoch: Option<i32>,
}

/// A topic; Java's list of `PartitionInfo`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicInfo {
    /// Whether the cluster keeps its own records in it, as in `__consumer_offsets`.
    pub internal: bool,
    /// By index. One that the brokers did not describe is absent.
    pub partitions: BTreeMap<i32, PartitionInfo>,
}

/// Where a partition is; brokers by their ids.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionInfo {
    /// Who leads it, if anybody does.
    pub leader: Option<i32>,
    /// Who has it, the preferred leader first.
    pub replicas: Vec<i32>,
    /// Those of them that are in sync.
    pub in_sync: Vec<i32>,
    /// Those of them that are down.
    pub offline: Vec<i32>,
}
