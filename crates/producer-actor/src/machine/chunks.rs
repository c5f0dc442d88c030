//! The memory of a batch: a list of buffers that never move, so that a record is copied only once.
//!
//! A *chunk* is a buffer of a large batch, and a *block* is one of a small batch of outputs. An
//! *output* is a record that a processor writes for one of its input records.

use std::ops::Range;

use bytes::Bytes;

use super::batch::BatchId;

/// The size of the buffers of a large batch.
const CHUNK: usize = 64 << 10;
/// A small batch doubles in multiples of this size.
const STEP: usize = 4 << 10;
/// A batch that doubles has fewer buffers than this until they have grown to [`CHUNK`].
const GROWING_BUFFERS: usize = 8;
/// The size of the buffers of a small batch of outputs.
const BLOCK: usize = 1 << 10;
/// A batch up to this size gets smaller buffers, because it would waste most of a block.
const TINY: usize = BLOCK / 2;
/// A batch grows in blocks up to this size.
const SMALL: usize = 16 * BLOCK;

/// How a small batch grows.
#[derive(Debug, Clone, Copy)]
pub(super) enum Growth {
    /// Each buffer is about as large as all before it, which takes the fewest.
    Doubling,
    /// The buffers have one size, so that the pool can reuse them. This is for a processor's
    /// outputs, whose spare room no budget counts, and which all threads of the application encode.
    Blocks,
}

impl Growth {
    /// The size of the next buffer. `record` is the range of the batch's bytes that the current
    /// record takes, and `lacking` of them have no buffer yet.
    fn next_size(self, record: &Range<usize>, lacking: usize) -> usize {
        match self {
            Self::Blocks if record.end <= TINY => record.start.max(lacking),
            Self::Blocks if record.end <= SMALL => BLOCK,
            Self::Blocks | Self::Doubling => doubled_size(record.start, lacking),
        }
    }
}

/// The buffers of acknowledged batches that have one size.
#[derive(Default)]
struct Idle<const SIZE: usize>(Vec<Vec<u8>>);

/// Omits the buffers, which may still have the data of their last batch.
impl<const SIZE: usize> std::fmt::Debug for Idle<SIZE> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Idle")
            .field("buffers", &self.0.len())
            .finish()
    }
}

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
pub(super) struct BatchPool {
    /// Idle buffers of large batches. The allocator would return them to the system, and the next
    /// batch would fault their pages in.
    chunks: Idle<CHUNK>,
    /// Idle buffers of small batches of outputs. The allocator would keep them for the thread that
    /// has allocated them, so each thread that sends would add its own peak.
    blocks: Idle<BLOCK>,
    /// The id of the newest batch.
    latest_id: BatchId,
}

impl BatchPool {
    pub(super) const fn next_id(&mut self) -> BatchId {
        self.latest_id = self.latest_id.successor();
        self.latest_id
    }

    /// Frees the idle buffers beyond a total of `bytes`.
    pub(super) fn limit(&mut self, bytes: usize) {
        self.chunks.limit(bytes);
        self.blocks.limit(bytes - self.chunks.bytes());
    }

    /// Returns an empty buffer of this capacity. Only chunks and blocks come from the pool.
    fn take(&mut self, capacity: usize) -> Vec<u8> {
        // A new block frees an idle chunk. Outputs wait for their topic's metadata in large
        // batches, whose chunks would otherwise stay beside the blocks of many partitions.
        if capacity == BLOCK && self.blocks.0.is_empty() {
            self.chunks.0.pop();
        }
        let idle = match capacity {
            CHUNK => self.chunks.0.pop(),
            BLOCK => self.blocks.0.pop(),
            _ => None,
        };
        idle.unwrap_or_else(|| Vec::with_capacity(capacity))
    }

    /// Keeps a chunk or a block for reuse, and frees a buffer of any other size.
    fn put(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        match buffer.capacity() {
            CHUNK => self.chunks.0.push(buffer),
            BLOCK => self.blocks.0.push(buffer),
            _ => {}
        }
    }
}

/// The bytes of one batch's records. The buffers [grow with the batch](Growth), so that a thousand
/// small batches take little memory.
#[derive(Default)]
pub(super) struct Chunks {
    /// The buffers that take no further bytes, and that requests can share.
    full: Vec<Bytes>,
    /// The buffer to which the next bytes are appended.
    last: Vec<u8>,
    /// The bytes in all buffers.
    len: usize,
    capacity: usize,
}

impl Chunks {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// The size of all buffers as they were allocated. It does not shrink with
    /// [`share`](Self::share), so a batch's memory stays what its queue has counted.
    pub(super) const fn capacity(&self) -> usize {
        self.capacity
    }

    /// The most by which an application's record of `size` bytes raises the capacity.
    pub(super) fn growth(&self, size: usize) -> usize {
        let spare = self.capacity - self.len;
        let lacking = size.saturating_sub(spare);
        let rest = lacking % CHUNK;
        if rest == 0 {
            return lacking;
        }
        let whole_chunks = lacking - rest;
        whole_chunks + doubled_size(self.len, rest)
    }

