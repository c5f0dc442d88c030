//! The commit metadata: which offsets after the committed one are already finished, and since when
//! its record has been failing.
//!
//! This is a stored format, specified in `docs/commit-metadata.md`. Every later release must read
//! all versions. An earlier release ignores a later version and repeats the finished records, so
//! the lowest version that can hold the content is written: version 2 only if there is a time of
//! failure, and version 3 only if there are entries for keys.
//!
//! The metadata lists *ranges* of finished offsets, and a *hole* is the unfinished offsets before a
//! range. An *entry* declares one key's records unfinished from an offset on, even within the
//! ranges. The *body* is the binary form of these, without the prefix and the checksum. K2 is an
//! invariant in the specification.

use std::collections::BTreeSet;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_types::TopicPartition;

use crate::fingerprint::Fingerprint;
use crate::wall_time::WallTime;

/// The brokers' default `offset.metadata.max.bytes`. [`Finished::encode`] and
/// [`Tracker::commit`](crate::Tracker::commit) write no more.
pub const MAX_METADATA_LENGTH: usize = 4096;

/// The longest string of Kafka's protocol. Longer metadata is neither written nor read.
#[doc(hidden)]
pub const LONGEST_METADATA: usize = i16::MAX as usize;

const CHECKSUM_BYTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    /// Has the leader epoch and the ranges.
    V1,
    /// Adds the time of the first failure.
    V2,
    /// Adds the entries.
    V3,
    /// The [second part](crate::seen_metadata) of the metadata.
    Seen,
}

impl Version {
    pub(crate) const fn prefix(self) -> &'static str {
        match self {
            Self::V1 => "done.v1:",
            Self::V2 => "done.v2:",
            Self::V3 => "done.v3:",
            Self::Seen => "seen.v1:",
        }
    }

    /// The most bytes of a body that fit into `limit` characters. Base64 takes four characters for
    /// three bytes.
    pub(crate) fn capacity(self, limit: usize) -> usize {
        let characters = limit
            .min(LONGEST_METADATA)
            .saturating_sub(self.prefix().len());
        (characters * 3 / 4).saturating_sub(CHECKSUM_BYTES)
    }
}

/// A key whose records are unfinished from an offset on, even within the finished ranges.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyEntry {
    pub(crate) from: i64,
    pub(crate) key: Fingerprint,
}

/// As much of a [`Finished`] as fits into the metadata.
pub(crate) struct Fitted {
    pub(crate) text: String,
    /// The offset after the last range in the text.
    pub(crate) end: Option<i64>,
}

/// Offsets that need no further delivery.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finished {
    /// Ascending and not empty, each preceded by at least one unfinished offset. The first may
    /// instead begin at the committed offset, if an entry does.
    pub ranges: Vec<Range<i64>>,
    /// The exceptions from the ranges: ascending, one per key, from the committed offset to before
    /// the end of the last range.
    pub(crate) entries: Vec<KeyEntry>,
    /// No record in the ranges had a higher leader epoch.
    pub leader_epoch: Option<i32>,
    /// The first failure of the record at the committed offset, if it has a retry deadline.
    pub failing_since: Option<WallTime>,
}

/// Why commit metadata cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unreadable {
    /// The metadata has an unknown prefix.
    #[error("it was written by another client or a newer version")]
    Foreign,
    /// The metadata has a wrong encoding or checksum.
    #[error("it is damaged, or belongs to another offset or partition")]
    Damaged,
}

impl Finished {
    /// Whether some version of the processor may have written this metadata.
    pub fn is_ours(text: &str) -> bool {
        text.starts_with("done.v")
    }

    /// The offset after the last range.
    pub(crate) fn end(&self) -> Option<i64> {
        Some(self.ranges.last()?.end)
    }

    /// Encodes the lowest ranges that fit into `limit` characters. Returns the text and the number
    /// of whole ranges in it.
    pub fn encode(
        &self,
        partition: &TopicPartition,
        committed: i64,
        limit: usize,
    ) -> (String, usize) {
        self.encode_long(partition, committed, limit.min(MAX_METADATA_LENGTH))
    }

    /// Like [`encode`](Self::encode), for a limit that may exceed the brokers' default.
    #[doc(hidden)]
    pub fn encode_long(
        &self,
        partition: &TopicPartition,
        committed: i64,
        limit: usize,
    ) -> (String, usize) {
        let Fitted { text, end } = self.fit(partition, committed, limit);
        let count = self.ranges.partition_point(|range| Some(range.end) <= end);
        (text, count)
    }

