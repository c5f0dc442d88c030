//! One partition's records in the order of their reception, each with its [`State`].
//!
//! A *segment* is an array of entries, and one buffer with the bytes of its small records. A record
//! that finishes only changes its entry, and a segment is freed with its last record.
//! [`Segments::compact`] copies stuck records out of their segments.
//!
//! A small record is *packed*: its bytes are copied into that buffer. Any other has its *own*
//! allocation. A record's *number* identifies its reception, and differs if a *rewind* makes the
//! consumer deliver its offset again. A *hole* is a range of unfinished offsets. A *tombstone* here
//! is not Kafka's: it is the entry of a finished record that had its own allocation.

#[cfg(test)]
mod invariants;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use record_batch::Record;

use crate::fingerprint::Keyed;
use crate::queue::OrderKey;
use crate::state::State;

/// The size of the largest record that is packed into a segment. Each call copies such a record
/// again.
pub const LARGEST_PACKED: usize = 2048;

/// The most records of a segment.
const MAX_ENTRIES: usize = 512;
/// The most bytes of a segment's buffer, since an entry addresses it with 16 bits.
const MAX_BYTES: usize = u16::MAX as usize;
/// A partition's records are spread over at least this many segments, which are freed one after
/// another. With a single segment in each of a thousand partitions, the copies for growing and
/// compacting those would fragment the heap.
const MIN_SEGMENTS: usize = 4;
/// The lowest limit for a segment's bytes. Any record fits into one that is half full.
const MIN_BYTES: usize = 2 * (Record::PACKED_HEADER + LARGEST_PACKED);

/// Identifies one reception of a record. The same offset gets another receipt after a rewind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Receipt {
    /// The record's offset.
    pub offset: i64,
    /// Later receptions have higher numbers. No two records of a scheduler have the same.
    pub(crate) number: u64,
}

/// When, and under which leader epochs, a record was received.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reception {
    pub(crate) receipt: Receipt,
    pub(crate) at: Instant,
    pub(crate) leader_epoch: Option<i32>,
    /// The leader epoch for a commit of the record's offset.
    pub(crate) previous_epoch: Option<i32>,
}

/// Where a record's key and value are.
pub(crate) enum Contents<'a> {
    Packed(Record<'a>),
    /// The record has its own allocation. With `None`, its key is unknown, so a commit can only
    /// list the record as a hole.
    Own(Option<Arc<dyn Keyed>>),
}

/// One record in its segment. The first three fields are distances from the segment's `base`.
#[derive(Debug)]
struct Entry {
    offset: i32,
    number: u32,
    micros: u32,
    /// The record's place in `bytes`, or its index in `own` if the length is 0.
    start: u16,
    /// The packed size; 0 if the record has its own allocation.
    length: u16,
    key: Option<OrderKey>,
    state: State,
}

impl Entry {
    const fn is_finished(&self) -> bool {
        matches!(self.state, State::Finished)
    }

    /// The memory that the entry takes in its segment. A record with its own allocation counts that
    /// itself.
    const fn bytes(&self) -> u64 {
        match self.length {
            0 => 0,
            length => length as u64 + size_of::<Self>() as u64,
        }
    }
}

struct Segment {
    /// The reception of the segment's first record.
    base: Reception,
    entries: Vec<Entry>,
    /// The packed records.
    bytes: Vec<u8>,
    /// The records that have their own allocations; `None` once one has finished or was dropped.
    own: Vec<Option<Arc<dyn Keyed>>>,
    /// The number of finished entries.
    finished: usize,
    /// The index of the first unfinished entry.
    first: usize,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for Segment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Segment")
            .field("entries", &self.entries.len())
            .field("bytes", &self.bytes.len())
            .field("finished", &self.finished)
            .field("first", &self.first)
            .finish_non_exhaustive()
    }
}

impl Segment {
    /// The distances from `base` in offset, number and microseconds for a further entry with a
    /// record of `length` bytes. Returns `None` if the record needs a new segment. A small segment
    /// may grow to `limit` bytes.
    #[inline]
    fn distances(&self, new: &Reception, length: usize, limit: usize) -> Option<(i32, u32, u32)> {
        let base = &self.base;
        let entries = &self.entries;
        let bytes = &self.bytes;
        // Growing a large segment would copy it, and leave a hole in the heap.
        let may_grow = entries.len() < MAX_ENTRIES / 2 && bytes.len() < limit / 2;
        let fits = entries.len() < entries.capacity().min(MAX_ENTRIES)
            && bytes.len() + length <= bytes.capacity().min(MAX_BYTES);
        if !fits && !may_grow {
            return None;
        }
        // An entry stores no epochs, so all records of a segment must have those of its base.
        if base.leader_epoch != new.leader_epoch || base.previous_epoch != new.previous_epoch {
            return None;
        }
        let offset = new.receipt.offset.checked_sub(base.receipt.offset)?;
        let number = new.receipt.number - base.receipt.number;
        let micros = if new.at == base.at {
            0
        } else {
            new.at.checked_duration_since(base.at)?.as_micros()
        };
        let offset = offset.try_into().ok()?;
        let number = number.try_into().ok()?;
        Some((offset, number, micros.try_into().ok()?))
    }

