//! The pending ListOffsets and OffsetForLeaderEpoch lookups. A lookup is requested either by the buffer, to reset or
//! validate a fetch position, or by an application's `list_offsets` call. A new lookup replaces a pending one of the
//! same requester for the same partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::Streak;
use actor_kit::{Backoff, Jitter};
use buffer_actor::{FetchEpoch, Lookup, PartitionId, ResetTo, Sought};
use kafka_protocol::messages::ApiKey;
use kafka_types::{ClusterSnapshot, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;

use super::failure::{Failure, report_interval};
use super::queries::QueryId;
use crate::model::OffsetSpec;

/// How many times an OffsetForLeaderEpoch lookup is retried at a leader whose epoch is older than the epoch of the
/// records already read. Such a leader may have been replaced without knowing it.
const DEPOSED_RETRIES: u32 = 5;

/// A lookup appears as failing in the health report after this many consecutive failures. An ordinary leader change
/// causes fewer.
const LASTING_FAILURES: u32 = 4;

#[derive(Debug)]
pub(super) struct Lookups {
    retry: Backoff,
    api_timeout: Duration,
    jitter: Jitter,
    pending: BTreeMap<Key, Pending>,
}

#[derive(Debug)]
struct Pending {
    requested: PartitionLookup,
    failures: u32,
    phase: Phase,
    last_failure: Option<Failure>,
    /// The timer that reports an error to the application while this lookup keeps having no result. It is `None` if the
    /// lookup belongs to a `list_offsets` call, because such a call fails at its own deadline.
    stall: Option<Streak<()>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The lookup is sent as soon as the partition's leader is known.
    Due,
    InFlight,
    BackingOff(Instant),
}

/// Identifies a pending lookup. Each partition has at most one lookup for its fetch position, and one for each
/// application call that includes the partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Position(PartitionId),
    Query(QueryId, TopicPartition),
}

/// One partition of a ListOffsets or OffsetForLeaderEpoch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionLookup {
    pub(crate) requester: Requester,
    pub(crate) name: TopicPartition,
    pub(crate) wanted: Wanted,
    pub(crate) leader_epoch: i32,
}

/// The recipient of a lookup's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requester {
    /// The buffer, which needs the result to reset or validate a partition's fetch position. The buffer ignores the
    /// result if the partition's fetch epoch has changed meanwhile, so a late result cannot undo a seek.
    Position(PartitionId, FetchEpoch),
    /// The application's `list_offsets` call with this id.
    Query(QueryId),
}

/// The offset that a lookup searches for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    Offset(OffsetSpec),
    /// The offset of the first record that is at most this old when the request is sent.
    Since(Duration),
    /// The end offset of this leader epoch (KIP-320).
    EpochEnd(i32),
}

/// The Kafka API that serves a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Api {
    ListOffsets,
    /// ListOffsets with `read_uncommitted`. The isolation level applies to a whole request, so these lookups need their own.
    ListHighWatermarks,
    OffsetForLeaderEpoch,
}

impl Api {
    const fn key(self) -> ApiKey {
        match self {
            Self::ListOffsets | Self::ListHighWatermarks => ApiKey::ListOffsets,
            Self::OffsetForLeaderEpoch => ApiKey::OffsetForLeaderEpoch,
        }
    }
}

impl Wanted {
    pub(super) const fn api(self) -> Api {
        match self {
            Self::Offset(OffsetSpec::HighWatermark) => Api::ListHighWatermarks,
            Self::Offset(_) | Self::Since(_) => Api::ListOffsets,
            Self::EpochEnd(_) => Api::OffsetForLeaderEpoch,
        }
    }
}

impl PartitionLookup {
    fn key(&self) -> Key {
        match self.requester {
            Requester::Position(partition, _) => Key::Position(partition),
            Requester::Query(query) => Key::Query(query, self.name.clone()),
        }
    }
}

impl From<Lookup> for PartitionLookup {
    fn from(lookup: Lookup) -> Self {
        Self {
            requester: Requester::Position(lookup.partition, lookup.epoch),
            name: lookup.name,
            wanted: match lookup.sought {
                Sought::End(ResetTo::Earliest) => Wanted::Offset(OffsetSpec::Earliest),
                Sought::End(ResetTo::Latest) => Wanted::Offset(OffsetSpec::Latest),
                Sought::End(ResetTo::Since(age)) => Wanted::Since(age),
                Sought::EpochEnd(leader_epoch) => Wanted::EpochEnd(leader_epoch),
            },
            leader_epoch: -1,
        }
    }
}

