//! The memory of a batch: a list of buffers that never move, so that a record is copied only once.

use bytes::Bytes;

use super::batch::BatchId;

/// The size of the buffers of a large batch. Only these are reused.
const CHUNK: usize = 64 << 10;
/// A small batch grows in multiples of this size.
const STEP: usize = 4 << 10;
/// Less spare room than this is not worth a reallocation.
const NEGLIGIBLE_ROOM: usize = STEP / 4;
/// A batch has fewer buffers than this until they have grown to [`CHUNK`].
const GROWING_BUFFERS: usize = 8;

/// Supplies new batches with their ids and buffers.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// Those of acknowledged batches. The allocator would return them to the system, and the next batch would fault their pages in.
    buffers: Vec<Vec<u8>>,
    latest_id: BatchId,
}

impl Pool {
    pub(super) const fn next_id(&mut self) -> BatchId {
        self.latest_id = self.latest_id.successor();
        self.latest_id
    }

    /// Keeps at most `bytes`.
    pub(super) fn limit(&mut self, bytes: usize) {
        self.buffers.truncate(bytes / CHUNK);
    }

    fn take(&mut self, capacity: usize) -> Vec<u8> {
        (self.buffers.pop_if(|_| capacity == CHUNK)).unwrap_or_else(|| Vec::with_capacity(capacity))
    }
}

/// Each buffer is about as large as all before it, up to [`CHUNK`], so that a thousand small batches take little memory.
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
            lacking => lacking / CHUNK * CHUNK + next_size(self.len, lacking % CHUNK),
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
    fn append_across(&mut self, pool: &mut Pool, mut part: &[u8], record: std::ops::Range<usize>) {
        loop {
            let (now, later) =
                part.split_at(part.len().min(self.last.capacity() - self.last.len()));
            self.last.extend_from_slice(now);
            (self.len, part) = (self.len + now.len(), later);
            if part.is_empty() {
                return;
            }
            if self.len > 0 && self.full.is_empty() {
                self.full.reserve(GROWING_BUFFERS);
            }
            self.freeze();
            self.last = pool.take(next_size(record.start, record.end - self.len));
            self.capacity += self.last.capacity();
        }
    }

    /// The contents, which share the buffers. Nothing may be appended afterwards.
    pub(super) fn share(&mut self) -> Vec<Bytes> {
        // A processor counts its outputs by their size. Each partition can have five batches in flight, and with two small records
        // in each, the spare room would be many times that size.
        let capacity = self.last.capacity();
        if capacity != CHUNK && capacity - self.last.len() >= NEGLIGIBLE_ROOM {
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
        for mut buffer in unshared.map(Vec::from).chain([self.last]) {
            buffer.clear();
            if buffer.capacity() == CHUNK {
                pool.buffers.push(buffer);
            }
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

/// The size of the buffer that follows `len` bytes, for a record that lacks `lacking` bytes.
fn next_size(len: usize, lacking: usize) -> usize {
    len.next_multiple_of(STEP).max(lacking).min(CHUNK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_bytes_and_take_no_more_than_their_announced_growth() {
        let mut pool = Pool::default();
        for size in [1, 100, STEP, 40_000, CHUNK, CHUNK + 1, 300_000] {
            let (mut chunks, mut expected) = (Chunks::default(), Vec::new());
            for number in 0..20 {
                let (record, limit) = (
                    vec![number; size],
                    chunks.capacity() + chunks.growth(size + 9),
                );
                (record.chunks(7_000)).for_each(chunks.appender(&mut pool, size + 9));
                expected.extend(record);
                assert!(chunks.capacity() <= limit.min(2 * (chunks.len() + STEP)));
            }
            assert!(chunks.share().concat() == expected);
            chunks.recycle(&mut pool);
        }
        assert!(!pool.buffers.is_empty());
    }
}