    /// Makes room for a record of `length` bytes, and within `limit` for the `expected` ones of
    /// that size.
    #[inline]
    fn make_room(&mut self, length: usize, expected: usize, limit: usize) {
        let spare_bytes = self.bytes.capacity() - self.bytes.len();
        if self.entries.len() == self.entries.capacity() || spare_bytes < length {
            let records = expected.min((limit - self.bytes.len()) / length.max(1));
            reserve(&mut self.entries, 1, records, MAX_ENTRIES);
            reserve(&mut self.bytes, length, records, limit);
        }
    }

    /// The index of the first entry with at least this number. The numbers of one poll are
    /// consecutive, which usually saves the binary search.
    #[inline]
    fn index(&self, number: u64) -> usize {
        let distance = number.saturating_sub(self.base.receipt.number);
        match self.entries.get(distance as usize) {
            Some(entry) if u64::from(entry.number) == distance => distance as usize,
            _ => self
                .entries
                .partition_point(|entry| u64::from(entry.number) < distance),
        }
    }
}

/// An unfinished record.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    segment: &'a Segment,
    entry: &'a Entry,
}

impl<'a> Stored<'a> {
    #[inline]
    pub(crate) fn receipt(self) -> Receipt {
        let base = self.segment.base.receipt;
        Receipt {
            offset: base.offset + i64::from(self.entry.offset),
            number: base.number + u64::from(self.entry.number),
        }
    }

    pub(crate) fn reception(self) -> Reception {
        Reception {
            receipt: self.receipt(),
            at: self.segment.base.at + Duration::from_micros(self.entry.micros.into()),
            ..self.segment.base
        }
    }

    pub(crate) const fn state(self) -> &'a State {
        &self.entry.state
    }

    pub(crate) const fn order_key(self) -> Option<OrderKey> {
        self.entry.key
    }

    /// The record's part of the segment's memory; 0 unless it is packed.
    pub(crate) const fn bytes(self) -> u64 {
        self.entry.bytes()
    }

    #[inline]
    pub(crate) fn contents(self) -> Contents<'a> {
        let start = self.entry.start as usize;
        let length = self.entry.length as usize;
        if length == 0 {
            return Contents::Own(self.segment.own[start].clone());
        }
        let bytes = &self.segment.bytes[start..][..length];
        let base = &self.segment.base;
        Record::unpack(bytes, self.receipt().offset, base.leader_epoch)
            .map_or(Contents::Own(None), Contents::Packed)
    }

    /// The raw key and the timestamp, unless the record was dropped.
    pub(crate) fn fields(self) -> Option<(Option<&'a [u8]>, Option<i64>)> {
        if let Contents::Packed(record) = self.contents() {
            return Some((record.key(), Some(record.timestamp())));
        }
        let own = self.segment.own[usize::from(self.entry.start)].as_ref()?;
        Some((own.key(), own.timestamp()))
    }

    /// The raw key, which may be null. The outer `None` means that the record was dropped.
    pub(crate) fn key(self) -> Option<Option<&'a [u8]>> {
        Some(self.fields()?.0)
    }
}

/// If `length` more items do not fit, makes room for `times` as many, or for an eighth of the list
/// if that is more, but for at most `most` items in all. Doubling would leave capacity that the
/// budget does not count.
#[inline]
fn reserve<T>(list: &mut Vec<T>, length: usize, times: usize, most: usize) {
    if list.capacity() - list.len() < length {
        let wanted = length.saturating_mul(times).max(list.len() / 8);
        list.reserve_exact(wanted.min(most - list.len()));
    }
}

/// A partition's segments, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Segments {
    /// Each has an unfinished record.
    list: VecDeque<Segment>,
    /// The number of unfinished records in all segments.
    unfinished: usize,
    /// The memory of the finished packed records.
    waste: u64,
    /// The number of entries of finished records that had their own allocations.
    tombstones: usize,
    /// How many records are about to be pushed, so that a segment can allocate for all at once.
    pub(crate) expected: usize,
    /// The place of the latest lookup, as `segment * MAX_ENTRIES + entry`. The next is mostly for
    /// that record or the one after it.
    latest: AtomicUsize,
}

impl Segments {
    pub(crate) const fn len(&self) -> usize {
        self.unfinished
    }

