//! Measures the memory that the application holds: bytes that are still allocated although the
//! consumer is done with them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::{Memory, Shared};
use crate::shared::PartitionState;

/// A guard that counts bytes as still needed by the consumer, because their records are buffered or
/// not fully delivered. After its last clone is dropped, any of those bytes that remain allocated
/// count as held by the application.
#[derive(Debug)]
pub struct Claim(Arc<Claimed>);

#[derive(Debug)]
struct Claimed {
    bytes: u64,
    /// The number of guards. The `Arc`'s own count may also include a [`Claims`].
    guards: AtomicUsize,
    shared: Arc<Shared>,
}

impl Claimed {
    /// Counts the bytes as needed, and returns their first guard.
    fn begin(self: Arc<Self>) -> Claim {
        self.guards.store(1, Ordering::Relaxed);
        self.shared.claimed.fetch_add(self.bytes, Ordering::Relaxed);
        Claim(self)
    }
}

impl Claim {
    /// The number of bytes that this guard marks as still needed by the consumer.
    pub fn bytes(&self) -> u64 {
        self.0.bytes
    }
}

impl Clone for Claim {
    #[inline]
    fn clone(&self) -> Self {
        self.0.guards.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(&self.0))
    }
}

impl Drop for Claim {
    #[inline]
    fn drop(&mut self) {
        if self.0.guards.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0
                .shared
                .claimed
                .fetch_sub(self.0.bytes, Ordering::Relaxed);
        }
    }
}

/// Creates the claims on successive responses. A claim reuses the allocation of the previous one if
/// that has ended.
#[derive(Debug)]
pub(crate) struct Claims(Arc<Claimed>);

impl Claims {
    pub(crate) fn new(memory: &Memory) -> Self {
        Self(memory.0.unclaimed(0))
    }

    /// Like [`Memory::claim`].
    pub(crate) fn claim(&mut self, bytes: u64) -> Claim {
        match Arc::get_mut(&mut self.0) {
            Some(ended) => ended.bytes = bytes,
            None => self.0 = self.0.shared.unclaimed(bytes),
        }
        Arc::clone(&self.0).begin()
    }
}

impl Shared {
    fn unclaimed(self: &Arc<Self>, bytes: u64) -> Arc<Claimed> {
        Arc::new(Claimed {
            bytes,
            guards: AtomicUsize::new(0),
            shared: Arc::clone(self),
        })
    }
}

impl Memory {
    /// Counts `bytes` of the memory in use as needed by the consumer, rather than as held by the
    /// application, until the returned guard is dropped.
    pub fn claim(&self, bytes: u64) -> Claim {
        self.0.unclaimed(bytes).begin()
    }

    /// The bytes that the application holds. A single record keeps its whole response or batch,
    /// because they are one allocation.
    pub fn kept(&self) -> u64 {
        let alive = self.0.alive.load(Ordering::Relaxed);
        alive.saturating_sub(self.0.claimed.load(Ordering::Relaxed))
    }

    /// The size of the budget in bytes (`buffer.memory`).
    pub fn limit(&self) -> u64 {
        self.0.limit as u64
    }

    /// Whether the application holds more than a quarter of `buffer.memory`. Further records should
    /// then be copied, so that they do not keep a whole response in memory. The threshold is that
    /// low because a single response may take half of the budget.
    pub fn is_much_kept(&self) -> bool {
        self.kept() > self.limit() / 4
    }
}

/// Wraps a partition's bytes for delivery. While any slice of the result exists, they are included
/// in [`lent`](PartitionState::lent), the partition's count of bytes that the reader or the
/// application holds.
pub fn lend(bytes: Bytes, state: &Arc<PartitionState>) -> Bytes {
    state.lend(bytes.len() as u64);
    Bytes::from_owner(Lent {
        bytes,
        state: Arc::clone(state),
    })
}

struct Lent {
    bytes: Bytes,
    state: Arc<PartitionState>,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.state.take_back(self.bytes.len() as u64);
    }
}

#[cfg(test)]
mod tests {
    use kafka_types::TopicPartition;

    use super::*;
    use crate::shared::SharedState;

    #[test]
    fn application_that_keeps_one_record_is_counted_as_holding_the_whole_fetch_response() {
        let memory = Memory::new(1000);
        let reply = memory.seal_reply(vec![0; 600]);
        let claim = memory.claim(600);
        let second = claim.clone();
        assert_eq!(memory.kept(), 0);
        let record = reply.slice(10..20);
        drop(reply);
        drop(claim);
        assert_eq!(
            memory.kept(),
            0,
            "another partition of the response is unread"
        );
        drop(second);
        assert_eq!(memory.kept(), 600, "one record keeps the whole response");
        assert!(memory.is_much_kept());
        drop(record);
        assert_eq!(memory.kept(), 0);
    }

    #[test]
    fn successive_claims_end_independently() {
        let memory = Memory::new(1000);
        let _response = memory.seal_reply(vec![0; 600]);
        let mut claims = Claims::new(&memory);
        let (first, second) = (claims.claim(100), claims.claim(200));
        assert_eq!((first.bytes(), memory.kept()), (100, 300));
        drop(second);
        let third = claims.claim(400);
        assert_eq!((third.bytes(), memory.kept()), (400, 100));
        drop((first, third));
        assert_eq!(memory.kept(), 600);
    }

    #[test]
    fn count_of_bytes_held_by_the_application_does_not_underflow() {
        let memory = Memory::new(1000);
        let claim = memory.claim(600);
        assert_eq!(memory.kept(), 0);
        drop(claim);
        assert_eq!(memory.kept(), 0);
    }

    #[test]
    fn delivered_bytes_count_against_their_partition_until_the_last_slice_is_dropped() {
        let state = Arc::new(SharedState::default().partition(TopicPartition::new("t", 0)));
        let bytes = lend(Bytes::from_static(b"twelve bytes"), &state);
        let slice = bytes.slice(0..6);
        drop(bytes);
        assert_eq!((&slice[..], state.lent()), (&b"twelve"[..], 12));
        drop(slice);
        assert_eq!(state.lent(), 0);
    }
}
