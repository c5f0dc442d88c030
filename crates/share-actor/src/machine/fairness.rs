//! Makes the broker serve the partitions that full responses keep passing over.
//!
//! A broker fills a response from its first partitions, and rotates their order by the session
//! epoch. That does not reach them all: a ShareAcknowledge advances the epoch too, so the rotation
//! can fall in step with the polls, and a new session begins it again. A *priority fetch* is a
//! ShareFetch whose session has only the partitions that have waited longest.
//!
//! A partition is *offered* while the session wants its records. A response is *full* if it has
//! reached the request's limit of records or of bytes, and otherwise *has room*. A full response
//! *passes over* the offered partitions of which it has no record, and they then *wait*.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::RoundTrip;
use kafka_wire::share::PartitionKey;

use super::routes::Partitions;

/// For how long a partition relies on the broker's rotation.
const PATIENCE: Duration = Duration::from_secs(1);

/// With a distant broker, a partition also waits for one round trip of each other partition, up to
/// this many. A priority fetch would come no sooner.
const ROTATION: usize = 16;
/// The least time between two priority fetches. Each can cost a round trip, which a fast consumer
/// must not pay for every poll.
const SPACING: Duration = Duration::from_millis(100);

/// With a distant broker, a priority fetch that was not full delays the next by this many round
/// trips, up to the given time. That costs 3 % at 100 ms.
const DISTANT_SPACING: (u32, Duration) = (30, Duration::from_secs(3));

/// For how long a partition that is not offered keeps the start of its wait. The application may
/// exclude it from every other poll.
const MEMORY: Duration = Duration::from_secs(60);

/// When each partition was first passed over, since it last had records or was found empty.
///
/// A response passes over all the partitions that it omits, or none. They therefore share one time,
/// and only the exceptions are listed. Each offered partition is in `waiting`, in `served`, or in
/// *the rest*.
#[derive(Debug, Default)]
pub(super) struct Fairness {
    /// Since when the partitions in neither `waiting` nor `served` have waited, if they do.
    rest_since: Option<Instant>,
    /// The partitions that have a time of their own, with the start of their wait.
    waiting: BTreeMap<PartitionKey, Instant>,
    /// The entries of `waiting`, ordered by their time.
    longest_waiting: BTreeSet<(Instant, PartitionKey)>,
    /// The partitions that do not wait although the rest does.
    served: BTreeSet<PartitionKey>,
    /// The waiting partitions that are not offered now.
    absent: BTreeMap<PartitionKey, Instant>,
    /// When `leave` next removes the old entries of `absent`.
    next_sweep: Option<Instant>,
    /// The earliest time of the next priority fetch.
    not_before: Option<Instant>,
    /// The latency of full responses. Other responses do not count, because they may have waited
    /// for records.
    round_trip: RoundTrip,
}

impl Fairness {
    /// Notes how long a full response has taken.
    pub(super) fn measured(&mut self, time: Duration) {
        self.round_trip.observe(time);
    }

