//! A decoded batch, and the iteration over its records.

use std::iter::FusedIterator;

use bytes::Bytes;

use crate::marks::Marks;
use crate::{BatchHeader, Headers, Record, TimestampType, legacy, v2};

/// A validated and decompressed batch. Iterating over its records cannot fail.
///
/// The batch holds the bytes that its records borrow: a slice of the response if it was
/// uncompressed, and otherwise its own buffer. Cloning it copies no record.
#[derive(Clone)]
pub struct DecodedBatch {
    header: BatchHeader,
    bytes: Bytes,
    count: u32,
    /// The offset to which each record's stored offset is relative.
    base: i64,
    last_offset: i64,
    verified: bool,
    marks: Marks,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for DecodedBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DecodedBatch")
            .field("header", &self.header)
            .field("count", &self.count)
            .field("bytes", &self.bytes.len())
            .finish_non_exhaustive()
    }
}

impl DecodedBatch {
    pub(crate) fn v2(
        header: BatchHeader,
        bytes: Bytes,
        records: &v2::Validated,
        verified: bool,
    ) -> Self {
        Self {
            header,
            bytes,
            count: records.count,
            base: header.base_offset(),
            last_offset: header.last_offset(),
            verified,
            marks: records.marks,
        }
    }

    pub(crate) fn legacy(
        header: BatchHeader,
        bytes: Bytes,
        messages: &legacy::Messages,
        verified: bool,
    ) -> Self {
        Self {
            header,
            bytes,
            count: messages.count,
            base: messages.base,
            last_offset: messages.last_offset.max(header.last_offset()),
            verified,
            marks: Marks::NONE,
        }
    }

    /// The header of the entry that this batch was decoded from.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The number of records. It may be 0, since compaction can leave an empty batch.
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether the batch has no records.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The last offset that the batch covers, which need not be that of its last record.
    pub fn last_offset(&self) -> i64 {
        self.last_offset
    }

    /// The offset after the batch: the last offset plus 1.
    pub fn next_offset(&self) -> i64 {
        self.last_offset.saturating_add(1)
    }

    /// Whether the batch's CRC was checked.
    pub fn is_verified(&self) -> bool {
        self.verified
    }

    /// The decompressed bytes of the records. The buffer is released when all clones of these
    /// bytes, of this batch and of slices from [`bytes_of`](Self::bytes_of) are dropped.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Shares a part of one of this batch's records, such as its value, without copying it. The
    /// result keeps the whole batch's buffer in memory, or the whole response if the batch was
    /// uncompressed.
    ///
    /// `None` if `part` is not from this batch.
    pub fn bytes_of(&self, part: &[u8]) -> Option<Bytes> {
        let start = (part.as_ptr() as usize).checked_sub(self.bytes.as_ptr() as usize)?;
        let end = start.checked_add(part.len())?;
        (end <= self.bytes.len()).then(|| self.bytes.slice(start..end))
    }

    /// Iterates over all records.
    pub fn records(&self) -> Records<'_> {
        self.records_from(RecordCursor::default())
    }

    /// Iterates over the records from `cursor` on. With a cursor from another batch, the result is
    /// unspecified.
    pub fn records_from(&self, cursor: RecordCursor) -> Records<'_> {
        self.records_between(cursor, self.end())
    }

    /// Iterates over the records between the cursors `from` and `to`; see
    /// [`records_from`](Self::records_from).
    pub fn records_between(&self, from: RecordCursor, to: RecordCursor) -> Records<'_> {
        Records {
            at: from.at as usize,
            index: from.index,
            end: to.index,
            base: self.base,
            ..Records::new(&self.header, &self.bytes)
        }
    }

    /// The cursor after the last record.
    pub fn end(&self) -> RecordCursor {
        // `Decoder` limits a batch to `u32::MAX` bytes.
        RecordCursor::new(self.bytes.len() as u32, self.count)
    }

    /// The cursor `count` records after `cursor`, which must be from this batch; [`end`](Self::end)
    /// if fewer remain. In a v2 batch this parses at most 32 records or an eighth of the batch,
    /// whichever is more.
    pub fn cursor_after(&self, cursor: RecordCursor, count: usize) -> RecordCursor {
        let index = cursor.index().saturating_add(count);
        if index >= self.len() {
            return self.end();
        }
        let mark = self.marks.before(index as u32);
        let nearest = if mark.index > cursor.index {
            mark
        } else {
            cursor
        };
        let mut records = self.records_from(nearest);
        while records.cursor().index() < index && records.next().is_some() {}
        records.cursor()
    }

    /// The cursor of the first record at or after `offset`. A broker sends the whole batch that
    /// contains the fetch offset, so the consumer must skip the records before it.
    pub fn cursor_at(&self, offset: i64) -> RecordCursor {
        let mut records = self.records();
        loop {
            let cursor = records.cursor();
            match records.next() {
                Some(record) if record.offset < offset => {}
                _ => return cursor,
            }
        }
    }
}