    /// Returns the function that appends the parts of one record, which has at most `size` bytes.
    pub(super) fn appender(
        &mut self,
        pool: &mut BatchPool,
        size: usize,
        growth: Growth,
    ) -> impl FnMut(&[u8]) {
        let start = self.len;
        move |part| {
            if part.len() > self.last.capacity() - self.last.len() {
                return self.append_across(pool, part, start..start + size, growth);
            }
            self.last.extend_from_slice(part);
            self.len += part.len();
        }
    }

    /// Appends a part that does not fit into the last buffer, and adds buffers as needed. `record`
    /// is the range of the batch's bytes that the part's whole record takes at most.
    #[cold]
    fn append_across(
        &mut self,
        pool: &mut BatchPool,
        mut part: &[u8],
        record: Range<usize>,
        growth: Growth,
    ) {
        loop {
            let spare = self.last.capacity() - self.last.len();
            let (fitting, rest) = part.split_at(part.len().min(spare));
            self.last.extend_from_slice(fitting);
            self.len += fitting.len();
            part = rest;
            if part.is_empty() {
                return;
            }
            // The batch is getting its second buffer. One allocation of the list covers the next
            // ones too.
            if self.len > 0 && self.full.is_empty() {
                self.full.reserve(GROWING_BUFFERS);
            }
            self.freeze();
            self.last = pool.take(growth.next_size(&record, record.end - self.len));
            self.capacity += self.last.capacity();
        }
    }

    /// The contents, which share the buffers. Nothing may be appended afterwards.
    pub(super) fn share(&mut self) -> Vec<Bytes> {
        // A processor counts its outputs by their size, and up to half of a medium batch is spare
        // room.
        let capacity = self.last.capacity();
        if capacity != CHUNK && capacity - self.last.len() > BLOCK {
            self.last.shrink_to_fit();
        }
        self.freeze();
        self.full.clone()
    }

    /// The contents of the buffers, in order.
    pub(super) fn parts(&self) -> Vec<&[u8]> {
        let full = self.full.iter().map(|chunk| &**chunk);
        full.chain([&*self.last]).collect()
    }

    /// Returns the buffers to the pool. One that a connection still writes is not reused, because
    /// another batch would overwrite bytes that have yet to be sent (KAFKA-19012).
    pub(super) fn recycle(self, pool: &mut BatchPool) {
        let unshared = self.full.into_iter().flat_map(Bytes::try_into_mut);
        for buffer in unshared.map(Vec::from).chain([self.last]) {
            pool.put(buffer);
        }
    }

    /// Moves the last buffer to the full ones, which can be shared.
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

/// The size of the buffer that follows `len` bytes, for a record that lacks `lacking` bytes.
fn doubled_size(len: usize, lacking: usize) -> usize {
    len.next_multiple_of(STEP).max(lacking).min(CHUNK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_bytes_and_take_no_more_than_their_announced_growth() {
        let mut pool = BatchPool::default();
        for size in [1, 100, BLOCK, 5_000, 40_000, CHUNK, CHUNK + 1, 300_000] {
            let mut chunks = Chunks::default();
            let mut expected = Vec::new();
            for number in 0..20 {
                let record = vec![number; size];
                let limit = chunks.capacity() + chunks.growth(size + 9);
                record.chunks(7_000).for_each(chunks.appender(
                    &mut pool,
                    size + 9,
                    Growth::Doubling,
                ));
                expected.extend(record);
                assert!(chunks.capacity() <= limit.min(2 * (chunks.len() + STEP)));
            }
            assert!(chunks.share().concat() == expected);
            chunks.recycle(&mut pool);
        }
        assert!(pool.chunks.bytes() > 0);
    }

    /// Writes 100 batches at once, and returns the bytes that this has allocated.
    fn write_batches(pool: &mut BatchPool, records: usize, size: usize) -> u64 {
        let record = Vec::from_iter((0..size).map(|index| index as u8));
        let mut batches = Vec::with_capacity(100);
        let allocated = allocation_counter::measure(|| {
            batches.resize_with(100, Chunks::default);
            for chunks in &mut batches {
                (0..records).for_each(|_| chunks.appender(pool, size, Growth::Blocks)(&record));
            }
        });
        assert!(batches[0].share().concat() == record.repeat(records));
        batches.into_iter().for_each(|chunks| chunks.recycle(pool));
        allocated.bytes_total
    }

    #[test]
    fn small_batches_reuse_the_buffers_of_records_of_other_sizes() {
        let mut pool = BatchPool::default();
        assert!(write_batches(&mut pool, 5, 1_000) > 500_000);
        assert!(write_batches(&mut pool, 2, 2_400) < 50_000);
    }

    #[test]
    fn new_blocks_replace_idle_chunks() {
        let mut pool = BatchPool::default();
        write_batches(&mut pool, 1, CHUNK);
        assert_eq!(pool.chunks.bytes(), 100 * CHUNK);
        write_batches(&mut pool, 1, BLOCK);
        assert_eq!(pool.chunks.bytes(), 0);
    }
}