    /// Encodes as much as fits into `limit` characters, from the lowest offset on.
    ///
    /// The ranges end before any entry that does not fit, because its key's records would otherwise
    /// count as finished (K2).
    pub(crate) fn fit(&self, partition: &TopicPartition, committed: i64, limit: usize) -> Fitted {
        let Some(first) = self.entries.first() else {
            return self.fit_ranges(partition, committed, limit);
        };
        let capacity = Version::V3.capacity(limit);
        // Each range takes at least two bytes.
        let ends = self.ranges.iter().take(capacity / 2).map(|range| range.end);
        // A cut is an offset at which the list may end. The highest one that fits is used.
        let mut cuts = Vec::from_iter(ends.chain(self.entries.iter().map(|entry| entry.from)));
        cuts.retain(|cut| *cut > first.from);
        cuts.sort_unstable();
        let fits = |cut: &i64| self.below(*cut).body_v3(committed).len() <= capacity;
        let cut = cuts[..cuts.partition_point(fits)].last().copied();
        let part = self.below(cut.filter(fits).unwrap_or(first.from));
        // No entry fits, so the ranges before the first one are written in an earlier version.
        if part.entries.is_empty() {
            return part.fit_ranges(partition, committed, limit);
        }
        Fitted {
            text: seal(Version::V3, part.body_v3(committed), partition, committed),
            end: part.end(),
        }
    }

    /// What has finished below `cut`.
    fn below(&self, cut: i64) -> Self {
        let ranges = self.ranges.iter().take_while(|range| range.start < cut);
        let ranges = Vec::from_iter(ranges.map(|range| range.start..range.end.min(cut)));
        let is_needed = |entry: &&KeyEntry| ranges.last().is_some_and(|last| entry.from < last.end);
        Self {
            entries: self.entries.iter().take_while(is_needed).copied().collect(),
            ranges,
            ..*self
        }
    }

    /// The whole body in version 3, whatever its length.
    fn body_v3(&self, committed: i64) -> Vec<u8> {
        let mut body = Vec::new();
        put_varint(&mut body, self.failing_since.map_or(0, WallTime::as_nanos));
        put_epoch(&mut body, self.leader_epoch);
        put_varint(&mut body, self.entries.len() as u64);
        let mut position = committed;
        for entry in &self.entries {
            put_varint(&mut body, entry.from.abs_diff(position));
            body.extend(entry.key.0);
            position = entry.from;
        }
        self.put_ranges(&mut body, committed, usize::MAX);
        body
    }

    /// Writes version 1 or 2.
    fn fit_ranges(&self, partition: &TopicPartition, committed: i64, limit: usize) -> Fitted {
        let capacity = Version::V1.capacity(limit);
        let mut body = Vec::new();
        if let Some(since) = self.failing_since {
            put_varint(&mut body, since.as_nanos());
        }
        let time_bytes = body.len();
        put_epoch(&mut body, self.leader_epoch);
        let version = if time_bytes > 0 && body.len() <= capacity {
            Version::V2
        } else {
            // Without room for the time of failure, the metadata is written as version 1.
            body.drain(..time_bytes);
            Version::V1
        };
        let end = self.put_ranges(&mut body, committed, capacity);
        let text = match (version, end) {
            // There is neither a range nor a time to store.
            (Version::V1, None) => String::new(),
            _ => seal(version, body, partition, committed),
        };
        Fitted { text, end }
    }

    /// Appends the ranges that keep the body within `capacity`, and returns the end of the last.
    fn put_ranges(&self, body: &mut Vec<u8>, committed: i64, capacity: usize) -> Option<i64> {
        let mut end = None;
        for range in &self.ranges {
            let length = body.len();
            put_varint(body, range.start.abs_diff(end.unwrap_or(committed)));
            put_varint(body, range.end.abs_diff(range.start));
            if body.len() > capacity {
                body.truncate(length);
                break;
            }
            end = Some(range.end);
        }
        end
    }

    /// Reads the metadata of the offset `committed`. Empty metadata lists nothing.
    pub fn decode(
        text: &str,
        partition: &TopicPartition,
        committed: i64,
    ) -> Result<Self, Unreadable> {
        let (text, _) = crate::seen_metadata::split(text);
        if text.is_empty() {
            return Ok(Self::default());
        }
        let version = [Version::V1, Version::V2, Version::V3]
            .into_iter()
            .find(|version| text.starts_with(version.prefix()))
            .ok_or(Unreadable::Foreign)?;
        let body = unseal(version, text, partition, committed).ok_or(Unreadable::Damaged)?;
        Self::parse(version, &body, committed).ok_or(Unreadable::Damaged)
    }

    /// Reads a body whose checksum was right. Returns `None` if it breaks a rule of the format.
    fn parse(version: Version, mut body: &[u8], committed: i64) -> Option<Self> {
        let nanos = match version {
            Version::V1 => None,
            Version::V2 => Some(take_varint(&mut body)?),
            // Version 3 always has the field, and stores 0 if there was no failure.
            Version::V3 | Version::Seen => Some(take_varint(&mut body)?).filter(|nanos| *nanos > 0),
        };
        let failing_since = nanos.map(WallTime::from_nanos);
        let leader_epoch = take_epoch(&mut body)?;
        let entries = match version {
            Version::V3 => take_entries(&mut body, committed)?,
            _ => Vec::new(),
        };
        // Each range follows a hole. Only the first needs none, if an entry begins at the committed
        // offset and so stands for its unfinished record.
        let may_begin_at_once = entries.first().is_some_and(|entry| entry.from == committed);
        let mut ranges = Vec::new();
        let mut end = committed;
        while !body.is_empty() {
            let start = end.checked_add_unsigned(take_varint(&mut body)?)?;
            let has_hole = start > end || (ranges.is_empty() && may_begin_at_once);
            end = start.checked_add_unsigned(take_varint(&mut body)?)?;
            if !has_hole || start >= end {
                return None;
            }
            ranges.push(start..end);
        }
        if entries.last().is_some_and(|entry| entry.from >= end) {
            return None;
        }
        Some(Self {
            ranges,
            entries,
            leader_epoch,
            failing_since,
        })
    }
}