    /// The round trip to the broker; `None` until two full responses have been measured.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        Some(self.round_trip.recent()).filter(|time| !time.is_zero())
    }

    /// Since when a partition has been passed over; `None` if it does not wait.
    fn since(&self, key: &PartitionKey) -> Option<Instant> {
        if let Some(since) = self.waiting.get(key) {
            return Some(*since);
        }
        if self.served.contains(key) {
            return None;
        }
        self.rest_since
    }

    /// Gives a partition its own time. It must not be in `waiting` yet.
    fn wait(&mut self, key: PartitionKey, since: Instant) {
        self.waiting.insert(key, since);
        self.longest_waiting.insert((since, key));
    }

    fn end_wait(&mut self, key: PartitionKey) {
        if let Some(since) = self.waiting.remove(&key) {
            self.longest_waiting.remove(&(since, key));
        }
    }

    /// The partition is offered from now on.
    pub(super) fn enter(&mut self, key: PartitionKey, now: Instant) {
        match self.absent.remove(&key) {
            Some(since) if now < since + MEMORY => self.wait(key, since),
            // The partition has not been passed over, so it must not inherit the wait of the rest.
            _ if self.rest_since.is_some() => {
                self.served.insert(key);
            }
            _ => {}
        }
    }

    /// The partition is no longer offered.
    pub(super) fn leave(&mut self, key: PartitionKey, now: Instant) {
        if self.next_sweep.is_none_or(|at| at <= now) {
            self.sweep(now);
        }
        if let Some(since) = self.since(&key) {
            self.absent.insert(key, since);
        }
        self.end_wait(key);
        self.served.remove(&key);
    }

    /// Forgets the absent partitions whose wait began more than [`MEMORY`] ago.
    fn sweep(&mut self, now: Instant) {
        self.absent.retain(|_, since| now < *since + MEMORY);
        self.next_sweep = Some(now + MEMORY);
    }

    /// Since when the rest has waited, unless it is empty.
    fn rest_of(&self, offered: &Partitions) -> Option<Instant> {
        let exceptions = self.waiting.len() + self.served.len();
        if exceptions < offered.len() {
            self.rest_since
        } else {
            None
        }
    }

    /// If a priority fetch is due, returns the time before which its partitions began to wait.
    /// Partitions that began later could displace the longest waiting.
    fn cutoff(&self, offered: &Partitions, now: Instant) -> Option<Instant> {
        let longest = self.longest_waiting.first().map(|(since, _)| *since);
        let first = longest.into_iter().chain(self.rest_of(offered)).min()?;
        let is_spaced = self.not_before.is_none_or(|at| at <= now);
        // The broker's rotation gets one round trip for each partition and one more, but between
        // one and two times `PATIENCE`.
        let rotation = self.round_trip.recent() * (offered.len().min(ROTATION) as u32 + 1);
        let is_due = first + rotation.clamp(PATIENCE, 2 * PATIENCE) <= now;
        (is_due && is_spaced).then(|| first + PATIENCE)
    }

    /// The partitions that the next ShareFetch omits, because a priority fetch for the others is
    /// due.
    pub(super) fn left_out(&self, offered: &Partitions, now: Instant) -> BTreeSet<PartitionKey> {
        let Some(cutoff) = self.cutoff(offered, now) else {
            return BTreeSet::new();
        };
        // If the rest is due, only exceptions can be omitted, so the other partitions are not
        // visited.
        if self.rest_since.is_some_and(|since| since < cutoff) {
            let latest = self.longest_waiting.iter().rev();
            let latest = latest.take_while(|(since, _)| *since >= cutoff);
            let latest = latest.map(|(_, key)| key);
            return latest.chain(&self.served).copied().collect();
        }
        let has_waited = |key| self.waiting.get(&key).is_some_and(|since| *since < cutoff);
        let all = offered.keys().copied();
        all.filter(|key| !has_waited(*key)).collect()
    }

    /// A full response had records only for `served`.
    pub(super) fn passed_over_all_but(&mut self, served: Vec<PartitionKey>, now: Instant) {
        self.rest_since.get_or_insert(now);
        // The partitions that did not wait begin now, which may be later than the rest did.
        for key in std::mem::take(&mut self.served) {
            self.wait(key, now);
        }
        for key in served {
            self.end_wait(key);
            self.served.insert(key);
        }
    }

    /// Ends the wait of all partitions in a request, because its response had room left. The
    /// request's `left_out` partitions continue to wait.
    pub(super) fn served_all_but(&mut self, left_out: &BTreeSet<PartitionKey>, now: Instant) {
        let others = left_out
            .iter()
            .filter_map(|key| Some((*key, self.since(key)?)));
        let others = Vec::from_iter(others);
        self.rest_since = None;
        self.waiting.clear();
        self.longest_waiting.clear();
        self.served.clear();
        if left_out.is_empty() {
            return;
        }
        // The priority fetch had room left, so the omitted partitions share the next one. Each
        // quiet partition could otherwise use up a priority fetch of its own.
        self.sweep(now);
        let times = others.iter().map(|(_, since)| since);
        if let Some(&first) = times.chain(self.absent.values()).min() {
            for since in self.absent.values_mut() {
                *since = first;
            }
            for (key, _) in others {
                self.wait(key, first);
            }
        }
    }

    /// Notes a priority fetch with a full response, which has wasted no round trip. The spacing
    /// counts from its request.
    pub(super) fn ended_full(&mut self, now: Instant) {
        self.not_before = Some(now + SPACING.saturating_sub(self.round_trip.recent()));
    }

    /// Notes a priority fetch whose response had room left, which the other partitions could have
    /// filled.
    pub(super) fn ended_with_room(&mut self, now: Instant) {
        let (round_trips, longest) = DISTANT_SPACING;
        self.not_before =
            Some(now + (self.round_trip.recent() * round_trips).clamp(SPACING, longest));
    }
}
