//! A bounded cache in which concurrent misses share one lookup.

use std::borrow::Borrow;
use std::hash::Hash;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lru::LruCache;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::Error;

/// How long a failure is reused, so that an outage or an unknown id does not cost a request per
/// record.
const FAILURE_TTL: Duration = Duration::from_secs(1);

/// A value, or a failure with its expiry.
type Slot<V> = Arc<OnceCell<Result<Arc<V>, (Error, Instant)>>>;

pub(crate) struct Cache<K, V>(Mutex<Entries<K, V>>);

struct Entries<K, V> {
    values: LruCache<K, Arc<V>>,
    /// Running and failed lookups are kept apart, so that records with invalid ids evict no value.
    lookups: LruCache<K, Slot<V>>,
}

impl<K: Hash + Eq + Clone, V> Cache<K, V> {
    pub(crate) fn new(capacity: NonZeroUsize) -> Self {
        // `LruCache::new` would allocate the whole capacity.
        let mut values = LruCache::unbounded();
        let mut lookups = LruCache::unbounded();
        values.resize(capacity);
        lookups.resize(capacity);
        Self(Mutex::new(Entries { values, lookups }))
    }

    /// Returns a loaded value, without the allocation of an owned key.
    pub(crate) fn loaded<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<Arc<V>>
    where
        K: Borrow<Q>,
    {
        let values = &mut self.lock().values;
        // Consecutive records mostly have one schema, and comparing a key is cheaper than hashing
        // it.
        match values.peek_mru() {
            Some((latest, value)) if latest.borrow() == key => Some(Arc::clone(value)),
            _ => values.get(key).map(Arc::clone),
        }
    }

    /// If the caller that runs `load` is cancelled, a waiting one takes over.
    pub(crate) async fn get(
        &self,
        key: K,
        load: impl Future<Output = Result<V, Error>>,
    ) -> Result<Arc<V>, Error> {
        let slot = {
            let mut entries = self.lock();
            if let Some(value) = entries.values.get(&key) {
                return Ok(Arc::clone(value));
            }
            let slot = entries
                .lookups
                .get_or_insert_mut(key.clone(), Slot::default);
            if matches!(slot.get(), Some(Err((_, expiry))) if *expiry <= Instant::now()) {
                *slot = Slot::default();
            }
            Arc::clone(slot)
        };
        let load = || async {
            load.await
                .map(Arc::new)
                .map_err(|error| (error, Instant::now() + FAILURE_TTL))
        };
        let value = slot
            .get_or_init(load)
            .await
            .clone()
            .map_err(|(error, _)| error)?;
        let mut entries = self.lock();
        entries.lookups.pop(&key);
        entries.values.put(key, Arc::clone(&value));
        Ok(value)
    }

    fn lock(&self) -> MutexGuard<'_, Entries<K, V>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::{advance, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failures_expire_and_values_do_not() {
        let cache = Cache::new(NonZeroUsize::MIN);
        assert!(
            cache
                .get(1, ready(Err(Error::unusable("bad"))))
                .await
                .is_err()
        );
        assert!(cache.get(1, ready(Ok('a'))).await.is_err());
        for value in ['b', 'c'] {
            advance(FAILURE_TTL).await;
            assert_eq!(*cache.get(1, ready(Ok(value))).await.unwrap(), 'b');
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_caller_takes_over_a_cancelled_lookup() {
        let cache = Cache::new(NonZeroUsize::MIN);
        let (cancelled, waiting) = tokio::join!(
            timeout(FAILURE_TTL, cache.get(1, pending())),
            cache.get(1, ready(Ok('a')))
        );
        assert!(cancelled.is_err());
        assert_eq!(*waiting.unwrap(), 'a');
    }
}
