//! What leaders are being asked (ListOffsets, OffsetForLeaderEpoch), for positions and for questions of the application: one entry a
//! partition and asker, the newest counts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use buffer_actor::{FetchEpoch, Lookup, PartitionId, ResetTo, Sought};
use kafka_protocol::messages::ApiKey;
use kafka_types::{ClusterSnapshot, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;

use super::failure::{Failure, Stall};
use super::queries::QueryId;
use crate::model::OffsetSpec;

/// How often a leader is asked again that knows less than what was read.
const DEPOSED_RETRIES: u32 = 5;

/// A leader change causes fewer consecutive failures than this.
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
    asked: Asked,
    failures: u32,
    phase: Phase,
    last_failure: Option<Failure>,
    /// Positions only: a call has its own deadline.
    stall: Option<Stall>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// To be asked as soon as its leader is known.
    Due,
    InFlight,
    Resting(Instant),
}

/// A position has one lookup at a time, a question one for each of its partitions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Position(PartitionId),
    Query(QueryId, TopicPartition),
}

/// One partition of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Asked {
    pub(crate) asker: Asker,
    pub(crate) name: TopicPartition,
    pub(crate) wanted: Wanted,
    pub(crate) leader_epoch: i32,
}

/// Who wants to know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Asker {
    /// The buffer, as long as the partition is in this epoch: a seek always wins.
    Position(PartitionId, FetchEpoch),
    /// The application.
    Query(QueryId),
}

/// What is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    Offset(OffsetSpec),
    /// Of the first record that is no older than this when the broker is asked.
    Since(Duration),
    /// Where the records of this leader epoch end (KIP-320).
    EpochEnd(i32),
}

/// By which request something is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Api {
    ListOffsets,
    OffsetForLeaderEpoch,
}

impl Api {
    const fn key(self) -> ApiKey {
        match self {
            Self::ListOffsets => ApiKey::ListOffsets,
            Self::OffsetForLeaderEpoch => ApiKey::OffsetForLeaderEpoch,
        }
    }
}

impl Wanted {
    pub(super) const fn api(self) -> Api {
        match self {
            Self::Offset(_) | Self::Since(_) => Api::ListOffsets,
            Self::EpochEnd(_) => Api::OffsetForLeaderEpoch,
        }
    }
}

impl Asked {
    fn key(&self) -> Key {
        match self.asker {
            Asker::Position(partition, _) => Key::Position(partition),
            Asker::Query(query) => Key::Query(query, self.name.clone()),
        }
    }
}

