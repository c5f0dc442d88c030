//! A pool of reusable buffers for Fetch responses and decompressed batches. A buffer's bytes count
//! against the budget from when it is filled until its last slice is dropped, on any thread.

mod idle;
mod kept;
mod opened;
mod reply;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use actix::Recipient;
use bytes::Bytes;

use self::idle::{IdleBuffers, MAPPED, deallocate};
pub(crate) use self::kept::Claims;
pub use self::kept::{Claim, lend};
pub use self::opened::BatchBuffers;
pub use self::reply::ReplyBuffer;
use crate::messages::MemoryReleased;
use crate::shared::PartitionState;

/// Capacities are rounded up to a multiple of this, so that responses of similar size can reuse the
/// same buffers.
const GRAIN: usize = 16 * 1024;
/// The pool may allocate `buffer.memory / MARGIN_DIVISOR` bytes beyond `buffer.memory`. A response
/// can be half of the budget plus its headers, so without this margin the pool could not keep two
/// such buffers, and would reallocate one for every response.
const MARGIN_DIVISOR: usize = 32;
/// Buffers in use may together have at most `buffer.memory / WASTE_DIVISOR` bytes of unused
/// capacity. Beyond that, an oversized buffer is shrunk before it is reused.
const WASTE_DIVISOR: usize = 16;
/// When the pool is over its limit, a large idle buffer is shrunk by at most
/// `capacity / TRIM_DIVISOR` bytes. If that is not enough, the buffer is not kept.
const TRIM_DIVISOR: usize = 8;
/// Only a buffer of at least this size is shrunk to fit within the pool's limit.
const LARGE: usize = 2 << 20;
/// Buffers smaller than this are not worth keeping for reuse.
const SMALLEST_KEPT: usize = GRAIN;

/// The memory of one consumer: shared by the sessions that fill buffers, the reader that
/// decompresses into them, and the buffer actor that keeps the budget.
#[derive(Debug, Clone)]
pub struct Memory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The size of the budget in bytes (`buffer.memory`).
    limit: usize,
    idle: Mutex<IdleBuffers>,
    /// The capacity of all buffers, in use or idle.
    allocated: AtomicU64,
    /// The total unused capacity of the buffers in use: the part that their contents do not fill
    /// and that the budget does not count.
    wasted: AtomicU64,
    /// The total bytes that the buffers in use count against the budget.
    alive: AtomicU64,
    /// The bytes in use that the consumer itself still needs, because their records are not
    /// delivered yet. The application holds the rest.
    claimed: AtomicU64,
    /// Bytes reserved for requests in flight.
    reserved: AtomicU64,
    /// The bytes of the buffers that were freed since the buffer actor last read and reset this
    /// counter.
    released: AtomicU64,
    /// The bytes that were allocated outside any request's reservation, for example for
    /// decompression, since the buffer actor last read and reset this counter.
    charged: AtomicU64,
    /// The buffer actor is waiting for memory, so it must be sent a message when a buffer is freed.
    wanted: AtomicBool,
    /// Records of paused partitions were evicted, and too little has been fetched since to make up
    /// for that.
    has_evicted_much: AtomicBool,
    /// The number of Fetch responses received.
    responses: AtomicU64,
    wake: OnceLock<Recipient<MemoryReleased>>,
}

impl Memory {
    /// Creates an empty buffer pool for a budget of `limit` bytes (`buffer.memory`).
    pub fn new(limit: u64) -> Self {
        Self(Arc::new(Shared {
            limit: usize::try_from(limit).unwrap_or(usize::MAX),
            idle: Mutex::default(),
            allocated: AtomicU64::new(0),
            wasted: AtomicU64::new(0),
            alive: AtomicU64::new(0),
            claimed: AtomicU64::new(0),
            reserved: AtomicU64::new(0),
            released: AtomicU64::new(0),
            charged: AtomicU64::new(0),
            wanted: AtomicBool::new(false),
            has_evicted_much: AtomicBool::new(false),
            responses: AtomicU64::new(0),
            wake: OnceLock::new(),
        }))
    }

    /// Sets the actor that is sent a message when memory is freed while it waits for memory. Only
    /// the first call has an effect.
    pub fn set_wake(&self, wake: Recipient<MemoryReleased>) {
        let _ = self.0.wake.set(wake);
    }

    /// Returns a buffer with room for `capacity` bytes. It may still contain old data.
    fn buffer(&self, capacity: usize) -> Vec<u8> {
        self.0.buffer(capacity)
    }

