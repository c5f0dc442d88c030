//! Buffers for the batches that the reader decompresses or copies. They are charged to the budget
//! once filled (KIP-81).

use std::sync::Arc;

use bytes::Bytes;
use record_batch::Buffers;

use super::{Claim, GRAIN, Memory};
use crate::shared::PartitionState;

/// Provides the pooled buffers into which the reader decompresses or copies one partition's
/// batches.
#[derive(Debug)]
pub struct BatchBuffers<'a> {
    memory: &'a Memory,
    state: &'a Arc<PartitionState>,
    sealed: u64,
    /// The initial capacity of the buffer that is being filled. The decoder may grow that buffer.
    taken: usize,
}

impl<'a> BatchBuffers<'a> {
    /// Creates a source of batch buffers that charges them to `memory` and to the partition of
    /// `state`.
    pub const fn new(memory: &'a Memory, state: &'a Arc<PartitionState>) -> Self {
        Self {
            memory,
            state,
            sealed: 0,
            taken: 0,
        }
    }

    /// Copies `bytes` into a buffer of exactly their size, so that they do not retain the larger
    /// buffer that they came from.
    pub fn copy(&mut self, bytes: &[u8]) -> Bytes {
        self.taken = 0;
        self.seal(bytes.to_vec())
    }

    /// Returns a guard that counts the buffers filled so far as still needed by the consumer,
    /// rather than as held by the application. The reader keeps the guard until it has delivered
    /// their records. Returns `None` if no buffer was filled.
    pub fn claim(&self) -> Option<Claim> {
        (self.sealed > 0).then(|| self.memory.claim(self.sealed))
    }
}

impl Buffers for BatchBuffers<'_> {
    fn take(&mut self, capacity: usize) -> Vec<u8> {
        let buffer = self.memory.buffer(capacity);
        self.taken = buffer.capacity();
        buffer
    }

    fn seal(&mut self, mut filled: Vec<u8>) -> Bytes {
        if filled.capacity() > 2 * filled.len() + GRAIN {
            // Shrinking returns the buffer's tail to the system without copying.
            filled.shrink_to_fit();
        }
        // The capacity is charged, not the length, because that is the memory that the buffer
        // occupies.
        let counted = filled.capacity() as u64;
        self.memory.0.resized(self.taken, filled.capacity());
        self.sealed += counted;
        self.memory.charge(counted);
        self.state.lend(counted);
        self.memory
            .seal(filled, counted, Some(Arc::clone(self.state)))
    }

    fn give_back(&mut self, unused: Vec<u8>) {
        self.memory.0.resized(self.taken, unused.capacity());
        self.memory.0.give_back(unused);
    }
}

#[cfg(test)]
mod tests {
    use kafka_types::TopicPartition;

    use super::*;
    use crate::shared::SharedState;

    #[test]
    fn decompressed_batch_counts_against_the_budget_and_its_partition_until_it_is_freed() {
        let memory = Memory::new(1 << 20);
        let state = Arc::new(SharedState::default().partition(TopicPartition::new("t", 0)));
        let mut buffers = BatchBuffers::new(&memory, &state);
        let mut buffer = buffers.take(500);
        buffer.clear();
        buffer.extend_from_slice(&[1; 500]);
        let counted = buffer.capacity() as u64;
        let bytes = buffers.seal(buffer);
        assert_eq!(memory.drain(), (counted, 0));
        assert_eq!(state.lent(), counted);
        let claim = buffers.claim();
        assert_eq!(memory.kept(), 0);
        drop(claim);
        assert_eq!(memory.kept(), counted);
        drop(bytes);
        assert_eq!((memory.drain(), state.lent()), ((0, counted), 0));
    }