impl Lookups {
    pub(super) const fn new(retry: Backoff, api_timeout: Duration, seed: u64) -> Self {
        Self {
            retry,
            api_timeout,
            jitter: Jitter::new(seed),
            pending: BTreeMap::new(),
        }
    }

    /// Starts a lookup. It supersedes one in flight for the same partition and requester.
    pub(super) fn insert(&mut self, now: Instant, requested: PartitionLookup) {
        // If this lookup replaces a pending one, as after a leader change, it inherits the timer for reporting that
        // there is still no result. Otherwise repeated leader changes could postpone that error indefinitely.
        let (stall, last_failure) =
            match (self.pending.remove(&requested.key()), requested.requester) {
                (Some(former), _) => (former.stall, former.last_failure),
                (None, Requester::Position(..)) => (
                    Some(Streak::new((), now, report_interval(self.api_timeout))),
                    None,
                ),
                (None, Requester::Query(_)) => (None, None),
            };
        let pending = Pending {
            stall,
            last_failure,
            failures: 0,
            phase: Phase::Due,
            requested,
        };
        self.pending.insert(pending.requested.key(), pending);
    }

    /// Cancels the lookup that resets or validates the fetch position of a partition.
    pub(super) fn remove_position(&mut self, partition: PartitionId) {
        self.pending.remove(&Key::Position(partition));
    }

    /// Cancels the remaining offset lookups of a `list_offsets` call that has ended.
    pub(super) fn remove_query(&mut self, query: QueryId) {
        self.pending
            .retain(|_, pending| pending.requested.requester != Requester::Query(query));
    }

    /// Returns the offset lookups that are ready to be sent, grouped by leader and API, and marks them as in flight.
    /// The returned `bool` is true if some lookup could not be sent because its partition has no known leader.
    pub(super) fn dispatch(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
    ) -> (BTreeMap<(NodeId, Api), Vec<PartitionLookup>>, bool) {
        let mut by_leader: BTreeMap<(NodeId, Api), Vec<PartitionLookup>> = BTreeMap::new();
        let mut leaderless = false;
        let mut named = BTreeSet::new();
        for pending in self.pending.values_mut() {
            match pending.phase {
                Phase::InFlight => continue,
                Phase::BackingOff(until) if until > now => continue,
                Phase::BackingOff(_) | Phase::Due => {}
            }
            let (api, name) = (pending.requested.wanted.api(), &pending.requested.name);
            if let Some((node, leader_epoch)) = leader(snapshot, name) {
                // A broker rejects a partition that appears twice in a request, so the second lookup waits for a later request.
                if !named.insert((api, name.clone())) {
                    pending.phase = Phase::Due;
                    continue;
                }
                pending.phase = Phase::InFlight;
                pending.requested.leader_epoch = leader_epoch;
                by_leader
                    .entry((node, api))
                    .or_default()
                    .push(pending.requested.clone());
            } else {
                pending.phase = Phase::Due;
                leaderless = true;
            }
        }
        (by_leader, leaderless)
    }

    /// Whether an offset lookup is ready to be sent, but its partition has no known leader.
    pub(super) fn is_leaderless(&self, snapshot: &ClusterSnapshot) -> bool {
        let mut due = self
            .pending
            .values()
            .filter(|pending| pending.phase == Phase::Due);
        due.any(|pending| leader(snapshot, &pending.requested.name).is_none())
    }

    /// Removes a lookup that succeeded. Returns false, and removes nothing, if the lookup was cancelled or replaced by
    /// a newer one while it was in flight.
    pub(super) fn finish(&mut self, requested: &PartitionLookup) -> bool {
        let key = requested.key();
        let is_current = self.is_current(&key, requested);
        if is_current {
            self.pending.remove(&key);
        }
        is_current
    }