    /// Adds `bytes` to the budget's usage for a buffer that no
    /// [`FetchDone`](crate::messages::FetchDone) reports, such as the response to a request that
    /// only keeps a fetch session alive. Freeing a pooled buffer always subtracts its size, so the
    /// usage would otherwise become too low.
    pub fn charge(&self, bytes: u64) {
        self.0.charged.fetch_add(bytes, Ordering::AcqRel);
    }

    fn seal_reply(&self, filled: Vec<u8>) -> Bytes {
        let counted = filled.len() as u64;
        self.0.responses.fetch_add(1, Ordering::Relaxed);
        self.seal(filled, counted, None)
    }

    /// Returns the number of Fetch responses received so far if the buffer actor is waiting for
    /// memory, and `None` otherwise. If two calls return the same number, nothing was fetched
    /// between them.
    #[doc(hidden)]
    pub fn shortage(&self) -> Option<u64> {
        let is_waiting = self.0.wanted.load(Ordering::Relaxed);
        is_waiting.then(|| self.0.responses.load(Ordering::Relaxed))
    }

    /// Whether further evictions of paused partitions' records would make up a large part of the
    /// traffic.
    #[doc(hidden)]
    pub fn has_evicted_much(&self) -> bool {
        self.0.has_evicted_much.load(Ordering::Relaxed)
    }

    pub(crate) fn set_evicted_much(&self, has_evicted_much: bool) {
        self.0
            .has_evicted_much
            .store(has_evicted_much, Ordering::Relaxed);
    }

    /// Whether the memory in use, including reservations, exceeds `buffer.memory`. Decompressed
    /// batches can cause that.
    pub fn is_over_limit(&self) -> bool {
        let used = self.0.alive.load(Ordering::Relaxed) + self.0.reserved.load(Ordering::Relaxed);
        used > self.0.limit as u64
    }

    /// Publishes the bytes that the buffer actor has reserved for requests in flight.
    pub(crate) fn set_reserved(&self, bytes: u64) {
        self.0.reserved.store(bytes, Ordering::Relaxed);
    }

    /// Charges a copy of fetched records to the budget. The claim counts it as needed by the
    /// consumer.
    pub(crate) fn adopt(&self, mut copy: Vec<u8>) -> (Bytes, Claim) {
        copy.shrink_to_fit();
        let counted = copy.capacity() as u64;
        self.0.resized(0, copy.capacity());
        self.charge(counted);
        (self.seal(copy, counted, None), self.claim(counted))
    }

    fn seal(&self, filled: Vec<u8>, counted: u64, lent: Option<Arc<PartitionState>>) -> Bytes {
        let wasted = (filled.capacity() as u64).saturating_sub(counted);
        self.0.wasted.fetch_add(wasted, Ordering::Relaxed);
        self.0.alive.fetch_add(counted, Ordering::Relaxed);
        Bytes::from_owner(Owner {
            buffer: filled,
            counted,
            wasted,
            lent,
            shared: Arc::clone(&self.0),
        })
    }

    /// Returns how many bytes were added to the budget's usage and how many were freed since the
    /// last call, and resets both counters.
    pub(crate) fn drain(&self) -> (u64, u64) {
        let charged = self.0.charged.swap(0, Ordering::AcqRel);
        let released = self.0.released.swap(0, Ordering::AcqRel);
        (charged, released)
    }

    /// Sets whether the buffer actor is sent a message when memory is next freed. Returns true if
    /// `wanted` is set and memory has already been freed that the actor has not counted. The actor
    /// must then call `drain` instead of waiting.
    pub(crate) fn want(&self, wanted: bool) -> bool {
        self.0.wanted.store(wanted, Ordering::SeqCst);
        wanted && self.0.released.load(Ordering::SeqCst) > 0
    }
}

