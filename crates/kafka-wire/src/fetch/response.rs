//! Decodes Fetch responses.

use super::view::{FetchResponse, NodeEndpointEntry, TopicEntry, TopicEntryKey};
use super::{
    FLEXIBLE_SINCE, LOG_START_SINCE, RACKS_SINCE, SESSIONS_SINCE, TOPIC_IDS_SINCE, VERSIONS,
};
use crate::cursor::Cursor;
use crate::malformed::{Malformed, Problem};
use bytes::Bytes;
use kafka_types::ErrorCode;

/// The message's name in Kafka's schema files.
pub(super) const NAME: &str = "FetchResponse";

/// The first version with the endpoints of new leaders (KIP-951).
const NODE_ENDPOINTS_SINCE: i16 = 16;

/// The fields of one partition in a response, except for its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionData {
    /// The partition index.
    pub partition: i32,
    /// The partition's error code.
    pub error_code: ErrorCode,
    /// The high watermark, which bounds what consumers can read; -1 if unknown.
    pub high_watermark: i64,
    /// The last stable offset, which bounds what `read_committed` can read; -1 if unknown.
    pub last_stable_offset: i64,
    /// The log start offset; -1 if unknown, and before v5.
    pub log_start_offset: i64,
    /// The replica to fetch from in the future, if the broker names one (KIP-392).
    pub preferred_read_replica: Option<i32>,
    /// The current leader, if this broker is not the leader and knows which one is (KIP-951).
    pub current_leader: Option<LeaderIdAndEpoch>,
    /// The epoch and offset at which the broker's log diverges from the fetcher's, if it does
    /// (KIP-595).
    pub diverging_epoch: Option<EpochEndOffset>,
    pub(super) aborted_transactions: ByteRange,
    pub(super) aborted_count: usize,
    pub(super) records: ByteRange,
}

/// A leader and its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderIdAndEpoch {
    /// The leader's node id.
    pub leader_id: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
}

/// An epoch and the offset at which it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The largest epoch that both logs have.
    pub epoch: i32,
    /// The epoch's end offset in the broker's log.
    pub end_offset: i64,
}

/// A byte range within the frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ByteRange {
    start: usize,
    len: usize,
}

impl ByteRange {
    /// The bytes from `start` to the cursor's position.
    fn since(start: usize, cursor: &Cursor<'_>) -> Self {
        let len = cursor.position() - start;
        Self { start, len }
    }

    /// The `len` bytes before the cursor's position.
    fn last(len: usize, cursor: &Cursor<'_>) -> Self {
        Self::since(cursor.position() - len, cursor)
    }

    pub(super) fn range(self) -> std::ops::Range<usize> {
        self.start..self.start + self.len
    }

    pub(super) fn len(self) -> usize {
        self.len
    }
}

/// Decodes Fetch responses into vectors that it reuses.
///
/// Decoding is all or nothing: every count and length is validated before the caller sees any part
/// of the response.
#[derive(Debug, Default)]
pub struct FetchDecoder {
    topics: Vec<TopicEntry>,
    partitions: Vec<PartitionData>,
    node_endpoints: Vec<NodeEndpointEntry>,
}

