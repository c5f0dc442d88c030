//! Idle buffers, kept until a response or batch needs one of about their size.

use std::collections::VecDeque;

/// An idle buffer may be freed once the pool has handed out this many other buffers without reusing
/// it. A consumer that has caught up thus frees the large buffers that its backlog needed.
const STALE: u64 = 512;

/// A large idle buffer is not freed for its age until the pool has handed out
/// `capacity / BYTES_PER_TAKE` other buffers. Decompressing one large response takes many small
/// buffers, and an idle response buffer must outlast that to be reused for the next response.
const BYTES_PER_TAKE: usize = 8 << 10;

/// The size in bytes from which a buffer is expected to have its own memory mapping, which the
/// allocator can resize cheaply and return to the system. This is glibc's initial
/// `M_MMAP_THRESHOLD`.
pub(super) const MAPPED: usize = 128 << 10;

/// Frees a buffer, shrinking a large one first.
///
/// When glibc frees a mapped block, it raises `M_MMAP_THRESHOLD` to that size. Later buffers would
/// then come from the arena of their thread, where the gaps between them stay resident, even after
/// their consumer has closed. Shrinking does not move the threshold.
pub(super) fn deallocate(mut buffer: Vec<u8>) {
    if cfg!(target_env = "gnu") && buffer.capacity() >= MAPPED {
        buffer.clear();
        buffer.shrink_to(1);
        // Without `black_box`, the optimizer would remove the shrinking, because the buffer is
        // freed right afterwards.
        std::hint::black_box(&buffer);
    }
}

/// The pool's idle buffers. A buffer's age is the number of buffers that the pool has handed out
/// since it became idle. It is not a time, so that a consumer without traffic keeps its buffers and
/// no clock is read.
#[derive(Default)]
pub(super) struct IdleBuffers {
    /// The idle buffers, oldest first. Each is stored with the number of buffers that the pool had
    /// handed out when it became idle, from which its age is computed.
    buffers: VecDeque<(u64, Vec<u8>)>,
    takes: u64,
}

/// Omits the buffers, which may still have the data of their last response.
impl std::fmt::Debug for IdleBuffers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdleBuffers")
            .field("buffers", &self.buffers.len())
            .field("takes", &self.takes)
            .finish()
    }
}

impl IdleBuffers {
    /// Removes and returns the most recently used idle buffer whose capacity is between `capacity`
    /// and `most` bytes. Preferring recent buffers lets the rarely needed ones age and be freed,
    /// and a recent one is likelier to be in the CPU cache.
    pub(super) fn take(&mut self, capacity: usize, most: usize) -> Option<Vec<u8>> {
        self.takes += 1;
        let fits = |(_, buffer): &(u64, Vec<u8>)| (capacity..=most).contains(&buffer.capacity());
        let index = self.buffers.iter().rposition(fits)?;
        self.buffers.remove(index).map(|(_, buffer)| buffer)
    }

    pub(super) fn put(&mut self, buffer: Vec<u8>) {
        self.buffers.push_back((self.takes, buffer));
    }

    /// Removes the buffer that has been idle longest.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        self.buffers.pop_front().map(|(_, buffer)| buffer)
    }

    /// Removes the longest-idle buffer of at most `capacity` bytes. Larger ones are kept, because
    /// an occasional large response would otherwise need a new allocation each time.
    pub(super) fn pop_smaller(&mut self, capacity: usize) -> Option<Vec<u8>> {
        let is_smaller = |(_, buffer): &(u64, Vec<u8>)| buffer.capacity() <= capacity;
        let index = self.buffers.iter().position(is_smaller)?;
        self.buffers.remove(index).map(|(_, buffer)| buffer)
    }

    /// Removes and returns the oldest idle buffer that has gone unused for too long. Larger buffers
    /// may stay unused for longer.
    pub(super) fn pop_stale(&mut self) -> Option<Vec<u8>> {
        let index = self
            .buffers
            .iter()
            .map(|(since, buffer)| (self.takes - since, buffer.capacity()))
            .take_while(|&(age, _)| age > STALE)
            .position(|(age, capacity)| age > (capacity / BYTES_PER_TAKE) as u64)?;
        self.buffers.remove(index).map(|(_, buffer)| buffer)
    }

    /// The total capacity of the idle buffers.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        let buffers = self.buffers.iter();
        buffers.map(|(_, buffer)| buffer.capacity()).sum()
    }
}

impl Drop for IdleBuffers {
    fn drop(&mut self) {
        while let Some(buffer) = self.pop() {
            deallocate(buffer);
        }
    }
}