impl Shared {
    fn idle(&self) -> MutexGuard<'_, IdleBuffers> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn buffer(&self, capacity: usize) -> Vec<u8> {
        let rounded = capacity.div_ceil(GRAIN).saturating_mul(GRAIN);
        let mut idle = self.idle();
        if let Some(stale) = idle.pop_stale() {
            self.free(stale);
        }
        // An idle buffer is reused only if it is at most twice the requested size, because most of
        // a larger one would be wasted.
        if let Some(mut buffer) = idle.take(capacity, rounded.saturating_mul(2)) {
            drop(idle);
            let wasted = usize::try_from(self.wasted.load(Ordering::Relaxed)).unwrap_or(usize::MAX);
            let more = buffer.capacity().saturating_sub(rounded);
            if wasted.saturating_add(more) > self.limit / WASTE_DIVISOR {
                // Shrinking returns the buffer's tail to the system without copying.
                let had = buffer.capacity();
                buffer.truncate(rounded);
                buffer.shrink_to(rounded);
                self.resized(had, buffer.capacity());
            }
            return buffer;
        }
        // No idle buffer has a suitable size, so a new one is needed, and the loops below remove
        // idle buffers to make space for it. If the new buffer is large, the largest removed buffer
        // is resized and reused for it, which avoids the page faults of a fresh allocation.
        let mut buffer = Vec::new();
        let mut retire = |mut other: Vec<u8>| {
            self.resized(other.capacity(), 0);
            if other.capacity().min(rounded) >= MAPPED && other.capacity() > buffer.capacity() {
                std::mem::swap(&mut buffer, &mut other);
            }
            deallocate(other);
        };
        // Idle buffers are shrunk or removed, oldest first, until the new buffer fits within the
        // pool's limit.
        while self.allocated().saturating_add(rounded) > self.most_allocated()
            && let Some(mut oldest) = idle.pop()
        {
            if rounded < LARGE && self.trim(&mut oldest, rounded) {
                idle.put(oldest);
                break;
            }
            retire(oldest);
        }
        // Idle buffers that are too small for this request are freed, up to about the size of the
        // new buffer. They are unlikely to be needed again, because a producer's batches tend to
        // grow as its estimate of the compression ratio improves.
        let mut room = 0;
        while room < rounded
            && let Some(smaller) = idle.pop_smaller(rounded)
        {
            room += smaller.capacity();
            retire(smaller);
        }
        drop(idle);
        buffer.clear();
        buffer.shrink_to(rounded);
        buffer.reserve_exact(rounded);
        self.resized(0, buffer.capacity());
        buffer
    }

    /// Updates the allocated total after a buffer's capacity has changed.
    fn resized(&self, from: usize, to: usize) {
        if to >= from {
            self.allocated
                .fetch_add((to - from) as u64, Ordering::Relaxed);
        } else {
            self.allocated
                .fetch_sub((from - to) as u64, Ordering::Relaxed);
        }
    }

    /// Shrinks a large buffer so that `needed` more bytes fit within the pool's limit, and returns
    /// true. It does nothing if the buffer would lose more than an eighth of its capacity.
    /// Shrinking is preferred to freeing, because a new buffer would cause page faults for the next
    /// response.
    fn trim(&self, buffer: &mut Vec<u8>, needed: usize) -> bool {
        let capacity = buffer.capacity();
        let excess = (self.allocated() + needed).saturating_sub(self.most_allocated());
        if excess > capacity / TRIM_DIVISOR || capacity - excess < LARGE {
            return false;
        }
        buffer.truncate(capacity - excess);
        buffer.shrink_to(capacity - excess);
        self.resized(capacity, buffer.capacity());
        true
    }

    fn give_back(&self, mut buffer: Vec<u8>) {
        let mut idle = self.idle();
        let fits = self.allocated() <= self.most_allocated() || self.trim(&mut buffer, 0);
        if fits && buffer.capacity() >= SMALLEST_KEPT {
            idle.put(buffer);
        } else {
            self.free(buffer);
        }
    }

    /// A full budget is exceeded by one batch at a time. Its buffer stays, because the next batch
    /// would otherwise need a new one.
    fn give_back_batch(&self, buffer: Vec<u8>) {
        let others = self.allocated().saturating_sub(buffer.capacity());
        if others <= self.most_allocated() && (MAPPED..LARGE).contains(&buffer.capacity()) {
            self.idle().put(buffer);
        } else {
            self.give_back(buffer);
        }
    }

    /// Returns a buffer to the system.
    fn free(&self, buffer: Vec<u8>) {
        self.allocated
            .fetch_sub(buffer.capacity() as u64, Ordering::Relaxed);
        deallocate(buffer);
    }

    /// The pool's limit: if the capacity of all its buffers exceeds this many bytes, a returned
    /// buffer is shrunk or freed.
    const fn most_allocated(&self) -> usize {
        self.limit.saturating_add(self.limit / MARGIN_DIVISOR)
    }

    fn allocated(&self) -> usize {
        usize::try_from(self.allocated.load(Ordering::Relaxed)).unwrap_or(usize::MAX)
    }
}

