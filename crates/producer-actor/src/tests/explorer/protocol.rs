//! The requests and responses between the producer and the model of the cluster, reduced to what
//! decides their effect.

use kafka_types::ErrorCode;

use super::records::{Record, RecordSet};

/// The number of the topic's partitions, and also of the brokers.
pub(super) const PARTITIONS: usize = 2;

/// An index of a broker.
pub(super) type Node = usize;

/// A partition's leader, and the leader epoch.
pub(super) type Leader = (Node, i32);

/// A producer epoch and a sequence number. The cluster only ever assigns one producer id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Sequence {
    pub(super) epoch: i16,
    pub(super) number: i32,
}

impl Sequence {
    pub(super) const fn after(self, records: usize) -> Self {
        Self {
            epoch: self.epoch,
            number: self.number + records as i32,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Batch {
    pub(super) partition: usize,
    /// That of the first record; `None` without idempotence.
    pub(super) sequence: Option<Sequence>,
    pub(super) records: RecordSet,
}

impl Batch {
    pub(super) fn numbered(self) -> impl Iterator<Item = (Record, Option<Sequence>)> {
        let number = move |position| self.sequence.map(|first| first.after(position));
        (self.records.iter().enumerate()).map(move |(position, record)| (record, number(position)))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Rejection {
    pub(super) code: ErrorCode,
    /// The positions of the invalid records (KIP-467).
    pub(super) invalid: Vec<usize>,
    /// The current leader (KIP-951).
    pub(super) leader: Option<Leader>,
}

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Self {
        Self {
            code,
            invalid: Vec::new(),
            leader: None,
        }
    }
}

/// The base offset or the error for each partition of a Produce request.
pub(super) type ProduceResponse = Vec<(usize, Result<usize, Rejection>)>;

/// A request to the transaction coordinator or the group coordinator, with its producer epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Call {
    InitProducerId(Option<i16>),
    AddPartitionsToTxn(i16, [bool; PARTITIONS]),
    AddOffsetsToTxn(i16),
    TxnOffsetCommit(i16, Record),
    EndTxn(i16, Marker),
}

/// A coordinator's response. A success has the producer's epoch from now on.
pub(super) type CallResponse = Result<i16, ErrorCode>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Marker {
    Commit,
    Abort,
}
