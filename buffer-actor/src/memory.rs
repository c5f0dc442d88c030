//! Recycled buffers whose bytes are counted from the moment they are filled until the last slice of them is dropped,
//! on whatever thread that happens.

mod idle;
mod kept;
mod opened;
mod reply;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use actix::Recipient;
use bytes::Bytes;

use self::idle::{IdleBuffers, MAPPED, deallocate};
pub use self::kept::{Claim, lend};
pub use self::opened::BatchBuffers;
pub use self::reply::ReplyBuffer;
use crate::messages::MemoryReleased;
use crate::shared::PartitionState;

/// Buffers are made in multiples of this, so that replies of about one size share them.
const GRAIN: usize = 16 * 1024;
/// Buffers may take more than the memory by one in so many bytes: two replies of half the memory each, the most that is asked of a node, have their framing
/// on top, and would be made anew each time if one of the two had to go.
const FRAMING_AND_GRAIN: usize = 32;
/// Of the memory, one in so many bytes may be in buffers of replies and not be filled.
const MOST_WASTED: usize = 16;
/// A buffer that would lose more than one in so many bytes is freed instead of trimmed.
const MOST_TRIMMED: usize = 8;
/// Smaller ones are not worth keeping.
const SMALLEST_KEPT: usize = GRAIN;

/// The memory of one consumer: shared by the sessions that fill buffers, the reader that decompresses into them, and the
/// buffer actor that keeps the budget.
#[derive(Debug, Clone)]
pub struct Memory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `buffer.memory`.
    limit: usize,
    idle: Mutex<IdleBuffers>,
    /// Capacity of all buffers, in use or idle.
    allocated: AtomicU64,
    /// What buffers in use have beyond what counts of them.
    wasted: AtomicU64,
    /// Bytes that count and are alive.
    alive: AtomicU64,
    /// Bytes of them that the consumer itself has need of.
    claimed: AtomicU64,
    /// Set aside for replies that are on their way.
    reserved: AtomicU64,
    /// Bytes released since the buffer actor last asked.
    released: AtomicU64,
    /// Bytes charged since, for what is not part of a reservation.
    charged: AtomicU64,
    /// The buffer actor waits for bytes.
    wanted: AtomicBool,
    /// The Fetch responses that were received.
    responses: AtomicU64,
    wake: OnceLock<Recipient<MemoryReleased>>,
}

