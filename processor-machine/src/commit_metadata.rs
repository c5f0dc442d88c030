//! The commit metadata: which offsets after the committed one are already finished, and since when its record has been failing.
//!
//! This is a stored format, specified in `docs/decisions/processor.md`. Every later release must read all versions. Version 2 is
//! written only if there is a time of failure, because earlier releases ignore it and then repeat the finished records.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_types::TopicPartition;

use crate::wall_time::WallTime;

/// The brokers' default `offset.metadata.max.bytes`. Longer metadata is neither written nor read.
pub const MAX_METADATA_LENGTH: usize = 4096;

const CHECKSUM_BYTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V1,
    V2,
}

impl Version {
    const fn prefix(self) -> &'static str {
        match self {
            Self::V1 => "done.v1:",
            Self::V2 => "done.v2:",
        }
    }
}

/// Offsets that need no further delivery.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finished {
    /// Ascending and not empty, each preceded by at least one unfinished offset.
    pub ranges: Vec<Range<i64>>,
    /// No record in the ranges had a higher leader epoch.
    pub leader_epoch: Option<i32>,
    /// The first failure of the record at the committed offset, if it has a retry deadline.
    pub failing_since: Option<WallTime>,
}

/// Why commit metadata cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unreadable {
    /// Its prefix is unknown.
    #[error("it was written by another client or a newer version")]
    Foreign,
    /// Its encoding or its checksum is wrong.
    #[error("it is damaged, or belongs to another offset or partition")]
    Damaged,
}

impl Finished {
    /// Whether some version of the processor may have written this metadata.
    pub fn is_ours(text: &str) -> bool {
        text.starts_with("done.v")
    }

    /// Encodes the lowest ranges that fit into `limit` characters. Returns the text and the number of ranges in it.
    pub fn encode(
        &self,
        partition: &TopicPartition,
        committed: i64,
        limit: usize,
    ) -> (String, usize) {
        let prefix = Version::V1.prefix();
        let capacity = limit.min(MAX_METADATA_LENGTH).saturating_sub(prefix.len()) * 3 / 4;
        let mut body = Vec::new();
        if let Some(since) = self.failing_since {
            put_varint(&mut body, since.as_nanos());
        }
        let time_bytes = body.len();
        let epoch = self
            .leader_epoch
            .and_then(|epoch| u64::try_from(epoch).ok());
        put_varint(&mut body, epoch.map_or(0, |epoch| epoch + 1));
        let version = if time_bytes > 0 && body.len() + CHECKSUM_BYTES <= capacity {
            Version::V2
        } else {
            body.drain(..time_bytes);
            Version::V1
        };
        let (mut position, mut count) = (committed, 0);
        for range in &self.ranges {
            let length = body.len();
            put_varint(&mut body, range.start.abs_diff(position));
            put_varint(&mut body, range.end.abs_diff(range.start));
            if body.len() + CHECKSUM_BYTES > capacity {
                body.truncate(length);
                break;
            }
            position = range.end;
            count += 1;
        }
        if count == 0 && version == Version::V1 {
            return (String::new(), 0);
        }
        (seal(version, body, partition, committed), count)
    }

    /// Reads the metadata of the offset `committed`. Empty metadata lists nothing.
    pub fn decode(
        text: &str,
        partition: &TopicPartition,
        committed: i64,
    ) -> Result<Self, Unreadable> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let (version, encoded) = [Version::V1, Version::V2]
            .into_iter()
            .find_map(|version| Some((version, text.strip_prefix(version.prefix())?)))
            .ok_or(Unreadable::Foreign)?;
        if text.len() > MAX_METADATA_LENGTH {
            return Err(Unreadable::Damaged);
        }
        let bytes = URL_SAFE_NO_PAD
            .decode(encoded)
            .or(Err(Unreadable::Damaged))?;
        bytes
            .split_last_chunk()
            .filter(|(body, sum)| **sum == checksum(version, body, partition, committed))
            .and_then(|(body, _)| Self::parse(version, body, committed))
            .ok_or(Unreadable::Damaged)
    }

    fn parse(version: Version, mut body: &[u8], committed: i64) -> Option<Self> {
        let failing_since = match version {
            Version::V1 => None,
            Version::V2 => Some(WallTime::from_nanos(take_varint(&mut body)?)),
        };
        let epoch = take_varint(&mut body)?.checked_sub(1);
        let leader_epoch = epoch.map(i32::try_from).transpose().ok()?;
        let mut position = committed;
        let mut end_of_run = |body: &mut &[u8]| {
            position = position.checked_add_unsigned(take_varint(body).filter(|run| *run > 0)?)?;
            Some(position)
        };
        let mut ranges = Vec::new();
        while !body.is_empty() {
            ranges.push(end_of_run(&mut body)?..end_of_run(&mut body)?);
        }
        Some(Self {
            ranges,
            leader_epoch,
            failing_since,
        })
    }
}

/// Adds the checksum and the prefix.
pub(crate) fn seal(
    version: Version,
    mut body: Vec<u8>,
    partition: &TopicPartition,
    committed: i64,
) -> String {
    body.extend(checksum(version, &body, partition, committed));
    version.prefix().to_owned() + &URL_SAFE_NO_PAD.encode(body)
}

/// Covers the partition and the offset too, because tools that move or translate offsets may keep their metadata.
fn checksum(
    version: Version,
    body: &[u8],
    partition: &TopicPartition,
    committed: i64,
) -> [u8; CHECKSUM_BYTES] {
    let mut crc = crc32fast::Hasher::new();
    // Without this, a changed prefix would shift the fields of a body that still verifies.
    if version != Version::V1 {
        crc.update(version.prefix().as_bytes());
    }
    crc.update(partition.topic().as_bytes());
    crc.update(&partition.partition().to_be_bytes());
    crc.update(&committed.to_be_bytes());
    crc.update(body);
    crc.finalize().to_be_bytes()
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Reads at most 63 bits.
fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..63).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
