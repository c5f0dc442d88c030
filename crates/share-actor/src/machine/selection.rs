//! The partitions of one share session. A session is incremental, so a request costs only what has
//! changed since the previous one.
//!
//! A [priority fetch](super::fairness) omits some of the wanted partitions, so that the broker
//! serves the others.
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

#[derive(Debug, Default)]
pub(super) struct Selection {
    /// The partitions that were wanted at the latest ShareFetch.
    offered: Partitions,
    /// The wanted partitions that the latest ShareFetch omitted, so that the broker would serve the
    /// others.
    left_out: BTreeSet<PartitionKey>,
    /// A partition with large batches, which is fetched alone between the priority fetches of the
    /// others. The broker divides the byte limit equally, and returns a larger batch only if no
    /// partition before it has had a record.
    bulky: Option<PartitionKey>,
    /// Whether the latest ShareFetch had only the `bulky` partition.
    is_alone: bool,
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

    /// Whether the next ShareFetch reads the partition, unless it is a priority fetch for others.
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

    /// Whether the latest ShareFetch has omitted wanted partitions. An empty response then says
    /// nothing about those.
    pub(super) fn is_priority_fetch(&self) -> bool {
        !self.left_out.is_empty()
    }

    /// The broker has dropped the session.
    pub(super) const fn reset(&mut self) {
        self.is_established = false;
    }

    /// Returns a request with the partitions that the next ShareFetch adds to the session and
    /// removes from it.
    pub(super) fn next_request(&mut self, now: Instant) -> ShareRequest {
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
        self.bulky.take_if(|key| !self.offered.contains_key(key));
        // A priority fetch that is due goes before the partition with large batches.
        self.is_alone = self.bulky.is_some() && self.left_out.is_empty();
        if self.is_alone {
            let others = self.offered.keys().filter(|key| Some(**key) != self.bulky);
            self.left_out = others.copied().collect();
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

    /// Notes the response to the latest ShareFetch, which has acquired records of the partitions
    /// `served`. It `is_full` if it has reached its record limit. `bulky` is a partition that has
    /// taken more than half of its byte limit.
    pub(super) fn responded(
        &mut self,
        served: impl Iterator<Item = PartitionKey>,
        is_full: bool,
        bulky: Option<PartitionKey>,
        now: Instant,
    ) {
        // The session was opened only for acknowledgements, so the request had no partitions.
        if !self.is_established {
            return;
        }
        // A partition is fetched alone for as long as its batches stay large.
        if self.is_alone || (bulky.is_some() && !is_full) {
            self.bulky = bulky;
        } else if is_full {
            // Another partition has a backlog too, for which priority fetches would be too rare.
            self.bulky = None;
        }
        // In each of these cases, a partition without records in the response may still have some.
        if is_full || self.is_alone || bulky.is_some() {
            let served = Vec::from_iter(served.filter(|key| self.requested(key).is_some()));
            self.fairness.passed_over_all_but(served, now);
        } else {
            self.fairness.served_all_but(&self.left_out, now);
        }
        if self.is_priority_fetch() && !self.is_alone {
            if is_full {
                self.fairness.ended_full(now);
            } else {
                self.fairness.ended_with_room(now);
            }
        }
    }
}