impl Memory {
    /// `limit` is `buffer.memory`, in bytes.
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
            responses: AtomicU64::new(0),
            wake: OnceLock::new(),
        }))
    }

    /// Whom to tell of released bytes while it waits for them. Only the first call counts.
    pub fn set_wake(&self, wake: Recipient<MemoryReleased>) {
        let _ = self.0.wake.set(wake);
    }

    /// A buffer with room for `capacity` bytes. What it contains does not matter.
    fn buffer(&self, capacity: usize) -> Vec<u8> {
        self.0.buffer(capacity)
    }

    /// Bytes of an answer to which no [`FetchDone`](crate::messages::FetchDone) answers are released as all others are, and so must count before.
    pub fn charge(&self, bytes: u64) {
        self.0.charged.fetch_add(bytes, Ordering::AcqRel);
    }

    fn seal_reply(&self, filled: Vec<u8>) -> Bytes {
        let counted = filled.len() as u64;
        self.0.responses.fetch_add(1, Ordering::Relaxed);
        self.seal(filled, counted, None)
    }

    /// Identifies the buffer's current wait for memory; `None` if it is not waiting. The value changes with each Fetch response, so
    /// two equal results show that nothing was fetched in between.
    #[doc(hidden)]
    pub fn shortage(&self) -> Option<u64> {
        let is_waiting = self.0.wanted.load(Ordering::Relaxed);
        is_waiting.then(|| self.0.responses.load(Ordering::Relaxed))
    }

    /// Whether more is in use than `buffer.memory`, reservations included: decompressed batches may bring that about.
    pub fn is_over_limit(&self) -> bool {
        let used = self.0.alive.load(Ordering::Relaxed) + self.0.reserved.load(Ordering::Relaxed);
        used > self.0.limit as u64
    }

    /// What the buffer actor has set aside for replies.
    pub(crate) fn set_reserved(&self, bytes: u64) {
        self.0.reserved.store(bytes, Ordering::Relaxed);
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

    /// Bytes charged and bytes released since the last call.
    pub(crate) fn drain(&self) -> (u64, u64) {
        let charged = self.0.charged.swap(0, Ordering::AcqRel);
        let released = self.0.released.swap(0, Ordering::AcqRel);
        (charged, released)
    }

    /// Whether the buffer actor wants to be told of the next release. Returns whether something was released already.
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
        // none that would waste more than it holds
        if let Some(mut buffer) = idle.take(capacity, rounded.saturating_mul(2)) {
            drop(idle);
            let wasted = usize::try_from(self.wasted.load(Ordering::Relaxed)).unwrap_or(usize::MAX);
            let more = buffer.capacity().saturating_sub(rounded);
            if wasted.saturating_add(more) > self.limit / MOST_WASTED {
                // its end is given back to the system, and nothing is copied
                let had = buffer.capacity();
                buffer.truncate(rounded);
                buffer.shrink_to(rounded);
                self.resized(had, buffer.capacity());
            }
            return buffer;
        }
        // The largest of the buffers that give way is resized rather than freed, which saves faulting its pages in again.
        let mut buffer = Vec::new();
        let mut retire = |mut other: Vec<u8>| {
            self.resized(other.capacity(), 0);
            if other.capacity().min(rounded) >= MAPPED && other.capacity() > buffer.capacity() {
                std::mem::swap(&mut buffer, &mut other);
            }
            deallocate(other);
        };
        // make room among what lies idle before more is taken from the system
        while self.allocated().saturating_add(rounded) > self.most_allocated()
            && let Some(mut oldest) = idle.pop()
        {
            if rounded < MAPPED && self.trim(&mut oldest, rounded) {
                idle.put(oldest);
                break;
            }
            retire(oldest);
        }
        // it takes the place of smaller ones that lie idle: batches grow in the log while a producer learns how well its records compress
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

    /// A buffer in use has another capacity now.
    fn resized(&self, from: usize, to: usize) {
        if to >= from {
            self.allocated
                .fetch_add((to - from) as u64, Ordering::Relaxed);
        } else {
            self.allocated
                .fetch_sub((from - to) as u64, Ordering::Relaxed);
        }
    }

    /// Shortens a large buffer so that `needed` more bytes fit the limit, if that takes only a small part of it. Freeing it would
    /// make the next response fault all its pages in again.
    fn trim(&self, buffer: &mut Vec<u8>, needed: usize) -> bool {
        let capacity = buffer.capacity();
        let excess = (self.allocated() + needed).saturating_sub(self.most_allocated());
        if excess > capacity / MOST_TRIMMED || capacity - excess < MAPPED {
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

    /// A buffer goes back to the system.
    fn free(&self, buffer: Vec<u8>) {
        self.allocated
            .fetch_sub(buffer.capacity() as u64, Ordering::Relaxed);
        deallocate(buffer);
    }

    /// Beyond it nothing is kept for reuse.
    const fn most_allocated(&self) -> usize {
        self.limit.saturating_add(self.limit / FRAMING_AND_GRAIN)
    }

    fn allocated(&self) -> usize {
        usize::try_from(self.allocated.load(Ordering::Relaxed)).unwrap_or(usize::MAX)
    }
}

/// What all slices of a buffer share.
struct Owner {
    buffer: Vec<u8>,
    counted: u64,
    wasted: u64,
    /// The partition whose batch it is, if it is one's alone.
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
        self.shared.give_back(std::mem::take(&mut self.buffer));
        if let Some(state) = &self.lent {
            state.take_back(self.counted);
        }
        self.shared.wasted.fetch_sub(self.wasted, Ordering::Relaxed);
        self.shared.alive.fetch_sub(self.counted, Ordering::Relaxed);
        let released = self
            .shared
            .released
            .fetch_add(self.counted, Ordering::SeqCst)
            + self.counted;
        // A batch that was decompressed and dropped since the buffer actor last looked leaves it no more memory than it saw.
        let is_news = self.lent.is_none() || released > self.shared.charged.load(Ordering::SeqCst);
        if is_news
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

    /// A new one is empty, and nobody clears one that comes again.
    fn is_recycled(buffer: &[u8]) -> bool {
        !buffer.is_empty()
    }

    #[test]
    fn a_buffer_comes_back_when_its_last_slice_is_gone() {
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
    fn idle_buffers_never_grow_beyond_the_limit() {
        let memory = Memory::new(1 << 20);
        let buffers: Vec<_> = (0..4).map(|_| memory.buffer(400 << 10)).collect();
        assert!(memory.0.allocated() > 1 << 20);
        for buffer in buffers {
            memory.0.give_back(buffer);
        }
        assert!(memory.0.allocated() <= (1 << 20) + (1 << 15));
        // a large one takes the place of small ones that lie idle
        drop(memory.buffer(900 << 10));
        assert!(memory.0.allocated() <= (1 << 20) + (1 << 15));
    }

    /// One is read by the application while the next one comes.
    #[test]
    fn two_replies_of_half_the_memory_are_recycled() {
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

    /// Whoever fetches one large thing after another, and then only small ones, does not keep what the large ones took.
    #[test]
    fn what_nobody_needs_any_more_goes_back_to_the_system() {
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

    /// A producer learns how well its records compress, and its batches grow: from 30 KiB to ten times that in a minute.
    #[test]
    fn batches_that_grow_leave_no_small_buffers_behind() {
        let memory = Memory::new(64 << 20);
        let mut replies: VecDeque<_> = (0..3).map(|_| filled(&memory, 4 << 20)).collect();
        for round in 0..3_000_usize {
            // the next reply comes into what the last but two was in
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

    /// As of two nodes, of which one has much to give and the other little.
    #[test]
    fn replies_large_and_small_in_turns_are_recycled() {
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
    fn a_response_buffer_stays_while_the_batches_of_another_are_decompressed() {
        let memory = Memory::new(64 << 20);
        memory.0.give_back(filled(&memory, 32 << 20));
        for _ in 0..(32 << 20) / GRAIN {
            memory.0.give_back(memory.buffer(64 << 10));
        }
        assert!(is_recycled(&memory.buffer(32 << 20)));
    }

    #[test]
    fn a_small_excess_does_not_free_a_response_buffer() {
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
    fn a_small_answer_does_not_take_a_large_buffer() {
        let memory = Memory::new(64 << 20);
        let large = memory.buffer(8 << 20);
        memory.0.give_back(large);
        assert!(memory.buffer(100).capacity() <= 2 * GRAIN);
        assert!(memory.buffer(7 << 20).capacity() >= 8 << 20);
    }

    /// What recycled buffers have beyond what is in them takes no more than a sixteenth of the memory.
    #[test]
    fn f013_large_buffers_with_little_in_them_are_cut() {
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
    fn one_who_waits_learns_of_a_release_that_came_before() {
        let memory = Memory::new(1 << 20);
        drop(memory.seal_reply(vec![0; 10]));
        assert!(memory.want(true));
        assert_eq!(memory.drain(), (0, 10));
        assert!(!memory.want(true));
    }
}
