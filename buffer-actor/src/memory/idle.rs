//! Buffers that lie idle until the next reply or batch needs one of about their size.

use std::collections::VecDeque;

/// Whoever was not needed for so many takes of others goes back to the system: a consumer that has caught up does not keep what its backlog took. The
/// buffer of a reply is needed again after the batches of a few replies, of which there are some hundred.
const STALE: u64 = 512;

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

    /// Whichever lies here longest, if it lies here too long.
    pub(super) fn pop_stale(&mut self) -> Option<Vec<u8>> {
        let (since, _) = self.buffers.front()?;
        (self.takes - since > STALE).then(|| self.pop()).flatten()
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
