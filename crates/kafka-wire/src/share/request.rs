//! The encoder of both requests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::ApiKey;

use super::{PartitionKey, RENEWAL_SINCE};
use crate::header::{NO_TAGS, RequestHeader, TooLong, append_frame, put_length};

const GAP: i8 = 0;

/// What the broker should do with a delivered record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// The record was processed.
    Accept = 1,
    /// Redeliver the record, unless it has reached the group's `share.delivery.count.limit`.
    Release = 2,
    /// The record cannot be processed; do not redeliver it.
    Reject = 3,
    /// The record is still being processed; restart its lock. Requires Kafka 4.2.
    Renew = 4,
}

/// Offsets and their acknowledgement. `None` marks a gap: offsets without a record to deliver.
pub type AcknowledgementBatch = (Range<i64>, Option<AcknowledgeType>);

/// What a ShareFetch may acquire. The default acquires nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchLimits {
    /// How long the broker waits for `min_bytes`; rounded up to milliseconds.
    pub max_wait: Duration,
    /// `fetch.min.bytes`.
    pub min_bytes: u64,
    /// The size of the response, except for a larger first batch.
    pub max_bytes: u64,
    /// The number of records.
    pub max_records: usize,
    /// Whether the broker splits a batch to keep to `max_records`. Ignored in v1.
    pub is_exact: bool,
}

/// A request of a share session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareRequest {
    /// The share session epoch: 0 opens the session and -1 closes it.
    pub epoch: i32,
    /// The limits of a ShareFetch; `None` makes the request a ShareAcknowledge.
    pub fetch: Option<FetchLimits>,
    /// Acknowledgements in ascending order. A ShareFetch adds all these partitions to the session.
    pub partitions: BTreeMap<PartitionKey, Vec<AcknowledgementBatch>>,
    /// The partitions that a ShareFetch removes from the session.
    pub forgotten: BTreeSet<PartitionKey>,
}

impl ShareRequest {
    /// ShareFetch or ShareAcknowledge.
    pub const fn api(&self) -> ApiKey {
        match self.fetch {
            Some(_) => ApiKey::ShareFetch,
            None => ApiKey::ShareAcknowledge,
        }
    }

    /// The partitions in which the request renews locks.
    #[doc(hidden)]
    pub fn renewed_partitions(&self) -> impl Iterator<Item = PartitionKey> {
        let is_renewal = |(_, kind): &AcknowledgementBatch| *kind == Some(AcknowledgeType::Renew);
        self.partitions
            .iter()
            .filter(move |(_, batches)| batches.iter().any(is_renewal))
            .map(|(key, _)| *key)
    }

    /// Appends the request as one frame.
    ///
    /// # Errors
    /// The client id or the frame is too long; nothing is appended.
    pub fn encode(
        &self,
        version: i16,
        header: RequestHeader<'_>,
        group_id: &str,
        member_id: &str,
        out: &mut BytesMut,
    ) -> Result<(), TooLong> {
        append_frame(out, |out| {
            header.encode(self.api(), version, true, out)?;
            for id in [group_id, member_id] {
                put_length(out, id.len());
                out.put_slice(id.as_bytes());
            }
            out.put_i32(self.epoch);
            if let Some(limits) = &self.fetch {
                limits.encode(version, out);
            }
            if version >= RENEWAL_SINCE {
                out.put_u8(self.renewed_partitions().next().is_some().into());
            }
            put_topics(out, self.partitions.keys(), |out, key| {
                put_batches(out, &self.partitions[key])
            });
            if self.fetch.is_some() {
                put_topics(out, self.forgotten.iter(), |_, _| {});
            }
            out.put_u8(NO_TAGS);
            Ok(())
        })
    }
}

impl FetchLimits {
    fn encode(&self, version: i16, out: &mut BytesMut) {
        put_saturated(out, self.max_wait.as_nanos().div_ceil(1_000_000));
        put_saturated(out, self.min_bytes);
        put_saturated(out, self.max_bytes);
        put_saturated(out, self.max_records);
        // BatchSize: the broker tracks everything that it acquires as one range.
        put_saturated(out, self.max_records);
        if version >= RENEWAL_SINCE {
            out.put_u8(self.is_exact.into());
        }
    }
}

/// Groups sorted partitions by topic. `put_rest` writes what follows a partition's index.
fn put_topics<'a>(
    out: &mut BytesMut,
    keys: impl Iterator<Item = &'a PartitionKey>,
    put_rest: impl Fn(&mut BytesMut, &PartitionKey),
) {
    let keys = Vec::from_iter(keys);
    let topics = || keys.chunk_by(|a, b| a.topic_id == b.topic_id);
    put_length(out, topics().count());
    for partitions in topics() {
        out.put_slice(partitions[0].topic_id.as_bytes());
        put_length(out, partitions.len());
        for key in partitions {
            out.put_i32(key.index);
            put_rest(out, key);
        }
        out.put_u8(NO_TAGS);
    }
}

fn put_batches(out: &mut BytesMut, batches: &[AcknowledgementBatch]) {
    put_length(out, batches.len());
    for (offsets, kind) in batches {
        out.put_i64(offsets.start);
        out.put_i64(offsets.end.saturating_sub(1));
        put_length(out, 1);
        out.put_i8(kind.map_or(GAP, |kind| kind as i8));
        out.put_u8(NO_TAGS);
    }
    out.put_u8(NO_TAGS);
}

fn put_saturated(out: &mut BytesMut, value: impl TryInto<i32>) {
    out.put_i32(value.try_into().unwrap_or(i32::MAX));
}