impl FetchDecoder {
    /// Decodes `frame`, a response without its correlation id. `max_partitions` limits the number
    /// of partitions, which keeps the decoder's memory proportional to the request.
    ///
    /// ```
    /// use bytes::Bytes;
    /// use kafka_wire::fetch::{FetchDecoder, TopicKey};
    ///
    /// let frame = Bytes::from_static(&[
    ///     0, 0, 0, 0, // throttle time
    ///     0, 0, 0, 1, 0, 1, b't', // one topic
    ///     0, 0, 0, 1, 0, 0, 0, 7, 0, 0, // one partition: 7, no error
    ///     0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 9, // high watermark, last stable offset
    ///     0xff, 0xff, 0xff, 0xff, // no list of aborted transactions
    ///     0, 0, 0, 3, 1, 2, 3, // records
    /// ]);
    /// let mut decoder = FetchDecoder::default();
    /// let response = decoder.decode(4, &frame, 1)?;
    /// for topic in response.topics() {
    ///     assert_eq!(topic.key(), TopicKey::Name(b"t"));
    ///     for partition in topic.partitions() {
    ///         assert_eq!((partition.partition, partition.high_watermark), (7, 9));
    ///         assert_eq!(partition.records(), &frame[frame.len() - 3..]);
    ///     }
    /// }
    /// # Ok::<(), kafka_wire::Malformed>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The first field whose count or length exceeds the remaining bytes. Trailing bytes are
    /// ignored.
    pub fn decode<'a>(
        &'a mut self,
        version: i16,
        frame: &'a Bytes,
        max_partitions: usize,
    ) -> Result<FetchResponse<'a>, Malformed> {
        self.topics.clear();
        self.partitions.clear();
        self.node_endpoints.clear();
        let mut cursor = Cursor::new(frame, NAME, version, version >= FLEXIBLE_SINCE);
        if !(VERSIONS.min..=VERSIONS.max).contains(&version) {
            return Err(cursor.fault(0, "version", Problem::Version));
        }
        // These tagged fields belong to the response header.
        cursor.skip_tags()?;
        let throttle_time_ms = cursor.i32("throttle_time_ms")?;
        let (error_code, session_id) = match version >= SESSIONS_SINCE {
            true => (cursor.i16("error_code")?, cursor.i32("session_id")?),
            false => (0, 0),
        };
        for _ in 0..list(&mut cursor, min_topic_size(version), "responses")? {
            self.topic(&mut cursor, max_partitions)?;
        }
        tagged(&mut cursor, |tag, section| match tag {
            0 if version >= NODE_ENDPOINTS_SINCE => self.node_endpoints(section).map(|()| true),
            _ => Ok(false),
        })?;
        Ok(FetchResponse {
            throttle_time_ms,
            error_code: ErrorCode(error_code),
            session_id,
            version,
            frame,
            topics: &self.topics,
            partitions: &self.partitions,
            node_endpoints: &self.node_endpoints,
        })
    }

    fn topic(&mut self, cursor: &mut Cursor<'_>, max_partitions: usize) -> Result<(), Malformed> {
        let version = cursor.version();
        let key = match version >= TOPIC_IDS_SINCE {
            true => TopicEntryKey::Id(cursor.uuid("topic_id")?),
            false => {
                let len = required(cursor, "topic", Cursor::string)?.len();
                TopicEntryKey::Name(ByteRange::last(len, cursor))
            }
        };
        let position = cursor.position();
        let count = list(cursor, min_partition_size(version), "partitions")?;
        let first = self.partitions.len();
        if count > max_partitions - first {
            let limit = max_partitions;
            return Err(cursor.fault(position, "partitions", Problem::MoreThanAsked { limit }));
        }
        for _ in 0..count {
            self.partitions.push(partition(cursor)?);
        }
        self.topics.push(TopicEntry {
            key,
            partitions: first..self.partitions.len(),
        });
        cursor.skip_tags()
    }

    fn node_endpoints(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Malformed> {
        // An entry has a node id, a host, a port, a rack and tagged fields.
        const MIN_SIZE: usize = 4 + 1 + 4 + 1 + 1;
        self.node_endpoints.clear();
        for _ in 0..list(cursor, MIN_SIZE, "node_endpoints")? {
            let node_id = cursor.i32("node_id")?;
            let position = cursor.position();
            let host = required(cursor, "host", Cursor::string)?;
            if std::str::from_utf8(host).is_err() {
                return Err(cursor.fault(position, "host", Problem::NotUtf8));
            }
            let host = ByteRange::last(host.len(), cursor);
            let port = cursor.i32("port")?;
            cursor.string("rack")?;
            cursor.skip_tags()?;
            let endpoint = NodeEndpointEntry {
                node_id,
                host,
                port,
            };
            self.node_endpoints.push(endpoint);
        }
        Ok(())
    }
}

