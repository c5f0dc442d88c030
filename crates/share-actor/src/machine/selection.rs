//! The partitions of one share session. A session is incremental, so a request costs only what has
//! changed since the previous one.
//!
//! A [priority fetch](super::fairness) omits some of the wanted partitions, so that the broker
//! serves the others. A *narrowed* request omits some, so that the others have
//! [room](super::sizing) for their batches.
//!
//! A partition is *wanted* if this broker leads it, and it is assigned and neither excluded by the
//! application nor in backoff. It is *requested* if the broker has it in the session. A request
//! *forgets* the partitions that it removes from the session.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_types::TopicPartition;
use kafka_wire::share::{PartitionKey, ShareRequest};

use super::fairness::Fairness;
use super::routes::Partitions;

/// Which of the wanted partitions a ShareFetch has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Scope {
    #[default]
    All,
    Priority,
    Narrowed,
}

/// Limits a request to `count` partitions. It has the `busiest` in any case, and the others take
/// turns.
#[derive(Debug, Clone, Copy)]
pub(super) struct Narrowing {
    pub(super) busiest: PartitionKey,
    pub(super) count: usize,
}

#[derive(Debug, Default)]
pub(super) struct Selection {
    /// The partitions that were wanted at the latest ShareFetch.
    offered: Partitions,
    /// The wanted partitions that the latest ShareFetch omitted.
    left_out: BTreeSet<PartitionKey>,
    scope: Scope,
    /// The partition from which the next narrowed request continues.
    next_turn: PartitionKey,
    /// How the wanted partitions differ from `offered`.
    added: Partitions,
    removed: BTreeSet<PartitionKey>,
    /// Whether the broker has the partitions of the latest ShareFetch.
    is_established: bool,
    pub(super) fairness: Fairness,
}

impl Selection {
    /// Lets the next ShareFetch read a partition.
    pub(super) fn add(&mut self, key: PartitionKey, name: TopicPartition) {
        // An addition cancels a removal that no request has carried yet, and vice versa in
        // `remove`.
        if !self.removed.remove(&key) {
            self.added.insert(key, name);
        }
    }

    /// Keeps the next ShareFetch from reading a partition that was wanted.
    pub(super) fn remove(&mut self, key: PartitionKey) {
        if self.added.remove(&key).is_none() {
            self.removed.insert(key);
        }
    }

    pub(super) fn wants_any(&self) -> bool {
        self.offered.len() + self.added.len() > self.removed.len()
    }

    /// Whether a partition has become wanted since the latest ShareFetch.
    pub(super) fn has_additions(&self) -> bool {
        !self.added.is_empty()
    }

    /// Whether the next ShareFetch reads the partition, unless it omits partitions.
    pub(super) fn wants(&self, key: &PartitionKey) -> bool {
        self.added.contains_key(key)
            || (self.offered.contains_key(key) && !self.removed.contains(key))
    }

    /// The name of a partition that the broker has in the session.
    pub(super) fn requested(&self, key: &PartitionKey) -> Option<&TopicPartition> {
        if !self.is_established || self.left_out.contains(key) {
            return None;
        }
        self.offered.get(key)
    }

    /// The number of partitions that the broker has in the session.
    pub(super) fn requested_count(&self) -> usize {
        if self.is_established {
            self.offered.len() - self.left_out.len()
        } else {
            0
        }
    }

    /// The scope of the latest ShareFetch.
    pub(super) const fn scope(&self) -> Scope {
        self.scope
    }

    /// Whether the latest ShareFetch has omitted wanted partitions. An empty response then says
    /// nothing about those.
    pub(super) fn omits_partitions(&self) -> bool {
        self.scope != Scope::All
    }

    /// The broker has dropped the session.
    pub(super) const fn reset(&mut self) {
        self.is_established = false;
    }

    /// Returns a request with the partitions that the next ShareFetch adds to the session and
    /// removes from it.
    pub(super) fn next_request(
        &mut self,
        narrowing: Option<Narrowing>,
        now: Instant,
    ) -> ShareRequest {
        let added = std::mem::take(&mut self.added);
        let removed = std::mem::take(&mut self.removed);
        // `absent` collects the wanted partitions that the broker's session does not have.
        let mut absent = std::mem::take(&mut self.left_out);
        let mut request = ShareRequest::default();
        for key in removed {
            self.offered.remove(&key);
            self.fairness.leave(key, now);
            if !absent.remove(&key) {
                request.forgotten.insert(key);
            }
        }
        for (key, name) in added {
            self.offered.insert(key, name);
            self.fairness.enter(key, now);
            absent.insert(key);
        }
        self.left_out = self.fairness.left_out(&self.offered, now);
        self.scope = Scope::All;
        if !self.left_out.is_empty() {
            self.scope = Scope::Priority;
        } else if let Some(narrowing) = narrowing {
            self.narrow(narrowing);
        }
        if self.is_established {
            // The omitted partitions leave the broker's session, unless they are outside it
            // already.
            request.forgotten.extend(self.left_out.difference(&absent));
        } else {
            // The request opens a new session, so it lists all its partitions and has none to
            // forget.
            self.is_established = true;
            request.forgotten.clear();
            absent = self.offered.keys().copied().collect();
        }
        // The request lists only the partitions that join the session. `Session::send` adds the
        // acknowledgements.
        let named = absent.difference(&self.left_out);
        request.partitions = named.map(|key| (*key, Vec::new())).collect();
        request
    }

    /// Omits the partitions for which the request has no room, if there are any.
    fn narrow(&mut self, Narrowing { busiest, count }: Narrowing) {
        let count = count.max(1);
        if count >= self.offered.len() || !self.offered.contains_key(&busiest) {
            return;
        }
        let later = self.offered.range(self.next_turn..);
        let earlier = self.offered.range(..self.next_turn);
        let in_turn = later.chain(earlier).map(|(key, _)| *key);
        let others = in_turn.filter(|key| *key != busiest);
        let omitted = Vec::from_iter(others.skip(count - 1));
        self.next_turn = omitted.first().copied().unwrap_or(self.next_turn);
        self.left_out = omitted.into_iter().collect();
        self.scope = Scope::Narrowed;
    }

    /// Notes the response to the latest ShareFetch, which has acquired records of the partitions
    /// `served`. It `is_limited` if it has reached its limit of records or of bytes.
    pub(super) fn responded(&mut self, served: Vec<PartitionKey>, is_limited: bool, now: Instant) {
        // In both cases, a partition without records in the response may still have some.
        if is_limited || self.scope == Scope::Narrowed {
            self.fairness.passed_over_all_but(served, now);
        } else {
            self.fairness.served_all_but(&self.left_out, now);
        }
        if self.scope == Scope::Priority {
            if is_limited {
                self.fairness.ended_full(now);
            } else {
                self.fairness.ended_with_room(now);
            }
        }
    }
}