    /// Schedules a failed lookup for a retry after a backoff. Returns false if it was superseded or cancelled.
    pub(super) fn retry(
        &mut self,
        now: Instant,
        requested: &PartitionLookup,
        failure: Failure,
    ) -> bool {
        let random = self.jitter.next();
        let key = requested.key();
        if !self.is_current(&key, requested) {
            return false;
        }
        if let Some(pending) = self.pending.get_mut(&key) {
            let delay = self.retry.delay(pending.failures, random);
            pending.failures = pending.failures.saturating_add(1);
            pending.last_failure = Some(failure);
            pending.phase = Phase::BackingOff(now + delay);
        }
        true
    }

    /// Whether to retry an OffsetForLeaderEpoch lookup after the leader did not find the requested epoch. If the
    /// consumer has read records of a newer epoch than the leader's own, that broker may have lost its leadership
    /// without knowing it. The lookup is then retried up to [`DEPOSED_RETRIES`] times before the position is reset.
    pub(super) fn awaits_a_newer_leader(&self, requested: &PartitionLookup) -> bool {
        let Wanted::EpochEnd(sought) = requested.wanted else {
            return false;
        };
        let pending = self.pending.get(&requested.key());
        let failures = pending.map_or(0, |pending| pending.failures);
        requested.leader_epoch >= 0 && sought > requested.leader_epoch && failures < DEPOSED_RETRIES
    }

    fn is_current(&self, key: &Key, requested: &PartitionLookup) -> bool {
        let pending = self.pending.get(key);
        pending.is_some_and(|pending| pending.requested.requester == requested.requester)
    }

    /// Returns the lookups for fetch positions that have had no result for 90 % of `default.api.timeout.ms`, each with
    /// its last failure, so that `poll` can report them. Partitions without a leader are omitted, because a missing
    /// leader has its own error.
    pub(super) fn stalled(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
    ) -> Vec<(PartitionLookup, Failure)> {
        let stalled = self.pending.values_mut().filter_map(|pending| {
            let stall = pending.stall.as_mut()?;
            if !stall.take_due(now) {
                return None;
            }
            let no_response = WireError::NoResponse {
                peer: leader_peer(snapshot, &pending.requested.name)?,
                api: pending.requested.wanted.api().key(),
                after: stall.period(),
                limit: "90 % of default.api.timeout.ms",
            };
            let failure = pending
                .last_failure
                .clone()
                .unwrap_or(Failure::Wire(no_response));
            Some((pending.requested.clone(), failure))
        });
        stalled.collect()
    }

    /// Returns the lookups for fetch positions that have timed out or failed repeatedly, for the health report.
    pub(super) fn failing(
        &self,
        snapshot: &ClusterSnapshot,
    ) -> impl Iterator<Item = (TopicPartition, WireError)> {
        let positions = self
            .pending
            .values()
            .filter(|pending| pending.stall.is_some());
        positions.filter_map(|pending| {
            let PartitionLookup { name, wanted, .. } = &pending.requested;
            let error = match pending.last_failure.clone()? {
                Failure::Wire(error) => error,
                Failure::Code(code) => WireError::Rejected {
                    peer: leader_peer(snapshot, name)?,
                    api: wanted.api().key(),
                    code,
                },
            };
            let is_lasting =
                pending.failures >= LASTING_FAILURES || matches!(error, WireError::Timeout { .. });
            is_lasting.then(|| (name.clone(), error))
        })
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let stalls = self
            .pending
            .values()
            .filter_map(|pending| pending.stall.as_ref());
        self.pending
            .values()
            .filter_map(|pending| match pending.phase {
                Phase::BackingOff(until) => Some(until),
                Phase::Due | Phase::InFlight => None,
            })
            .chain(stalls.map(Streak::next_report))
            .min()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        self.pending
            .values()
            .map(|pending| pending.requested.name.topic())
    }
}

fn leader_peer(snapshot: &ClusterSnapshot, name: &TopicPartition) -> Option<Peer> {
    let (node, _) = leader(snapshot, name)?;
    Some(Peer {
        node: Some(node.0),
        address: snapshot.brokers.get(&node)?.clone(),
    })
}

/// Returns the leader of a partition and its epoch, if the leader's address is known.
fn leader(snapshot: &ClusterSnapshot, name: &TopicPartition) -> Option<(NodeId, i32)> {
    let leader = snapshot.leader(name.topic(), name.partition());
    leader.filter(|(node, _)| snapshot.brokers.contains_key(node))
}
