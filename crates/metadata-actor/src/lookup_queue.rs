//! Collects the offset lookups for one broker and API while that broker has enough requests to work
//! on.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

/// A broker serves a connection's requests one at a time, so further lookups lose little by sharing
/// a later request.
const MAX_IN_FLIGHT: usize = 4;

/// The longest wait for a response. Without it, requests on a dead connection would delay lookups
/// that a new one could serve.
const MAX_DELAY: Duration = Duration::from_millis(500);

/// The waiting lookups, each identified by a `K`, and the requests in flight.
#[derive(Debug)]
pub(super) struct LookupQueue<K> {
    waiting: BTreeMap<TopicPartition, VecDeque<K>>,
    in_flight: usize,
    last_sent: Instant,
}

impl<K> LookupQueue<K> {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            waiting: BTreeMap::new(),
            in_flight: 0,
            last_sent: now,
        }
    }

    pub(super) fn push(&mut self, name: TopicPartition, key: K) {
        self.waiting.entry(name).or_default().push_back(key);
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = K> + use<K> {
        std::mem::take(&mut self.waiting).into_values().flatten()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_flight == 0
    }

    /// When the waiting lookups are sent even without a response.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        if self.waiting.is_empty() {
            return None;
        }
        Some(self.last_sent + MAX_DELAY)
    }

    /// Returns the next request, if one may be sent. `take` moves at least one of a partition's
    /// lookups out of its queue.
    pub(super) fn next_request<T>(
        &mut self,
        now: Instant,
        mut take: impl FnMut(&mut VecDeque<K>, &mut Vec<T>),
    ) -> Option<Vec<T>> {
        if self.in_flight >= MAX_IN_FLIGHT && now < self.last_sent + MAX_DELAY {
            return None;
        }
        let mut request = Vec::new();
        self.waiting.retain(|_, keys| {
            take(keys, &mut request);
            !keys.is_empty()
        });
        if request.is_empty() {
            return None;
        }
        self.in_flight += 1;
        self.last_sent = now;
        Some(request)
    }

    pub(super) const fn request_ended(&mut self) {
        self.in_flight = self.in_flight.saturating_sub(1);
    }
}