    pub(crate) const fn waste(&self) -> u64 {
        self.waste
    }

    /// Adds a record whose number is the highest.
    #[inline]
    pub(crate) fn push(
        &mut self,
        reception: Reception,
        contents: Contents<'_>,
        key: Option<OrderKey>,
        state: State,
    ) {
        let length = match &contents {
            Contents::Packed(record) => Record::PACKED_HEADER + record.packed_size(),
            Contents::Own(_) => 0,
        };
        let expected = self.expected.max(1);
        // The most bytes for the segment, if all the partition's records had this size.
        let limit = match length {
            0 => MAX_BYTES,
            _ => ((self.unfinished + expected) * length / MIN_SEGMENTS).clamp(MIN_BYTES, MAX_BYTES),
        };
        let distances = self
            .list
            .back()
            .and_then(|last| last.distances(&reception, length, limit));
        let (offset, number, micros) = distances.unwrap_or_else(|| {
            self.append(Segment {
                base: reception,
                entries: Vec::new(),
                bytes: Vec::new(),
                own: Vec::new(),
                finished: 0,
                first: 0,
            });
            (0, 0, 0)
        });
        let last = self.list.len() - 1;
        let segment = &mut self.list[last];
        segment.make_room(length, expected, limit);
        self.expected = expected - 1;
        let start = match contents {
            Contents::Packed(record) => {
                record.pack(&mut segment.bytes);
                segment.bytes.len() - length
            }
            Contents::Own(record) => {
                segment.own.push(record);
                segment.own.len() - 1
            }
        };
        segment.entries.push(Entry {
            offset,
            number,
            micros,
            start: start as u16,
            length: length as u16,
            key,
            state,
        });
        self.unfinished += 1;
    }

    /// Adds a segment without finished records at the end.
    fn append(&mut self, segment: Segment) {
        self.trim();
        self.unfinished += segment.entries.len();
        if self.list.len() == self.list.capacity() {
            // Doubling would leave capacity that the budget does not count.
            self.list.reserve_exact(1 + self.list.len() / 4);
        }
        self.list.push_back(segment);
    }

    /// Returns most of the last segment's unused capacity, which the budget does not count.
    pub(crate) fn trim(&mut self) {
        if let Some(Segment { entries, bytes, .. }) = self.list.back_mut() {
            entries.shrink_to(entries.len() * 9 / 8 + 4);
            bytes.shrink_to(bytes.len() * 9 / 8);
        }
    }

    /// The index of the last segment whose base `is_before` the wanted record, or else 0.
    #[inline]
    fn segment(&self, is_before: impl Fn(Receipt) -> bool) -> usize {
        let after = self
            .list
            .partition_point(|segment| is_before(segment.base.receipt));
        after.saturating_sub(1)
    }

    /// The indexes of an unfinished record's segment and entry.
    #[inline]
    fn find(&self, number: u64) -> Option<(usize, usize)> {
        let check = |at: usize, index: usize| {
            let segment = self.list.get(at)?;
            let entry = segment.entries.get(index)?;
            let is_wanted = segment.base.receipt.number + u64::from(entry.number) == number;
            (is_wanted && !entry.is_finished()).then_some((at, index))
        };
        let latest = self.latest.load(Ordering::Relaxed);
        let at = latest / MAX_ENTRIES;
        let index = latest % MAX_ENTRIES;
        let (at, index) = check(at, index)
            .or_else(|| check(at, index + 1))
            .or_else(|| {
                let at = self.segment(|base| base.number <= number);
                check(at, self.list.get(at)?.index(number))
            })?;
        self.latest
            .store(at * MAX_ENTRIES + index, Ordering::Relaxed);
        Some((at, index))
    }

