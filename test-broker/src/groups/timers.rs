use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The minimum delay, so that a timer that restarts itself cannot fire endlessly at one instant.
const MIN_DELAY: Duration = Duration::from_millis(1);

/// A group's timers, at most one per key. Times are measured from broker startup.
#[derive(Clone, Debug)]
pub(crate) struct Timers<K> {
    times: BTreeMap<K, Duration>,
    order: BTreeSet<(Duration, K)>,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self {
            times: BTreeMap::new(),
            order: BTreeSet::new(),
        }
    }
}

impl<K: Clone + Ord> Timers<K> {
    /// Starts a timer, replacing any with the same key.
    pub(super) fn set(&mut self, key: K, now: Duration, delay: Duration) {
        self.cancel(&key);
        let time = now.saturating_add(delay.max(MIN_DELAY));
        self.times.insert(key.clone(), time);
        self.order.insert((time, key));
    }

    pub(super) fn cancel(&mut self, key: &K) {
        if let Some(time) = self.times.remove(key) {
            self.order.remove(&(time, key.clone()));
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn first(&self) -> Option<Duration> {
        self.order.first().map(|(time, _)| *time)
    }

    /// Removes and returns the earliest expired timer and its deadline.
    pub(super) fn take_due(&mut self, now: Duration) -> Option<(Duration, K)> {
        let due = self.order.first().filter(|(time, _)| *time <= now);
        let (time, key) = due.cloned()?;
        self.cancel(&key);
        Some((time, key))
    }
}
