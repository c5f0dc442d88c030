//! A decoded Fetch response, as views that copy no records.

use super::FLEXIBLE_SINCE;
use super::response::{ByteRange, NAME, PartitionData};
use crate::cursor::Cursor;
use bytes::Bytes;
use kafka_types::ErrorCode;
use std::ops::{Deref, Range};
use uuid::Uuid;

/// A decoded response: views into the decoder and the frame.
#[derive(Clone, Copy)]
pub struct FetchResponse<'a> {
    /// The broker's throttle time, in milliseconds (KIP-219).
    pub throttle_time_ms: i32,
    /// The top-level error code, since v7. If it is an error, the partitions must be ignored.
    pub error_code: ErrorCode,
    /// The fetch session id, or 0 for none. Since v7 (KIP-227).
    pub session_id: i32,
    pub(super) version: i16,
    pub(super) frame: &'a Bytes,
    pub(super) topics: &'a [TopicEntry],
    pub(super) partitions: &'a [PartitionData],
    pub(super) node_endpoints: &'a [NodeEndpointEntry],
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for FetchResponse<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FetchResponse")
            .field("frame", &self.frame.len())
            .finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(super) struct TopicEntry {
    pub(super) key: TopicEntryKey,
    pub(super) partitions: Range<usize>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum TopicEntryKey {
    Name(ByteRange),
    Id(Uuid),
}

#[derive(Debug)]
pub(super) struct NodeEndpointEntry {
    pub(super) node_id: i32,
    pub(super) host: ByteRange,
    pub(super) port: i32,
}

impl<'a> FetchResponse<'a> {
    /// The topics in the broker's order. A repeated topic is returned each time.
    pub fn topics(self) -> impl ExactSizeIterator<Item = Topic<'a>> {
        self.topics.iter().map(move |entry| Topic {
            response: self,
            entry,
        })
    }

    /// The number of partitions in all topics.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// The addresses of the new leaders that the partitions name, since v16 (KIP-951).
    pub fn node_endpoints(self) -> impl ExactSizeIterator<Item = NodeEndpoint<'a>> {
        self.node_endpoints.iter().map(move |entry| NodeEndpoint {
            node_id: entry.node_id,
            host: std::str::from_utf8(&self.frame[entry.host.range()]).unwrap_or_default(),
            port: entry.port,
        })
    }
}

/// A broker's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeEndpoint<'a> {
    /// The node id.
    pub node_id: i32,
    /// The host name or IP address.
    pub host: &'a str,
    /// The TCP port.
    pub port: i32,
}

/// Identifies a topic: by name up to v12, by id since v13 (KIP-516).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicKey<'a> {
    /// The name as bytes, for comparison; it is not validated as UTF-8.
    Name(&'a [u8]),
    /// The topic id.
    Id(Uuid),
}

/// A topic of a response.
#[derive(Debug, Clone, Copy)]
pub struct Topic<'a> {
    response: FetchResponse<'a>,
    entry: &'a TopicEntry,
}

impl<'a> Topic<'a> {
    /// The topic's name or id.
    pub fn key(&self) -> TopicKey<'a> {
        match self.entry.key {
            TopicEntryKey::Name(span) => TopicKey::Name(&self.response.frame[span.range()]),
            TopicEntryKey::Id(id) => TopicKey::Id(id),
        }
    }

    /// The topic's partitions in the broker's order.
    pub fn partitions(self) -> impl ExactSizeIterator<Item = Partition<'a>> {
        let response = self.response;
        let data = &response.partitions[self.entry.partitions.clone()];
        data.iter().map(move |data| Partition { response, data })
    }
}

/// A partition of a response; its fields are those of [`PartitionData`].
#[derive(Debug, Clone, Copy)]
pub struct Partition<'a> {
    response: FetchResponse<'a>,
    data: &'a PartitionData,
}

impl<'a> Partition<'a> {
    /// The record batches, as a slice that shares the frame's memory; empty if there are none. The
    /// last batch may be truncated.
    pub fn records(&self) -> Bytes {
        self.response.frame.slice(self.data.records.range())
    }

    /// The size of the record batches in bytes.
    pub fn records_len(&self) -> usize {
        self.data.records.len()
    }

    /// The aborted transactions that overlap the records, in the broker's order, which need not be
    /// offset order. Empty under `read_uncommitted`.
    pub fn aborted_transactions(&self) -> AbortedTransactions<'a> {
        let version = self.response.version;
        let bytes = &self.response.frame[self.data.aborted_transactions.range()];
        AbortedTransactions {
            cursor: Cursor::new(bytes, NAME, version, version >= FLEXIBLE_SINCE),
            left: self.data.aborted_count,
        }
    }
}

impl Deref for Partition<'_> {
    type Target = PartitionData;

    fn deref(&self) -> &PartitionData {
        self.data
    }
}

/// A transaction whose records `read_committed` must not see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The transaction's producer id.
    pub producer_id: i64,
    /// The transaction's first offset in the partition.
    pub first_offset: i64,
}

/// Parses aborted transactions one at a time, directly from the frame.
#[derive(Debug, Clone)]
pub struct AbortedTransactions<'a> {
    cursor: Cursor<'a>,
    left: usize,
}

impl Iterator for AbortedTransactions<'_> {
    type Item = AbortedTransaction;

    fn next(&mut self) -> Option<AbortedTransaction> {
        self.left = self.left.checked_sub(1)?;
        // The decoder has validated these bytes, so the reads cannot fail.
        let next = AbortedTransaction {
            producer_id: self.cursor.i64("producer_id").ok()?,
            first_offset: self.cursor.i64("first_offset").ok()?,
        };
        self.cursor.skip_tags().ok()?;
        Some(next)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for AbortedTransactions<'_> {}
