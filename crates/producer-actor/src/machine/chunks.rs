//! The memory of a batch: a list of buffers that never move, so that a record is copied only once.

use std::ops::Range;

use bytes::Bytes;

use super::batch::BatchId;

/// The size of the buffers of a large batch.
const CHUNK: usize = 64 << 10;
/// The size of the buffers of a small batch. Each partition can have six batches, whose spare room a processor does not count.
const BLOCK: usize = 1 << 10;
/// A batch up to this size would waste most of a block.
const TINY: usize = BLOCK / 2;
/// A batch grows in blocks up to this size.
const SMALL: usize = 16 * BLOCK;

/// The buffers of acknowledged batches that have one size.
#[derive(Debug, Default)]
struct Idle<const SIZE: usize>(Vec<Vec<u8>>);

impl<const SIZE: usize> Idle<SIZE> {
    const fn bytes(&self) -> usize {
        self.0.len() * SIZE
    }

    fn limit(&mut self, bytes: usize) {
        self.0.truncate(bytes / SIZE);
    }
}

/// Supplies new batches with their ids and buffers.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// The allocator would return these to the system, and the next batch would fault their pages in.
    chunks: Idle<CHUNK>,
    /// The allocator would keep these for the thread that has allocated them, so each thread that sends would add its own peak.
    blocks: Idle<BLOCK>,
    latest_id: BatchId,
}

impl Pool {
    pub(super) const fn next_id(&mut self) -> BatchId {
        self.latest_id = self.latest_id.successor();
        self.latest_id
    }

    /// Keeps at most `bytes`.
    pub(super) fn limit(&mut self, bytes: usize) {
        self.chunks.limit(bytes);
        self.blocks.limit(bytes - self.chunks.bytes());
    }

    fn take(&mut self, capacity: usize) -> Vec<u8> {
        let idle = match capacity {
            CHUNK => self.chunks.0.pop(),
            BLOCK => self.blocks.0.pop(),
            _ => None,
        };
        idle.unwrap_or_else(|| Vec::with_capacity(capacity))
    }

    fn put(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        match buffer.capacity() {
            CHUNK => self.chunks.0.push(buffer),
            BLOCK => self.blocks.0.push(buffer),
            _ => {}
        }
    }
}

/// The buffers [grow with the batch](next_size), so that a thousand small batches take little memory.
#[derive(Default)]
pub(super) struct Chunks {
    full: Vec<Bytes>,
    last: Vec<u8>,
    len: usize,
    capacity: usize,
}

impl Chunks {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// It does not shrink with [`share`](Self::share), so a batch's memory stays what its queue has counted.
    pub(super) const fn capacity(&self) -> usize {
        self.capacity
    }

    /// The most by which a record of `size` bytes raises the capacity.
    pub(super) fn growth(&self, size: usize) -> usize {
        match size.saturating_sub(self.capacity - self.len) {
            whole if whole % CHUNK == 0 => whole,
            lacking => {
                let rest = lacking % CHUNK;
                let buffer = next_size(&(self.len..self.len + size), rest);
                lacking - rest + rest.next_multiple_of(buffer)
            }
        }
    }

    /// Returns the function that appends the parts of one record, which has at most `size` bytes.
    pub(super) fn appender(&mut self, pool: &mut Pool, size: usize) -> impl FnMut(&[u8]) {
        let start = self.len;
        move |part| {
            if part.len() > self.last.capacity() - self.last.len() {
                return self.append_across(pool, part, start..start + size);
            }
            self.last.extend_from_slice(part);
            self.len += part.len();
        }
    }

    #[cold]
    fn append_across(&mut self, pool: &mut Pool, mut part: &[u8], record: Range<usize>) {
        loop {
            let (now, later) =
                part.split_at(part.len().min(self.last.capacity() - self.last.len()));
            self.last.extend_from_slice(now);
            (self.len, part) = (self.len + now.len(), later);
            if part.is_empty() {
                return;
            }
            self.freeze();
            self.last = pool.take(next_size(&record, record.end - self.len));
            self.capacity += self.last.capacity();
        }
    }

    /// The contents, which share the buffers. Nothing may be appended afterwards.
    pub(super) fn share(&mut self) -> Vec<Bytes> {
        // A processor counts its outputs by their size, and up to half of a medium batch is spare room.
        let capacity = self.last.capacity();
        if capacity != CHUNK && capacity - self.last.len() > BLOCK {
            self.last.shrink_to_fit();
        }
        self.freeze();
        self.full.clone()
    }

    pub(super) fn parts(&self) -> Vec<&[u8]> {
        let full = self.full.iter().map(|chunk| &**chunk);
        full.chain([&*self.last]).collect()
    }

    /// A buffer that a connection still writes is not reused (KAFKA-19012).
    pub(super) fn recycle(self, pool: &mut Pool) {
        let unshared = self.full.into_iter().flat_map(Bytes::try_into_mut);
        for buffer in unshared.map(Vec::from).chain([self.last]) {
            pool.put(buffer);
        }
    }

    fn freeze(&mut self) {
        if !self.last.is_empty() {
            self.full.push(std::mem::take(&mut self.last).into());
        }
    }
}

impl std::fmt::Debug for Chunks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.len)
    }
}

impl From<Vec<u8>> for Chunks {
    fn from(last: Vec<u8>) -> Self {
        Self {
            full: Vec::new(),
            len: last.len(),
            capacity: last.capacity(),
            last,
        }
    }
}

/// The size of the next buffer for the record at these bytes of its batch, which still lacks `lacking` bytes. A small batch grows by
/// a block, and any other doubles.
fn next_size(record: &Range<usize>, lacking: usize) -> usize {
    match (TINY + 1..=SMALL).contains(&record.end) {
        true => BLOCK,
        false => record.start.max(lacking).min(CHUNK),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_bytes_and_take_no_more_than_their_announced_growth() {
        let mut pool = Pool::default();
        for size in [1, 100, BLOCK, 5_000, 40_000, CHUNK, CHUNK + 1, 300_000] {
            let (mut chunks, mut expected) = (Chunks::default(), Vec::new());
            for number in 0..20 {
                let (record, limit) = (
                    vec![number; size],
                    chunks.capacity() + chunks.growth(size + 9),
                );
                (record.chunks(7_000)).for_each(chunks.appender(&mut pool, size + 9));
                expected.extend(record);
                assert!(chunks.capacity() <= limit.min(2 * (chunks.len() + BLOCK)));
            }
            assert!(chunks.share().concat() == expected);
            chunks.recycle(&mut pool);
        }
        assert!(pool.chunks.bytes() > 0);
    }

    /// Writes 100 batches at once, and returns the bytes that this has allocated.
    fn write_batches(pool: &mut Pool, records: usize, size: usize) -> u64 {
        let (record, mut batches) = (vec![0; size], Vec::with_capacity(100));
        let allocated = allocation_counter::measure(|| {
            batches.resize_with(100, Chunks::default);
            for chunks in &mut batches {
                (0..records).for_each(|_| chunks.appender(pool, size)(&record));
            }
        });
        batches.into_iter().for_each(|chunks| chunks.recycle(pool));
        allocated.bytes_total
    }

    #[test]
    fn small_batches_reuse_the_buffers_of_records_of_other_sizes() {
        let mut pool = Pool::default();
        assert!(write_batches(&mut pool, 5, 1_000) > 500_000);
        assert!(write_batches(&mut pool, 2, 2_400) < 50_000);
    }
}