fn partition(cursor: &mut Cursor<'_>) -> Result<PartitionData, Malformed> {
    const ABORTED_BYTES: usize = 8 + 8;
    let version = cursor.version();
    let partition = cursor.i32("partition_index")?;
    let error_code = ErrorCode(cursor.i16("error_code")?);
    let high_watermark = cursor.i64("high_watermark")?;
    let last_stable_offset = cursor.i64("last_stable_offset")?;
    let log_start_offset = match version >= LOG_START_SINCE {
        true => cursor.i64("log_start_offset")?,
        false => -1,
    };
    // An aborted transaction has a producer id and a first offset. In a flexible version, its
    // tagged fields take at least one more byte.
    let least = if cursor.is_flexible() {
        ABORTED_BYTES + 1
    } else {
        ABORTED_BYTES
    };
    let aborted_count = cursor.count(least, "aborted_transactions")?.unwrap_or(0);
    let start = cursor.position();
    for _ in 0..aborted_count {
        cursor.take(ABORTED_BYTES, "aborted_transactions")?;
        cursor.skip_tags()?;
    }
    let aborted_transactions = ByteRange::since(start, cursor);
    let preferred_read_replica = match version >= RACKS_SINCE {
        true => Some(cursor.i32("preferred_read_replica")?).filter(|node| *node >= 0),
        false => None,
    };
    let records = cursor.bytes("records")?.unwrap_or_default().len();
    let mut data = PartitionData {
        partition,
        error_code,
        high_watermark,
        last_stable_offset,
        log_start_offset,
        preferred_read_replica,
        current_leader: None,
        diverging_epoch: None,
        aborted_transactions,
        aborted_count,
        records: ByteRange::last(records, cursor),
    };
    tagged(cursor, |tag, section| {
        match tag {
            0 => {
                let epoch = section.i32("diverging_epoch")?;
                let end_offset = section.i64("diverging_epoch")?;
                let diverging = EpochEndOffset { epoch, end_offset };
                data.diverging_epoch = (epoch >= 0).then_some(diverging);
            }
            1 => {
                let leader_id = section.i32("current_leader")?;
                let leader_epoch = section.i32("current_leader")?;
                let leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
                data.current_leader = (leader_id >= 0 && leader_epoch >= 0).then_some(leader);
            }
            // The snapshot id, an end offset and an epoch, concerns only replicas.
            2 => {
                section.take(8 + 4, "snapshot_id")?;
            }
            _ => return Ok(false),
        }
        section.skip_tags()?;
        Ok(true)
    })?;
    Ok(data)
}

/// Reads the tagged fields at the end of a structure. `known` returns whether it read the field; if
/// so, it must have consumed all of it.
fn tagged<'a>(
    cursor: &mut Cursor<'a>,
    mut known: impl FnMut(u32, &mut Cursor<'a>) -> Result<bool, Malformed>,
) -> Result<(), Malformed> {
    if !cursor.is_flexible() {
        return Ok(());
    }
    for _ in 0..cursor.tags()? {
        let tag = cursor.unsigned_varint("tag")?;
        let mut section = cursor.section("tagged field")?;
        let start = section.position();
        let claimed = section.left();
        if known(tag, &mut section)? && section.left() > 0 {
            let used = section.position() - start;
            let problem = Problem::TagSize { claimed, used };
            return Err(cursor.fault(start, "tagged field", problem));
        }
    }
    Ok(())
}

/// Reads the count of an array, and treats null as empty.
#[inline(always)]
fn list(cursor: &mut Cursor<'_>, least: usize, field: &'static str) -> Result<usize, Malformed> {
    Ok(cursor.count(least, field)?.unwrap_or(0))
}

fn required<'a, T>(
    cursor: &mut Cursor<'a>,
    field: &'static str,
    read: impl FnOnce(&mut Cursor<'a>, &'static str) -> Result<Option<T>, Malformed>,
) -> Result<T, Malformed> {
    let position = cursor.position();
    match read(cursor, field)? {
        Some(value) => Ok(value),
        None => Err(cursor.fault(position, field, Problem::Null)),
    }
}

/// The minimum size of a topic entry: its name or id, its partition count and its tagged fields.
fn min_topic_size(version: i16) -> usize {
    match version {
        TOPIC_IDS_SINCE.. => 16 + 1 + 1,
        FLEXIBLE_SINCE => 1 + 1 + 1,
        _ => 2 + 4,
    }
}

/// The minimum size of a partition entry.
fn min_partition_size(version: i16) -> usize {
    let fixed = 4 + 2 + 8 + 8;
    let log_start = if version >= LOG_START_SINCE { 8 } else { 0 };
    let replica = if version >= RACKS_SINCE { 4 } else { 0 };
    // The aborted transactions, the records and any tagged fields each have a count or length.
    let counts = if version >= FLEXIBLE_SINCE {
        1 + 1 + 1
    } else {
        4 + 4
    };
    fixed + log_start + replica + counts
}
