//! Buffers that lie idle until the next reply or batch needs one of about their size.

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

/// Counted in takes, not in time, so that a consumer which waits keeps what it needs, and no clock is read.
#[derive(Debug, Default)]
pub(super) struct IdleBuffers {
    /// What came back, the latest last, and at which take.
    buffers: VecDeque<(u64, Vec<u8>)>,
    takes: u64,
}

impl IdleBuffers {
    /// The buffer of `capacity` to `most` bytes that came back last: few serve many sizes then, the others grow stale, and its bytes are the likeliest to be
    /// in the processor's cache.
    pub(super) fn take(&mut self, capacity: usize, most: usize) -> Option<Vec<u8>> {
        self.takes += 1;
        let fits = |(_, buffer): &(u64, Vec<u8>)| (capacity..=most).contains(&buffer.capacity());
        let index = self.buffers.iter().rposition(fits)?;
        self.buffers.remove(index).map(|(_, buffer)| buffer)
    }

    pub(super) fn put(&mut self, buffer: Vec<u8>) {
        self.buffers.push_back((self.takes, buffer));
    }

    /// Whichever lies here longest.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        self.buffers.pop_front().map(|(_, buffer)| buffer)
    }

    /// Whichever of at most `capacity` bytes lies here longest. What is larger is not given up for a smaller one: a large reply now and then would be made anew
    /// each time.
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

    /// Of all together.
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
