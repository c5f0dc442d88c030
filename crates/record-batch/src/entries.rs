//! Splits a response's `records` field into entries.

use std::ops::Range;

use crate::batch_header::{LOG_OVERHEAD, length_field};
use crate::{BatchError, BatchErrorKind, BatchHeader};

/// One complete entry of a `records` field: a v2 batch, or a message of magic 0 or 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    start: usize,
    header: BatchHeader,
}

impl Entry {
    /// The entry's unverified header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The entry's byte range in the `records` field.
    pub fn range(&self) -> Range<usize> {
        self.start..self.start + self.header.size()
    }
}

/// A truncated entry at the end of a `records` field. A broker cuts the field at its size limit,
/// not between entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail {
    /// The number of bytes present, at least 1.
    pub present: usize,
    /// The declared size of the whole entry, if its length field is present. It is unverified.
    pub needed: Option<usize>,
}

/// Walks over the entries of a `records` field by their headers; see [`entries`].
#[derive(Clone)]
pub struct Entries<'a> {
    records: &'a [u8],
    at: usize,
    tail: Option<Tail>,
    ended: bool,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for Entries<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Entries")
            .field("records", &self.records.len())
            .field("at", &self.at)
            .field("tail", &self.tail)
            .finish_non_exhaustive()
    }
}

/// Walks over the entries of the `records` field of one partition in a Fetch response. Versions may
/// be mixed.
///
/// Only headers are read, without CRC checks or decompression. A truncated last entry ends the
/// iteration without an error ([`Entries::tail`]). An invalid header yields an error and also ends
/// it, because the next entry cannot be located.
///
/// ```
/// // These 8 bytes could be the start of a batch.
/// let mut walk = record_batch::entries(&[0; 8]);
/// assert!(walk.next().is_none());
/// assert_eq!(walk.tail().map(|tail| tail.present), Some(8));
/// ```
pub fn entries(records: &[u8]) -> Entries<'_> {
    Entries {
        records,
        at: 0,
        tail: None,
        ended: false,
    }
}

impl Entries<'_> {
    /// The total size of the complete entries returned so far.
    pub fn position(&self) -> usize {
        self.at
    }

    /// The truncated entry after the last complete one. It is known only after the iteration has
    /// ended.
    pub fn tail(&self) -> Option<Tail> {
        self.tail
    }

    /// The next entry, `None` at the end of the data.
    fn advance(&mut self) -> Result<Option<Entry>, BatchError> {
        let rest = self.records.get(self.at..).unwrap_or_default();
        if rest.is_empty() {
            return Ok(None);
        }
        match BatchHeader::parse(rest) {
            Ok(header) if header.size() <= rest.len() => {
                let start = self.at;
                self.at += header.size();
                Ok(Some(Entry { start, header }))
            }
            Err(error) if !matches!(error.kind(), BatchErrorKind::Truncated { .. }) => Err(error),
            _ => {
                self.tail = Some(Tail {
                    present: rest.len(),
                    needed: length_field(rest)
                        .and_then(|length| usize::try_from(length).ok())
                        .map(|length| LOG_OVERHEAD + length),
                });
                Ok(None)
            }
        }
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<Entry, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let start = self.at;
        if let Some((header, ..)) = self.records.get(start..).and_then(BatchHeader::split_v2) {
            self.at += header.size();
            return Some(Ok(Entry { start, header }));
        }
        let entry = self.advance().transpose();
        self.ended = !matches!(entry, Some(Ok(_)));
        entry
    }
}

impl std::iter::FusedIterator for Entries<'_> {}
