//! The cache of incremental fetch sessions of one node (KIP-227, sharded since KAFKA-9401).
//!
//! The cache is deterministic: the time is an argument, and session ids come from the broker's
//! seeded generator.

mod context;
mod session;
mod shard;
#[cfg(test)]
mod tests;

use std::time::Duration;

use fastrand::Rng;

pub(crate) use context::{FetchContext, FetchMetadata, Outcome};
pub(crate) use session::{FetchParameters, PartitionKey};
use session::{Session, SessionPartition};
use shard::Shard;

/// Settings of a node's cache of incremental fetch sessions (KIP-227).
///
/// The defaults are those of Apache Kafka, where only the slots can be configured.
///
/// ```
/// use std::time::Duration;
/// use test_broker::{SessionCacheConfig, TestBroker};
///
/// // With one shard of two slots, a third client can evict a session after 100 ms.
/// let mut cache = SessionCacheConfig::default();
/// cache.slots = 2;
/// cache.shards = 1;
/// cache.min_eviction_age = Duration::from_millis(100);
/// let broker = TestBroker::builder().session_cache(cache);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionCacheConfig {
    /// `max.incremental.fetch.session.cache.slots`, 1000 by default. Divided among the shards,
    /// rounding down: with fewer slots than shards, no session is created.
    pub slots: usize,
    /// Number of shards, filled round-robin: 1 to 1024, 8 by default.
    pub shards: u32,
    /// Any new session may evict one that has been idle for longer than this, or a smaller one that
    /// was *created* longer ago. 120 s by default.
    pub min_eviction_age: Duration,
}

impl Default for SessionCacheConfig {
    fn default() -> Self {
        Self {
            slots: 1000,
            shards: 8,
            min_eviction_age: Duration::from_secs(120),
        }
    }
}

/// The cache's metrics, which mirror Kafka's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CacheMetrics {
    /// NumIncrementalFetchSessions.
    pub(crate) sessions: usize,
    /// NumIncrementalFetchPartitionsCached.
    pub(crate) partitions: usize,
    /// Count of IncrementalFetchSessionEvictionsPerSec.
    pub(crate) evictions: u64,
}

#[derive(Debug)]
pub(crate) struct SessionCache {
    shards: Vec<Shard>,
    id_range: i32,
    next_shard: u32,
    rng: Rng,
}

impl SessionCache {
    pub(crate) fn new(config: &SessionCacheConfig, rng: Rng) -> Self {
        let shards = config.shards.clamp(1, 1024).cast_signed();
        let id_range = i32::MAX / shards;
        let slots = config.slots / shards.unsigned_abs() as usize;
        let shards = (0..shards)
            .map(|number| {
                let first = (number * id_range).max(1);
                Shard::new(
                    slots,
                    config.min_eviction_age,
                    first..(number + 1) * id_range,
                )
            })
            .collect();
        Self {
            shards,
            id_range,
            next_shard: 0,
            rng,
        }
    }

    pub(crate) fn metrics(&self) -> CacheMetrics {
        let mut sum = CacheMetrics::default();
        for shard in &self.shards {
            sum.sessions += shard.sessions();
            sum.partitions += shard.cached_partitions();
            sum.evictions += shard.evictions();
        }
        sum
    }

    /// Creates a session if the next shard has a free slot or can evict another session.
    fn create(
        &mut self,
        privileged: bool,
        uses_topic_ids: bool,
        partitions: Vec<SessionPartition>,
        now: Duration,
    ) -> Option<i32> {
        let count = self.shards.len() as u32;
        let number = self.next_shard % count;
        self.next_shard = self.next_shard.wrapping_add(1);
        let shard = self.shards.get_mut(number as usize)?;
        shard.create(&mut self.rng, privileged, uses_topic_ids, partitions, now)
    }

    /// The shard whose id range contains `id`.
    fn shard_mut(&mut self, id: i32) -> Option<&mut Shard> {
        let number = usize::try_from(id / self.id_range).ok()?;
        self.shards.get_mut(number)
    }

    fn session(&self, id: i32) -> Option<&Session> {
        let number = usize::try_from(id / self.id_range).ok()?;
        self.shards.get(number)?.get(id)
    }

    fn session_mut(&mut self, id: i32) -> Option<&mut Session> {
        self.shard_mut(id)?.get_mut(id)
    }

    fn remove(&mut self, id: i32) {
        if let Some(shard) = self.shard_mut(id) {
            shard.remove(id);
        }
    }

    /// The partitions of session `id`, in session order.
    pub(crate) fn covered(&self, id: i32) -> impl Iterator<Item = &PartitionKey> {
        self.session(id).into_iter().flat_map(Session::keys)
    }
}
