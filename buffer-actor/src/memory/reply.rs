//! The pooled buffer that a Fetch response is read into. It returns to the pool even if the read is
//! cancelled or fails.

use std::mem;
use std::ops::{Deref, DerefMut};

use bytes::Bytes;

use super::Memory;

/// A buffer for one response. It returns to the pool when dropped, for example by a cancelled read.
pub struct ReplyBuffer {
    memory: Memory,
    buffer: Vec<u8>,
    /// The capacity with which this buffer is included in the pool's total. The real capacity
    /// becomes larger if the response is longer than expected.
    counted: usize,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for ReplyBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplyBuffer")
            .field("buffer", &self.buffer.len())
            .field("counted", &self.counted)
            .finish_non_exhaustive()
    }
}

impl Memory {
    /// An empty buffer with room for `capacity` bytes.
    pub fn reply(&self, capacity: usize) -> ReplyBuffer {
        let mut buffer = self.buffer(capacity);
        buffer.clear();
        ReplyBuffer {
            memory: self.clone(),
            counted: buffer.capacity(),
            buffer,
        }
    }
}

impl ReplyBuffer {
    /// Converts the filled buffer into `Bytes`, which count against the budget until their last
    /// slice is dropped. This call adds nothing to the budget's usage, because the Fetch request
    /// has already reserved memory for the response.
    pub fn seal(mut self) -> Bytes {
        let filled = self.take();
        self.memory.seal_reply(filled)
    }

    fn take(&mut self) -> Vec<u8> {
        let buffer = mem::take(&mut self.buffer);
        let counted = mem::take(&mut self.counted);
        self.memory.0.resized(counted, buffer.capacity());
        buffer
    }
}

impl Deref for ReplyBuffer {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.buffer
    }
}

impl DerefMut for ReplyBuffer {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }
}

impl Drop for ReplyBuffer {
    fn drop(&mut self) {
        if self.counted > 0 {
            let buffer = self.take();
            self.memory.0.give_back(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_buffer_returns_to_the_pool_even_if_it_is_dropped_before_the_read_completes() {
        let memory = Memory::new(1 << 20);
        for length in [10, 100_000, 500_000] {
            let mut buffer = memory.reply(100_000);
            buffer.resize(length, 1);
            drop(buffer);
            assert_eq!(memory.0.allocated(), memory.0.idle().capacity());
            let mut buffer = memory.reply(100_000);
            buffer.resize(length, 1);
            drop(buffer.seal());
            assert_eq!(memory.0.allocated(), memory.0.idle().capacity());
        }
    }
}
