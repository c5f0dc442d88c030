//! Encodes Fetch requests.

use super::{
    FLEXIBLE_SINCE, LOG_START_SINCE, RACKS_SINCE, SESSIONS_SINCE, TOPIC_IDS_SINCE, VERSIONS,
};
use crate::header::{RequestHeader, TooLong, append_frame};
use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::ApiKey;
use uuid::Uuid;

/// The first version with the partition's leader epoch (KIP-320).
const LEADER_EPOCH_SINCE: i16 = 9;
/// The last version whose replica id is not a tagged field.
const REPLICA_ID_UNTIL: i16 = 14;
/// The replica id that identifies a consumer.
const CONSUMER: i32 = -1;
/// A consumer's value for the log start offset and the last fetched epoch, which only replicas
/// have.
const NOT_A_REPLICA: i32 = -1;

/// Which records a consumer may see (`isolation.level`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum IsolationLevel {
    /// All records up to the high watermark.
    #[default]
    ReadUncommitted = 0,
    /// Records up to the last stable offset, which excludes open transactions.
    ReadCommitted = 1,
}

/// A topic as a request names it: by name up to v12, by id since v13.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchTopic<'a> {
    /// The topic name.
    pub name: &'a str,
    /// The topic id; nil if unknown. v13 and later require a known id.
    pub id: Uuid,
}

/// A partition to fetch from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPartition<'a> {
    /// The topic. Consecutive partitions of one topic share a topic entry in the request.
    pub topic: FetchTopic<'a>,
    /// The partition index.
    pub partition: i32,
    /// The last known leader epoch, or -1. Sent since v9 (KIP-320).
    pub current_leader_epoch: i32,
    /// The first offset to fetch.
    pub fetch_offset: i64,
    /// The byte limit for this partition. A larger first batch is still returned (KIP-74).
    pub partition_max_bytes: i32,
}

/// A partition to remove from the fetch session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForgottenPartition<'a> {
    /// The topic.
    pub topic: FetchTopic<'a>,
    /// The partition index.
    pub partition: i32,
}

/// A Fetch request without its partitions, which come from the caller's own structures when it is
/// encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchRequest<'a> {
    /// How long the broker may wait for `min_bytes`, in milliseconds.
    pub max_wait_ms: i32,
    /// The broker responds before `max_wait_ms` once this many bytes are available.
    pub min_bytes: i32,
    /// The byte limit for the whole response. A larger first batch is still returned.
    pub max_bytes: i32,
    /// `isolation.level`.
    pub isolation_level: IsolationLevel,
    /// The fetch session id, or 0 for none. Sent since v7 (KIP-227).
    pub session_id: i32,
    /// The session epoch: 0 creates a session, and -1 closes it or fetches without one.
    pub session_epoch: i32,
    /// `client.rack`, empty for none. Sent since v11 (KIP-392).
    pub rack_id: &'a str,
}

impl FetchRequest<'_> {
    /// Appends the request to `out` as one frame, including its length and header. `partitions` and
    /// `forgotten` are traversed three times, so they should be cheap to clone. Nothing is appended
    /// on an error.
    ///
    /// # Errors
    ///
    /// The version is unsupported or cannot represent the request; see [`EncodeError`].
    pub fn encode<'p>(
        &self,
        version: i16,
        header: RequestHeader<'_>,
        partitions: impl Iterator<Item = FetchPartition<'p>> + Clone,
        forgotten: impl Iterator<Item = ForgottenPartition<'p>> + Clone,
        out: &mut BytesMut,
    ) -> Result<(), EncodeError> {
        if !(VERSIONS.min..=VERSIONS.max).contains(&version) {
            return Err(EncodeError::Version(version));
        }
        if version < SESSIONS_SINCE && forgotten.clone().next().is_some() {
            return Err(EncodeError::Forgotten(version));
        }
        append_frame(out, |out| {
            header.encode(ApiKey::Fetch, version, version >= FLEXIBLE_SINCE, out)?;
            Encoder { out, version }.request(self, partitions, forgotten)
        })
    }
}

/// Why a request cannot be encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// This client does not support the version.
    #[error("this client does not support Fetch v{0}")]
    Version(i16),
    /// The request has forgotten partitions, which need v7 or later.
    #[error("Fetch v{0} has no sessions to forget partitions from")]
    Forgotten(i16),
    /// A topic's id is unknown, and v13 and later require it.
    #[error("Fetch v{version} names topics by id, and the id of {topic:?} is not known")]
    NoTopicId {
        /// The version of the request.
        version: i16,
        /// The topic without an id.
        topic: Box<str>,
    },
    /// A value is too long for its field, or the request for a frame.
    #[error(transparent)]
    TooLong(#[from] TooLong),
}

/// Consecutive fixed-size fields. They are appended together, because each append to a `BytesMut`
/// checks its capacity.
struct Fields {
    /// The longest run is a partition's.
    bytes: [u8; 32],
    len: usize,
}

impl Fields {
    const fn new() -> Self {
        Self {
            bytes: [0; 32],
            len: 0,
        }
    }

    #[inline]
    fn put<const N: usize>(&mut self, field: [u8; N]) {
        self.bytes[self.len..self.len + N].copy_from_slice(&field);
        self.len += N;
    }