/// Owns a buffer on behalf of all its slices, and releases it when the last one is dropped.
struct Owner {
    buffer: Vec<u8>,
    counted: u64,
    wasted: u64,
    /// The partition that the bytes are attributed to, if the buffer holds only that partition's
    /// batches.
    lent: Option<Arc<PartitionState>>,
    shared: Arc<Shared>,
}

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let buffer = std::mem::take(&mut self.buffer);
        if let Some(state) = &self.lent {
            self.shared.give_back_batch(buffer);
            state.take_back(self.counted);
        } else {
            self.shared.give_back(buffer);
        }
        self.shared.wasted.fetch_sub(self.wasted, Ordering::Relaxed);
        self.shared.alive.fetch_sub(self.counted, Ordering::Relaxed);
        let released = self
            .shared
            .released
            .fetch_add(self.counted, Ordering::SeqCst)
            + self.counted;
        // A decompressed batch may be allocated and freed again before the buffer actor has counted
        // it, which gives the actor no additional memory. So freeing a batch wakes the actor only
        // if more bytes were freed than allocated since the actor last counted them.
        let frees_memory =
            self.lent.is_none() || released > self.shared.charged.load(Ordering::SeqCst);
        if frees_memory
            && self.shared.wanted.swap(false, Ordering::SeqCst)
            && let Some(wake) = self.shared.wake.get()
        {
            wake.do_send(MemoryReleased);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    fn filled(memory: &Memory, size: usize) -> Vec<u8> {
        let mut buffer = memory.buffer(size);
        buffer.resize(size, 1);
        buffer
    }

    /// Whether the pool returned a reused buffer. A new buffer is empty, whereas a reused one still
    /// has its old contents.
    fn is_recycled(buffer: &[u8]) -> bool {
        !buffer.is_empty()
    }

    #[test]
    fn buffer_is_recycled_when_its_last_slice_is_dropped() {
        let memory = Memory::new(1 << 20);
        let mut buffer = memory.buffer(100_000);
        let address = buffer.as_ptr();
        buffer.clear();
        buffer.extend_from_slice(&[7; 100_000]);
        let bytes = memory.seal_reply(buffer);
        let slice = bytes.slice(10..20);
        drop(bytes);
        assert_eq!(memory.drain(), (0, 0));
        drop(slice);
        assert_eq!(memory.drain(), (0, 100_000));
        let again = memory.buffer(90_000);
        assert_eq!(again.as_ptr(), address, "recycled");
    }

    #[test]
    fn pool_frees_returned_buffers_instead_of_keeping_them_once_it_exceeds_its_size_limit() {
        let memory = Memory::new(1 << 20);
        let buffers: Vec<_> = (0..4).map(|_| memory.buffer(400 << 10)).collect();
        assert!(memory.0.allocated() > 1 << 20);
        for buffer in buffers {
            memory.0.give_back(buffer);
        }
        assert!(memory.0.allocated() <= (1 << 20) + (1 << 15));
        // Allocating a large buffer frees smaller idle ones, so the pool stays within its limit.
        drop(memory.buffer(900 << 10));
        assert!(memory.0.allocated() <= (1 << 20) + (1 << 15));
    }

    /// Two response buffers are in use at once when the application reads one response while the
    /// next arrives. The pool must keep both for reuse.
    #[test]
    fn two_response_buffers_of_half_the_budget_are_recycled() {
        for limit in [1 << 20, 64 << 20] {
            let memory = Memory::new(limit as u64);
            let reply = limit / 2 + 1_000;
            let two = [memory.buffer(reply), memory.buffer(reply)];
            let mut addresses = two.each_ref().map(|buffer| buffer.as_ptr());
            addresses.sort_unstable();
            drop(two.map(|buffer| memory.seal_reply(buffer)));
            let mut again =
                [memory.buffer(reply), memory.buffer(reply)].map(|buffer| buffer.as_ptr());
            again.sort_unstable();
            assert_eq!(again, addresses, "{limit}");
        }
    }

    /// A consumer whose large responses are followed only by small ones does not keep the large
    /// buffers.
    #[test]
    fn large_idle_buffers_are_freed_after_the_pool_has_served_many_small_allocations() {
        let memory = Memory::new(64 << 20);
        let backlog: Vec<_> = (0..3).map(|_| memory.buffer(4 << 20)).collect();
        for buffer in backlog {
            memory.0.give_back(buffer);
        }
        for _ in 0..1_000 {
            memory.0.give_back(memory.buffer(100));
        }
        assert_eq!(memory.0.allocated(), GRAIN);
    }

    /// The decompressed batches grow from 30 KiB to ten times that, as they do while a producer's
    /// estimate of the compression ratio improves. The pool must free the buffers that have become
    /// too small.
    #[test]
    fn pool_frees_its_small_idle_buffers_when_batch_sizes_grow() {
        let memory = Memory::new(64 << 20);
        let mut replies: VecDeque<_> = (0..3).map(|_| filled(&memory, 4 << 20)).collect();
        for round in 0..3_000_usize {
            // Three response buffers are in use at a time. The oldest is returned to the pool, and
            // the next response must reuse it.
            if round % 50 == 0 {
                memory.0.give_back(replies.pop_front().unwrap());
                let next = memory.buffer(4 << 20);
                assert!(is_recycled(&next), "round {round}");
                replies.push_back(next);
            }
            let batches = [(); 8].map(|()| memory.buffer((30 << 10) + 100 * round));
            batches
                .into_iter()
                .for_each(|batch| memory.0.give_back(batch));
        }
        let most = 3 * (4 << 20) + 9 * (340 << 10);
        assert!(memory.0.allocated() <= most, "{}", memory.0.allocated());
    }

    /// The two buffer sizes imitate responses from two brokers, one with a large backlog and one
    /// with little traffic.
    #[test]
    fn alternating_large_and_small_response_buffers_are_recycled() {
        let memory = Memory::new(64 << 20);
        for turn in 0..1_000 {
            for size in [4 << 20, 100_000] {
                let mut buffer = memory.buffer(size);
                assert!(turn < 2 || is_recycled(&buffer), "{size} in turn {turn}");
                buffer.resize(size, 1);
                memory.0.give_back(buffer);
            }
        }
    }

    #[test]
    fn pool_keeps_an_idle_response_buffer_while_many_small_batches_are_decompressed() {
        let memory = Memory::new(64 << 20);
        memory.0.give_back(filled(&memory, 32 << 20));
        for _ in 0..(32 << 20) / GRAIN {
            memory.0.give_back(memory.buffer(64 << 10));
        }
        assert!(is_recycled(&memory.buffer(32 << 20)));
    }

    #[test]
    fn pool_slightly_over_its_limit_shrinks_an_idle_response_buffer_instead_of_freeing_it() {
        for is_idle_first in [true, false] {
            let memory = Memory::new(64 << 20);
            let _in_use = memory.buffer(32 << 20);
            let mut response = Some(memory.reply(32 << 20));
            drop(response.take_if(|_| is_idle_first));
            let _batches = [(); 3].map(|()| memory.buffer(1 << 20));
            drop(response);
            assert_eq!(memory.0.idle().capacity(), 31 << 20, "{is_idle_first}");
            assert_eq!(memory.0.allocated(), memory.0.most_allocated());
        }
    }

    #[test]
    fn pool_does_not_reuse_a_large_idle_buffer_for_a_small_response() {
        let memory = Memory::new(64 << 20);
        let large = memory.buffer(8 << 20);
        memory.0.give_back(large);
        assert!(memory.buffer(100).capacity() <= 2 * GRAIN);
        assert!(memory.buffer(7 << 20).capacity() >= 8 << 20);
    }

    /// The unused capacity of recycled buffers stays within a sixteenth of the budget.
    #[test]
    fn pool_shrinks_reused_buffers_once_their_unused_capacity_exceeds_a_sixteenth_of_the_budget() {
        let memory = Memory::new(16 << 20);
        let large: Vec<_> = (0..10).map(|_| memory.buffer(1_000_000)).collect();
        for buffer in large {
            memory.0.give_back(buffer);
        }
        let mut alive = Vec::new();
        for _ in 0..10 {
            let mut buffer = memory.buffer(600_000);
            buffer.clear();
            buffer.resize(600_000, 1);
            alive.push(memory.seal_reply(buffer));
        }
        let most = 10 * 600_000 + (1 << 20) + 10 * GRAIN;
        assert!(memory.0.allocated() <= most, "{}", memory.0.allocated());
        drop(alive);
        assert_eq!(memory.0.wasted.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn memory_freed_just_before_the_buffer_starts_waiting_for_memory_is_not_missed() {
        let memory = Memory::new(1 << 20);
        drop(memory.seal_reply(vec![0; 10]));
        assert!(memory.want(true));
        assert_eq!(memory.drain(), (0, 10));
        assert!(!memory.want(true));
    }
}