/// How many records may join `unfinished` ones, which are spread over `span` offsets, so that
/// `limit` characters list all finished records in whatever order they finish.
///
/// At worst, each unfinished record is a hole of its own, which takes one byte and the length of
/// the following range. That worst case does not grow when a record finishes, because two joined
/// ranges take no more bytes than both.
pub(crate) fn room_for_holes(limit: usize, unfinished: usize, span: u64) -> usize {
    /// The longest time of failure and leader epoch.
    const HEADER_BYTES: usize = 9 + 5;
    /// Compaction may have left a gap beside a new record. This allows for 2^35 offsets.
    const NEW_HOLE_BYTES: usize = 1 + 5;
    // Only `span / 128` ranges can be long enough for a second byte, and so on.
    let longer = (7..u64::BITS)
        .step_by(7)
        .map(|bits| (span >> bits).min(unfinished as u64) as usize);
    let used = HEADER_BYTES + 2 * unfinished + longer.sum::<usize>();
    Version::V2.capacity(limit).saturating_sub(used) / NEW_HOLE_BYTES
}

/// Reads at least one entry, and rejects a second one for the same key.
fn take_entries(body: &mut &[u8], committed: i64) -> Option<Vec<KeyEntry>> {
    let mut entries = Vec::new();
    let mut keys = BTreeSet::new();
    let mut from = committed;
    let count = take_varint(body)?;
    if count == 0 {
        return None;
    }
    for _ in 0..count {
        from = from.checked_add_unsigned(take_varint(body)?)?;
        let key = Fingerprint(body.split_off(..Fingerprint::BYTES)?.try_into().ok()?);
        if !keys.insert(key) {
            return None;
        }
        entries.push(KeyEntry { from, key });
    }
    Some(entries)
}

/// Turns a body into the metadata for the offset `at`: adds the checksum, encodes both, and adds
/// the prefix.
pub(crate) fn seal(version: Version, mut body: Vec<u8>, name: &TopicPartition, at: i64) -> String {
    body.extend(checksum(version, &body, name, at));
    version.prefix().to_owned() + &URL_SAFE_NO_PAD.encode(body)
}

/// Returns the body, if the prefix, the length and the checksum are right.
pub(crate) fn unseal(
    version: Version,
    text: &str,
    name: &TopicPartition,
    at: i64,
) -> Option<Vec<u8>> {
    if text.len() > LONGEST_METADATA {
        return None;
    }
    let bytes = URL_SAFE_NO_PAD
        .decode(text.strip_prefix(version.prefix())?)
        .ok()?;
    let (body, sum) = bytes.split_last_chunk()?;
    (*sum == checksum(version, body, name, at)).then(|| body.to_vec())
}

/// The checksum covers the partition and the committed offset too, because tools that move or
/// translate offsets may keep their metadata.
fn checksum(version: Version, body: &[u8], name: &TopicPartition, at: i64) -> [u8; CHECKSUM_BYTES] {
    let mut crc = crc32fast::Hasher::new();
    // If the checksum omitted the prefix, a changed version would shift the fields of a body that
    // still verifies.
    if version != Version::V1 {
        crc.update(version.prefix().as_bytes());
    }
    crc.update(name.topic().as_bytes());
    crc.update(&name.partition().to_be_bytes());
    crc.update(&at.to_be_bytes());
    crc.update(body);
    crc.finalize().to_be_bytes()
}

pub(crate) fn varint_length(value: u64) -> u32 {
    value.max(1).ilog2() / 7 + 1
}

pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Writes the leader epoch plus 1, or 0 if it is unknown.
pub(crate) fn put_epoch(out: &mut Vec<u8>, epoch: Option<i32>) {
    let epoch = epoch.and_then(|epoch| u64::try_from(epoch).ok());
    put_varint(out, epoch.map_or(0, |epoch| epoch + 1));
}

/// Reads what [`put_epoch`] wrote. The outer `None` means that the bytes are malformed.
pub(crate) fn take_epoch(bytes: &mut &[u8]) -> Option<Option<i32>> {
    let epoch = take_varint(bytes)?.checked_sub(1);
    epoch.map(i32::try_from).transpose().ok()
}

/// Reads an unsigned LEB128 number of at most 63 bits.
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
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