impl From<Lookup> for Asked {
    fn from(lookup: Lookup) -> Self {
        Self {
            asker: Asker::Position(lookup.partition, lookup.epoch),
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

    /// Begins a lookup; one in flight for the same partition and asker does not count any more.
    pub(super) fn insert(&mut self, now: Instant, asked: Asked) {
        // leader changes restart a lookup, and must not postpone the report for ever
        let (stall, last_failure) = match (self.pending.remove(&asked.key()), asked.asker) {
            (Some(former), _) => (former.stall, former.last_failure),
            (None, Asker::Position(..)) => (Some(Stall::begin(now, self.api_timeout)), None),
            (None, Asker::Query(_)) => (None, None),
        };
        let pending = Pending {
            stall,
            last_failure,
            failures: 0,
            phase: Phase::Due,
            asked,
        };
        self.pending.insert(pending.asked.key(), pending);
    }

    /// The position of a partition is not wanted any more.
    pub(super) fn remove_position(&mut self, partition: PartitionId) {
        self.pending.remove(&Key::Position(partition));
    }

    /// A question is over.
    pub(super) fn remove_query(&mut self, query: QueryId) {
        self.pending
            .retain(|_, pending| pending.asked.asker != Asker::Query(query));
    }

    /// Takes what can be asked now, by leader and request. Returns whether something is due whose leader is unknown.
    pub(super) fn dispatch(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
    ) -> (BTreeMap<(NodeId, Api), Vec<Asked>>, bool) {
        let mut by_leader: BTreeMap<(NodeId, Api), Vec<Asked>> = BTreeMap::new();
        let mut leaderless = false;
        let mut named = BTreeSet::new();
        for pending in self.pending.values_mut() {
            match pending.phase {
                Phase::InFlight => continue,
                Phase::Resting(until) if until > now => continue,
                Phase::Resting(_) | Phase::Due => {}
            }
            let (api, name) = (pending.asked.wanted.api(), &pending.asked.name);
            if let Some((node, leader_epoch)) = leader(snapshot, name) {
                // a broker refuses a partition that a request names twice: who asks of it, too, comes after the answer
                if !named.insert((api, name.clone())) {
                    pending.phase = Phase::Due;
                    continue;
                }
                pending.phase = Phase::InFlight;
                pending.asked.leader_epoch = leader_epoch;
                by_leader
                    .entry((node, api))
                    .or_default()
                    .push(pending.asked.clone());
            } else {
                pending.phase = Phase::Due;
                leaderless = true;
            }
        }
        (by_leader, leaderless)
    }

    /// Whether something waits for a leader to be known.
    pub(super) fn is_leaderless(&self, snapshot: &ClusterSnapshot) -> bool {
        let mut due = self
            .pending
            .values()
            .filter(|pending| pending.phase == Phase::Due);
        due.any(|pending| leader(snapshot, &pending.asked.name).is_none())
    }

    /// The lookup succeeded. Returns whether it still counts.
    pub(super) fn finish(&mut self, asked: &Asked) -> bool {
        let key = asked.key();
        let counts = self.counts(&key, asked);
        if counts {
            self.pending.remove(&key);
        }
        counts
    }

    /// The lookup failed and is tried again after a pause. Returns whether it still counts.
    pub(super) fn retry(&mut self, now: Instant, asked: &Asked, failure: Failure) -> bool {
        let random = self.jitter.next();
        let key = asked.key();
        if !self.counts(&key, asked) {
            return false;
        }
        if let Some(pending) = self.pending.get_mut(&key) {
            let delay = self.retry.delay(pending.failures, random);
            pending.failures = pending.failures.saturating_add(1);
            pending.last_failure = Some(failure);
            pending.phase = Phase::Resting(now + delay);
        }
        true
    }

    /// Whether a leader was asked for an epoch that is newer than its own. Records of that epoch were read, so it may have been deposed
    /// without knowing it yet: that it knows no such epoch is no reason to reset a position, unless it stays so.
    pub(super) fn awaits_a_newer_leader(&self, asked: &Asked) -> bool {
        let Wanted::EpochEnd(sought) = asked.wanted else {
            return false;
        };
        let pending = self.pending.get(&asked.key());
        let failures = pending.map_or(0, |pending| pending.failures);
        asked.leader_epoch >= 0 && sought > asked.leader_epoch && failures < DEPOSED_RETRIES
    }

    fn counts(&self, key: &Key, asked: &Asked) -> bool {
        let pending = self.pending.get(key);
        pending.is_some_and(|pending| pending.asked.asker == asked.asker)
    }

    /// The position lookups that are due for a report, with their last failure. A missing leader is reported separately.
    pub(super) fn stalled(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
    ) -> Vec<(Asked, Failure)> {
        let stalled = self.pending.values_mut().filter_map(|pending| {
            let stall = pending.stall.as_mut()?;
            if !stall.take_due(now) {
                return None;
            }
            let no_response = WireError::NoResponse {
                peer: leader_peer(snapshot, &pending.asked.name)?,
                api: pending.asked.wanted.api().key(),
                after: stall.interval(),
                limit: "90 % of default.api.timeout.ms",
            };
            let failure = pending
                .last_failure
                .clone()
                .unwrap_or(Failure::Wire(no_response));
            Some((pending.asked.clone(), failure))
        });
        stalled.collect()
    }

    /// The position lookups that have timed out or failed repeatedly.
    pub(super) fn failing(
        &self,
        snapshot: &ClusterSnapshot,
    ) -> impl Iterator<Item = (TopicPartition, WireError)> {
        let positions = self
            .pending
            .values()
            .filter(|pending| pending.stall.is_some());
        positions.filter_map(|pending| {
            let Asked { name, wanted, .. } = &pending.asked;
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
                Phase::Resting(until) => Some(until),
                Phase::Due | Phase::InFlight => None,
            })
            .chain(stalls.map(Stall::next_report))
            .min()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        self.pending
            .values()
            .map(|pending| pending.asked.name.topic())
    }
}

fn leader_peer(snapshot: &ClusterSnapshot, name: &TopicPartition) -> Option<Peer> {
    let (node, _) = leader(snapshot, name)?;
    Some(Peer {
        node: Some(node.0),
        address: snapshot.brokers.get(&node)?.clone(),
    })
}

/// The leader of a partition, if it can be reached, and its epoch.
fn leader(snapshot: &ClusterSnapshot, name: &TopicPartition) -> Option<(NodeId, i32)> {
    let leader = snapshot.leader(name.topic(), name.partition());
    leader.filter(|(node, _)| snapshot.brokers.contains_key(node))
}