    #[inline]
    pub(crate) fn get(&self, number: u64) -> Option<Stored<'_>> {
        let (at, index) = self.find(number)?;
        let segment = &self.list[at];
        let entry = &self.list[at].entries[index];
        Some(Stored { segment, entry })
    }

    #[inline]
    pub(crate) fn state_mut(&mut self, number: u64) -> Option<(&mut State, Option<OrderKey>)> {
        let (at, index) = self.find(number)?;
        let entry = &mut self.list[at].entries[index];
        Some((&mut entry.state, entry.key))
    }

    /// The unfinished record at `offset`. Like [`holes`](Self::holes), this needs offsets that
    /// ascend.
    pub(crate) fn at_offset(&self, offset: i64) -> Option<Stored<'_>> {
        let segment = self.list.get(self.segment(|base| base.offset <= offset))?;
        let distance = i32::try_from(offset.checked_sub(segment.base.receipt.offset)?).ok()?;
        let index = segment
            .entries
            .binary_search_by_key(&distance, |entry| entry.offset);
        let entry = &segment.entries[index.ok()?];
        (!entry.is_finished()).then_some(Stored { segment, entry })
    }

    #[inline]
    pub(crate) fn first(&self) -> Option<Stored<'_>> {
        let segment = self.list.front()?;
        let entry = &segment.entries[segment.first];
        Some(Stored { segment, entry })
    }

    /// The unfinished records from this number on.
    pub(crate) fn from(&self, number: u64) -> impl Iterator<Item = Stored<'_>> + Clone {
        let segments = self
            .list
            .range(self.segment(|base| base.number <= number)..);
        segments.flat_map(move |segment| {
            let entries = segment.entries[segment.index(number).max(segment.first)..].iter();
            entries
                .filter(|entry| !entry.is_finished())
                .map(|entry| Stored { segment, entry })
        })
    }

    /// The unfinished offsets from this one on, as ascending ranges that may touch. A backlog's
    /// entries are not visited.
    pub(crate) fn holes(&self, from: i64) -> impl Iterator<Item = Range<i64>> {
        let segments = self.list.range(self.segment(|base| base.offset <= from)..);
        segments.flat_map(move |segment| {
            let entries = &segment.entries[segment.first..];
            let span = entries[entries.len() - 1]
                .offset
                .abs_diff(entries[0].offset);
            // If no offset is missing or finished, the segment is one hole. Otherwise each
            // unfinished entry is a hole of its own.
            let is_whole = segment.finished == segment.first && span as usize == entries.len() - 1;
            let runs = entries.chunks(if is_whole { entries.len() } else { 1 });
            let offset = |entry: &Entry| segment.base.receipt.offset + i64::from(entry.offset);
            runs.filter(move |run| !run[0].is_finished() && offset(&run[run.len() - 1]) >= from)
                .map(move |run| {
                    offset(&run[0]).max(from)..offset(&run[run.len() - 1]).saturating_add(1)
                })
        })
    }

    /// Frees a record that has its own allocation, and leaves it unfinished.
    pub(crate) fn drop_record(&mut self, number: u64) {
        if let Some((at, index)) = self.find(number)
            && let Segment { entries, own, .. } = &mut self.list[at]
            && entries[index].length == 0
        {
            own[usize::from(entries[index].start)] = None;
        }
    }

    /// Marks a record as finished, and frees its segment if it was the last. Does nothing unless
    /// the record is here and unfinished.
    #[inline]
    pub(crate) fn finish(&mut self, number: u64) {
        let Some((at, index)) = self.find(number) else {
            return;
        };
        let segment = &mut self.list[at];
        let entry = &mut segment.entries[index];
        entry.state = State::Finished;
        if entry.length == 0 {
            segment.own[usize::from(entry.start)] = None;
            self.tombstones += 1;
        }
        self.waste += entry.bytes();
        self.unfinished -= 1;
        segment.finished += 1;
        while segment
            .entries
            .get(segment.first)
            .is_some_and(Entry::is_finished)
        {
            segment.first += 1;
        }
        // All records of the segment have finished.
        if segment.first == segment.entries.len() {
            self.waste -= segment.entries.iter().map(Entry::bytes).sum::<u64>();
            self.tombstones -= segment.own.len();
            self.list.remove(at);
        }
        if self.excess_tombstones() > MAX_ENTRIES {
            self.compact();
        }
    }

    /// The tombstones beyond one per unfinished record. No budget counts tombstones, but each
    /// unfinished record's overhead allows for one.
    pub(crate) const fn excess_tombstones(&self) -> usize {
        self.tombstones.saturating_sub(self.unfinished)
    }

    /// Frees the memory of all finished records.
    pub(crate) fn compact(&mut self) {
        self.split_off(None);
    }

    /// Like [`compact`](Self::compact), and also moves the records from this offset on to the
    /// result.
    pub(crate) fn split_off(&mut self, from: Option<i64>) -> Self {
        let mut moved = Self::default();
        for mut segment in std::mem::take(self).list {
            // A segment with nothing to free or to move is kept without a copy.
            if segment.finished == 0 && from.is_none() {
                self.append(segment);
                continue;
            }
            self.expected = segment.entries.len() - segment.finished;
            let entries = std::mem::take(&mut segment.entries).into_iter();
            for mut entry in entries.filter(|entry| !entry.is_finished()) {
                let state = std::mem::replace(&mut entry.state, State::Finished);
                let segment = &segment;
                let entry = &entry;
                let record = Stored { segment, entry };
                let is_moved = from.is_some_and(|from| record.receipt().offset >= from);
                let target = if is_moved { &mut moved } else { &mut *self };
                target.push(record.reception(), record.contents(), entry.key, state);
            }
        }
        self.trim();
        moved
    }
}