/// A position between the records of a batch, at which iteration can resume. It is a plain value
/// that is valid only for its own batch. The default is before the first record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordCursor {
    at: u32,
    index: u32,
}

impl RecordCursor {
    pub(crate) const fn new(at: u32, index: u32) -> Self {
        Self { at, index }
    }

    /// The number of records before the cursor.
    pub fn index(&self) -> usize {
        self.index as usize
    }

    /// The decompressed size of the records before the cursor.
    pub fn bytes(&self) -> usize {
        self.at as usize
    }
}

/// Iterates over the records of a batch; see [`DecodedBatch::records`]. [`cursor`](Self::cursor)
/// returns the position at which to resume.
#[derive(Clone)]
pub struct Records<'a> {
    bytes: &'a [u8],
    at: usize,
    index: u32,
    end: u32,
    base: i64,
    base_timestamp: i64,
    appended: Option<i64>,
    timestamp_type: TimestampType,
    leader_epoch: i32,
    magic: u8,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for Records<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Records")
            .field("index", &self.index)
            .field("end", &self.end)
            .field("bytes", &self.bytes.len())
            .finish_non_exhaustive()
    }
}

impl<'a> Records<'a> {
    /// The validated records in `bytes`, with the count and base offset that a v2 `header` states.
    #[inline]
    pub(crate) fn new(header: &BatchHeader, bytes: &'a [u8]) -> Self {
        let timestamp_type = header.timestamp_type();
        Self {
            bytes,
            at: 0,
            index: 0,
            end: header.record_count().unwrap_or(0).cast_unsigned(),
            base: header.base_offset(),
            base_timestamp: header.base_timestamp(),
            appended: (timestamp_type == TimestampType::LogAppendTime)
                .then_some(header.max_timestamp()),
            timestamp_type,
            leader_epoch: header.partition_leader_epoch().unwrap_or(-1),
            magic: header.magic(),
        }
    }

    /// Parses the next record of magic 0 or 1, and returns it with the position of the one after
    /// it. Not inlined, so that the v2 path stays small enough to be inlined into the caller's
    /// loop.
    #[inline(never)]
    fn message(&self) -> Option<(Record<'a>, usize)> {
        // Parsing cannot fail, because the batch was validated.
        let (fields, next) = legacy::fields(self.bytes, self.at, self.magic).ok()?;
        let record = Record {
            offset: self.base.wrapping_add(fields.offset),
            timestamp: self.appended.unwrap_or(fields.timestamp),
            timestamp_type: self.timestamp_type,
            leader_epoch: self.leader_epoch,
            key: fields.key,
            value: fields.value,
            headers: Headers::new(&[]),
        };
        Some((record, next))
    }

    /// The position before the next record.
    pub fn cursor(&self) -> RecordCursor {
        RecordCursor {
            // `Decoder` limits a batch to `u32::MAX` bytes.
            at: self.at as u32,
            index: self.index,
        }
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Record<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Record<'a>> {
        if self.index >= self.end {
            return None;
        }
        if self.magic < 2 {
            let (record, next) = self.message()?;
            self.at = next;
            self.index += 1;
            return Some(record);
        }
        // Parsing cannot fail, because the batch was validated.
        let (fields, next) = v2::fields(self.bytes, self.at).ok()?;
        self.at = next;
        self.index += 1;
        let timestamp = self.base_timestamp.wrapping_add(fields.timestamp_delta);
        Some(Record {
            offset: self.base.wrapping_add(i64::from(fields.offset_delta)),
            timestamp: self.appended.unwrap_or(timestamp),
            timestamp_type: self.timestamp_type,
            leader_epoch: self.leader_epoch,
            key: fields.key,
            value: fields.value,
            headers: Headers::new(fields.headers),
        })
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.end.saturating_sub(self.index) as usize;
        (left, Some(left))
    }
}

impl ExactSizeIterator for Records<'_> {}
impl FusedIterator for Records<'_> {}

impl<'a> IntoIterator for &'a DecodedBatch {
    type Item = Record<'a>;
    type IntoIter = Records<'a>;

    fn into_iter(self) -> Records<'a> {
        self.records()
    }
}
