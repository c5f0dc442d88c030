//! Idle buffers, kept until a response or batch needs one of about their size.

use std::collections::VecDeque;

/// A buffer that stays idle for so many takes is freed, so a consumer that has caught up does not keep the memory of its backlog.
const STALE: u64 = 512;

/// A large buffer stays for one take per so many bytes: it is idle while the batches of a response of its size are decompressed.
const BYTES_PER_TAKE: usize = 8 << 10;

/// Buffers of this size should have a memory mapping of their own, which the allocator can resize and return to the system.
pub(super) const MAPPED: usize = 2 << 20;

/// Frees a buffer, shrinking a large one first.
///
/// When glibc frees a mapped block, it raises `M_MMAP_THRESHOLD` to that size. Later buffers would then come from the arena of their
/// thread and stay resident after their consumer has closed. Shrinking does not move the threshold.
pub(super) fn deallocate(mut buffer: Vec<u8>) {
    if cfg!(target_env = "gnu") && buffer.capacity() >= MAPPED {
        buffer.clear();
        buffer.shrink_to(1);
        // The optimizer would remove a reallocation that is only freed.
        std::hint::black_box(&buffer);
    }
}

/// The idle buffers. Their age is counted in takes, not in time, so that a waiting consumer keeps its buffers and no
/// clock is read.
#[derive(Debug, Default)]
pub(super) struct IdleBuffers {
    /// Each buffer with the take count at which it was returned, oldest first.
    buffers: VecDeque<(u64, Vec<u8>)>,
    takes: u64,
}

impl IdleBuffers {
    /// Takes the most recently returned buffer of `capacity` to `most` bytes. That way a few buffers serve many sizes
    /// and the others expire. The most recent one is also the likeliest to be in the CPU cache.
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

    /// Removes the longest-idle buffer of at most `capacity` bytes. Larger ones are kept, because an occasional large
    /// response would otherwise need a new allocation each time.
    pub(super) fn pop_smaller(&mut self, capacity: usize) -> Option<Vec<u8>> {
        let is_smaller = |(_, buffer): &(u64, Vec<u8>)| buffer.capacity() <= capacity;
        let index = self.buffers.iter().position(is_smaller)?;
        self.buffers.remove(index).map(|(_, buffer)| buffer)
    }

    /// The oldest buffer that has been idle too long for its size.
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
