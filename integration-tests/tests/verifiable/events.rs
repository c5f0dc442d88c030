//! The fields of the tools' events that the scenarios use. They share no code with our program.

use serde::Deserialize;

#[derive(Debug, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(crate) enum ConsumerEvent {
    PartitionsAssigned {
        partitions: Vec<Partition>,
    },
    PartitionsRevoked {
        partitions: Vec<Partition>,
    },
    RecordsConsumed {
        count: i64,
        partitions: Vec<OffsetRange>,
    },
    OffsetsCommitted {
        success: bool,
        offsets: Vec<Commit>,
    },
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(crate) enum ShareEvent {
    RecordsConsumed {
        count: u64,
        partitions: Vec<OffsetSet>,
    },
    OffsetsAcknowledged {
        success: bool,
        count: u64,
    },
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(crate) enum ReaderEvent {
    RecordData(Record),
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(crate) enum ProducerEvent {
    ProducerSendSuccess(Record),
    ProducerSendError {
        message: Option<String>,
    },
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
pub(crate) struct CopierStatus {
    /// The number of records that the process has committed.
    pub(crate) copied: Option<u64>,
}

#[derive(Debug, PartialEq, Eq, Hash, Deserialize)]
pub(crate) struct Record {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) key: Option<String>,
    pub(crate) value: String,
}

/// A scenario has one topic, so the index identifies a partition.
#[derive(Debug, Deserialize)]
pub(crate) struct Partition {
    pub(crate) partition: i32,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OffsetRange {
    pub(crate) partition: i32,
    pub(crate) min_offset: i64,
    pub(crate) max_offset: i64,
}

#[derive(Debug, Deserialize)]
pub(crate) struct OffsetSet {
    pub(crate) partition: i32,
    pub(crate) offsets: Vec<i64>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Commit {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}
