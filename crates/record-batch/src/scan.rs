//! Finds the next offset to fetch, from the headers of the entries alone.

use crate::{BatchError, BatchHeader, Tail, entries};

const CACHE_LINE: usize = 64;
/// The bytes that one [`preload`] reads. They fit into the first-level cache.
const PRELOAD: usize = 16 << 10;
/// Up to this mean size, reading all cache lines of a batch in advance is clearly faster than
/// waiting for the cache line of its header.
const SMALL_BATCH: usize = 512;

/// A summary of the entry headers in a `records` field; see [`scan`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scan {
    /// The offset to fetch next: after the last complete entry, and never below the fetch offset.
    pub next_offset: i64,
    /// The total size of the complete entries.
    pub whole_bytes: usize,
    /// The number of complete entries.
    pub entries: usize,
    /// The size of the largest complete entry in bytes.
    pub largest_entry: usize,
    /// The leader epoch of the last complete entry, if it has one.
    pub last_leader_epoch: Option<i32>,
    /// The truncated entry at the end, if any.
    pub tail: Option<Tail>,
    /// The error that ended the scan, if any. The entries before it have valid headers.
    pub corrupt: Option<BatchError>,
    fetch_offset: i64,
}

impl Scan {
    /// Whether the entries advance the fetch position. If bytes arrived but do not advance it,
    /// fetching the same offset again would return the same bytes: the first entry is truncated, an
    /// entry is corrupt, or all entries lie below the fetch offset.
    pub fn progressed(&self) -> bool {
        self.next_offset > self.fetch_offset
    }

    #[inline(always)]
    fn add(&mut self, header: &BatchHeader) {
        self.next_offset = self.next_offset.max(header.next_offset());
        self.entries += 1;
        self.largest_entry = self.largest_entry.max(header.size());
        self.last_leader_epoch = header.partition_leader_epoch();
    }
}

/// Reads the entry headers of a `records` field in one pass, without checking CRCs, decompressing
/// or parsing records.
///
/// `fetch_offset` is the requested offset. A broker responds with the batch that contains it, which
/// may begin at a lower offset.
///
/// ```
/// let nothing = record_batch::scan(&[], 5);
/// assert_eq!(nothing.next_offset, 5); // Without bytes, the position stays.
///
/// let cut = record_batch::scan(&[0; 8], 5);
/// assert!(cut.entries == 0 && cut.tail.is_some() && !cut.progressed());
/// ```
pub fn scan(records: &[u8], fetch_offset: i64) -> Scan {
    let mut scan = Scan {
        next_offset: fetch_offset,
        whole_bytes: 0,
        entries: 0,
        largest_entry: 0,
        last_leader_epoch: None,
        tail: None,
        corrupt: None,
        fetch_offset,
    };
    // Whole v2 batches are the common case, and need no error handling.
    let mut rest = records;
    let mut cold_bytes = records.len();
    while let Some((header, _, after)) = BatchHeader::split_v2(rest) {
        scan.add(&header);
        rest = after;
        if rest.len() < cold_bytes {
            cold_bytes = rest.len().saturating_sub(PRELOAD);
            if let Some(ahead) = rest.first_chunk()
                && (records.len() - rest.len()) / SMALL_BATCH < scan.entries
            {
                preload(ahead);
            }
        }
    }
    let mut walk = entries(rest);
    for entry in walk.by_ref() {
        match entry {
            Ok(entry) => scan.add(entry.header()),
            Err(error) => scan.corrupt = Some(error),
        }
    }
    scan.whole_bytes = records.len() - rest.len() + walk.position();
    scan.tail = walk.tail();
    scan
}

/// Brings `bytes` into the cache. The CPU overlaps these loads, whereas each header's address
/// depends on the previous header.
#[inline(never)]
fn preload(bytes: &[u8; PRELOAD]) {
    let (lines, _) = bytes.as_chunks::<CACHE_LINE>();
    std::hint::black_box(lines.iter().fold(0, |sum, [first, ..]| sum ^ first));
}