    #[test]
    fn freeing_a_batch_that_the_budget_never_counted_does_not_wake_the_buffer_actor() {
        let memory = Memory::new(1 << 20);
        let state = Arc::new(SharedState::default().partition(TopicPartition::new("t", 0)));
        let batch = || BatchBuffers::new(&memory, &state).copy(&[7; 100]);
        let is_waiting = || memory.0.wanted.load(std::sync::atomic::Ordering::SeqCst);
        let seen = batch();
        memory.drain();
        memory.want(true);
        drop(batch());
        assert!(is_waiting());
        drop(seen);
        assert!(!is_waiting());
    }

    /// A buffer is sized by an estimate of the batch's decompressed size. If the estimate was far
    /// too high, the buffer is shrunk, so that a batch held by the application does not keep the
    /// unused memory.
    #[test]
    fn allocation_much_larger_than_the_batch_in_it_is_shrunk() {
        let memory = Memory::new(64 << 20);
        let state = Arc::new(SharedState::default().partition(TopicPartition::new("t", 0)));
        let mut buffers = BatchBuffers::new(&memory, &state);
        let mut buffer = buffers.take(1_000_000);
        buffer.clear();
        buffer.extend_from_slice(&[1; 20_000]);
        let bytes = buffers.seal(buffer);
        assert!(memory.kept() <= 40_000, "{}", memory.kept());
        assert_eq!(memory.0.allocated() as u64, memory.kept());
        drop(bytes);
        // A slightly larger buffer is not shrunk, because shrinking takes time and the buffer will
        // be reused.
        let mut buffer = buffers.take(20_000);
        buffer.clear();
        buffer.extend_from_slice(&[1; 18_000]);
        let (address, capacity) = (buffer.as_ptr(), buffer.capacity());
        let bytes = buffers.seal(buffer);
        assert_eq!((bytes.as_ptr(), memory.kept()), (address, capacity as u64));
    }

    #[test]
    fn batches_share_one_buffer_while_responses_fill_the_budget() {
        let memory = Memory::new(1 << 20);
        let state = Arc::new(SharedState::default().partition(TopicPartition::new("t", 0)));
        let _response = memory.seal_reply(memory.buffer(1 << 20));
        let new_buffers = (0..100).filter(|_| {
            let mut buffers = BatchBuffers::new(&memory, &state);
            let mut buffer = buffers.take(500_000);
            let is_new = buffer.is_empty();
            buffer.resize(500_000, 1);
            drop(buffers.seal(buffer));
            is_new
        });
        assert_eq!(new_buffers.count(), 1);
        assert!(memory.0.allocated() <= (1 << 20) + 500_000 + GRAIN);
    }

    /// A decoder may grow a buffer, and the pool must count its final capacity.
    #[test]
    fn pool_counts_the_final_capacity_of_a_buffer_that_grew_while_it_was_filled() {
        let memory = Memory::new(1 << 20);
        let state = Arc::new(SharedState::default().partition(TopicPartition::new("t", 0)));
        let seal = |buffers: &mut BatchBuffers<'_>, grown| drop(buffers.seal(grown));
        let give_back = |buffers: &mut BatchBuffers<'_>, grown| buffers.give_back(grown);
        let ways: [fn(&mut BatchBuffers<'_>, Vec<u8>); 2] = [seal, give_back];
        for way in ways {
            let mut buffers = BatchBuffers::new(&memory, &state);
            let mut buffer = buffers.take(500);
            buffer.resize(700_000, 1);
            way(&mut buffers, buffer);
            let idle = memory.0.idle().capacity();
            assert!(idle >= 700_000);
            assert_eq!(memory.0.allocated(), idle);
        }
    }

    #[test]
    fn copied_batch_is_charged_at_its_exact_size() {
        let memory = Memory::new(1 << 20);
        let state = Arc::new(SharedState::default().partition(TopicPartition::new("t", 0)));
        let copy = BatchBuffers::new(&memory, &state).copy(&[7; 100]);
        assert_eq!((&copy[..], memory.kept()), (&[7; 100][..], 100));
        drop(copy);
        assert_eq!((memory.kept(), memory.0.allocated()), (0, 0));
    }
}