    #[inline]
    fn append_to(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.bytes[..self.len]);
    }
}

struct Encoder<'o> {
    out: &'o mut BytesMut,
    version: i16,
}

impl Encoder<'_> {
    fn request<'p>(
        &mut self,
        request: &FetchRequest<'_>,
        partitions: impl Iterator<Item = FetchPartition<'p>> + Clone,
        forgotten: impl Iterator<Item = ForgottenPartition<'p>> + Clone,
    ) -> Result<(), EncodeError> {
        let mut fields = Fields::new();
        if self.version <= REPLICA_ID_UNTIL {
            fields.put(CONSUMER.to_be_bytes());
        }
        fields.put(request.max_wait_ms.to_be_bytes());
        fields.put(request.min_bytes.to_be_bytes());
        fields.put(request.max_bytes.to_be_bytes());
        fields.put([request.isolation_level as u8]);
        if self.version >= SESSIONS_SINCE {
            fields.put(request.session_id.to_be_bytes());
            fields.put(request.session_epoch.to_be_bytes());
        }
        fields.append_to(self.out);
        self.topics(partitions, |partition| partition.topic, Self::partition)?;
        if self.version >= SESSIONS_SINCE {
            self.topics(
                forgotten,
                |forgotten| forgotten.topic,
                |encoder, forgotten| {
                    encoder.out.put_i32(forgotten.partition);
                },
            )?;
        }
        if self.version >= RACKS_SINCE {
            self.string(request.rack_id, "client.rack")?;
        }
        self.no_tags();
        Ok(())
    }

    fn partition(&mut self, partition: &FetchPartition<'_>) {
        let mut fields = Fields::new();
        fields.put(partition.partition.to_be_bytes());
        if self.version >= LEADER_EPOCH_SINCE {
            fields.put(partition.current_leader_epoch.to_be_bytes());
        }
        fields.put(partition.fetch_offset.to_be_bytes());
        if self.version >= FLEXIBLE_SINCE {
            fields.put(NOT_A_REPLICA.to_be_bytes());
        }
        if self.version >= LOG_START_SINCE {
            fields.put(i64::from(NOT_A_REPLICA).to_be_bytes());
        }
        fields.put(partition.partition_max_bytes.to_be_bytes());
        fields.append_to(self.out);
        self.no_tags();
    }

    /// Writes one topic entry for each run of consecutive partitions of the same topic.
    fn topics<'p, P>(
        &mut self,
        partitions: impl Iterator<Item = P> + Clone,
        topic_of: impl Fn(&P) -> FetchTopic<'p>,
        mut write: impl FnMut(&mut Self, &P),
    ) -> Result<(), EncodeError> {
        let by_id = self.version >= TOPIC_IDS_SINCE;
        let same = |one: FetchTopic<'_>, other: FetchTopic<'_>| match by_id {
            true => one.id == other.id,
            false => one.name == other.name,
        };
        let mut topics = 0;
        let mut last = None;
        for topic in partitions.clone().map(|partition| topic_of(&partition)) {
            if !last.is_some_and(|last| same(last, topic)) {
                topics += 1;
            }
            last = Some(topic);
        }
        self.count(topics, "the list of topics")?;
        let mut rest = partitions;
        while let Some(first) = rest.clone().next() {
            let topic = topic_of(&first);
            let run = rest
                .clone()
                .take_while(|next| same(topic_of(next), topic))
                .count();
            self.topic(topic)?;
            self.count(run, "the list of partitions")?;
            for partition in rest.by_ref().take(run) {
                write(self, &partition);
            }
            self.no_tags();
        }
        Ok(())
    }

    fn topic(&mut self, topic: FetchTopic<'_>) -> Result<(), EncodeError> {
        if self.version < TOPIC_IDS_SINCE {
            return self.string(topic.name, "the name of a topic");
        }
        if topic.id.is_nil() {
            return Err(EncodeError::NoTopicId {
                version: self.version,
                topic: topic.name.into(),
            });
        }
        self.out.put_slice(topic.id.as_bytes());
        Ok(())
    }

    fn string(&mut self, text: &str, what: &'static str) -> Result<(), EncodeError> {
        // Compact strings have the same length limit as other strings (KIP-482).
        let len = i16::try_from(text.len()).map_err(|_| TooLong(what))?;
        if self.version >= FLEXIBLE_SINCE {
            self.unsigned_varint(u32::from(len.unsigned_abs()) + 1);
        } else {
            self.out.put_i16(len);
        }
        self.out.put_slice(text.as_bytes());
        Ok(())
    }

    #[inline(always)]
    fn count(&mut self, count: usize, what: &'static str) -> Result<(), EncodeError> {
        let count = i32::try_from(count).map_err(|_| TooLong(what))?;
        if self.version >= FLEXIBLE_SINCE {
            self.unsigned_varint(count.unsigned_abs() + 1);
        } else {
            self.out.put_i32(count);
        }
        Ok(())
    }

    #[inline]
    fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.out.put_u8(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.out.put_u8(value.to_le_bytes()[0]);
    }

    #[inline]
    fn no_tags(&mut self) {
        if self.version >= FLEXIBLE_SINCE {
            self.out.put_u8(0);
        }
    }
}
