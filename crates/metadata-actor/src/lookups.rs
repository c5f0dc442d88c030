//! The pending ListOffsets and OffsetForLeaderEpoch lookups. A lookup is requested either by the
//! buffer, to reset or validate a fetch position, or by an application's `list_offsets` call. A new
//! lookup replaces a pending one of the same requester for the same partition.
//!
//! Thousands of concurrent calls are as many events, so each phase and each deadline has an index,
//! and no event visits the lookups that it leaves unchanged.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Streak;
use actor_kit::{Backoff, Jitter, shared_retry_time};
use buffer_actor::{FetchEpoch, Lookup, PartitionId, ResetTo, Sought};
use kafka_protocol::messages::ApiKey;
use kafka_types::{ClusterSnapshot, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;

use super::failure::{OffsetLookupFailure, report_interval};
use super::lookup_queue::LookupQueue;
use super::queries::QueryId;
use crate::model::OffsetSpec;

/// How many times an OffsetForLeaderEpoch lookup is retried at a leader whose epoch is older than
/// the epoch of the records already read. Such a leader may have been replaced without knowing it.
const DEPOSED_RETRIES: u32 = 5;

/// A lookup appears as failing in the health report after this many consecutive failures. An
/// ordinary leader change causes fewer.
const LASTING_FAILURES: u32 = 4;

#[derive(Debug)]
pub(super) struct OffsetLookups {
    retry: Backoff,
    api_timeout: Duration,
    jitter: Jitter,
    pending: BTreeMap<LookupKey, PendingLookup>,
    due: BTreeSet<LookupKey>,
    leaderless: BTreeSet<LookupKey>,
    /// A queue may still list lookups that were cancelled or replaced. Their phase shows that.
    queues: BTreeMap<LookupDestination, LookupQueue<LookupKey>>,
    backoffs: BTreeSet<(Instant, LookupKey)>,
    /// The next report of each [`PendingLookup::stall`].
    stalls: BTreeSet<(Instant, LookupKey)>,
}

/// What the lookups of one request have in common.
pub(super) type LookupDestination = (NodeId, LookupApi);

#[derive(Debug)]
struct PendingLookup {
    requested: PartitionLookup,
    failures: u32,
    phase: LookupPhase,
    last_failure: Option<OffsetLookupFailure>,
    /// The timer that reports an error to the application while this lookup keeps having no result.
    /// It is `None` if the lookup belongs to a `list_offsets` call, because such a call fails at
    /// its own deadline.
    stall: Option<Streak<()>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LookupPhase {
    /// The next dispatch looks for the partition's leader.
    Due,
    /// The lookup waits for a snapshot that names the partition's leader.
    Leaderless,
    Queued(LookupDestination),
    InFlight,
    BackingOff(Instant),
}

/// Identifies a pending lookup. Each partition has at most one lookup for its fetch position, and
/// one for each application call that includes the partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum LookupKey {
    Position(PartitionId),
    Query(QueryId, TopicPartition),
}

/// One partition of a ListOffsets or OffsetForLeaderEpoch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionLookup {
    pub(crate) requester: LookupRequester,
    pub(crate) name: TopicPartition,
    pub(crate) wanted: WantedOffset,
    /// The broker that the lookup was last queued for.
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_epoch: i32,
}

/// The recipient of a lookup's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LookupRequester {
    /// The buffer, which needs the result to reset or validate a partition's fetch position. The
    /// buffer ignores the result if the partition's fetch epoch has changed meanwhile, so a late
    /// result cannot undo a seek.
    Position(PartitionId, FetchEpoch),
    /// The application's `list_offsets` call with this id.
    Query(QueryId),
}

/// The offset that a lookup searches for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WantedOffset {
    Offset(OffsetSpec),
    /// The offset of the first record that is at most this old when the request is sent.
    Since(Duration),
    /// The end offset of this leader epoch (KIP-320).
    EpochEnd(i32),
}

/// The Kafka API that serves a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LookupApi {
    ListOffsets,
    /// ListOffsets with `read_uncommitted`. The isolation level applies to a whole request, so
    /// these lookups need their own.
    ListHighWatermarks,
    OffsetForLeaderEpoch,
}

impl LookupApi {
    const fn key(self) -> ApiKey {
        match self {
            Self::ListOffsets | Self::ListHighWatermarks => ApiKey::ListOffsets,
            Self::OffsetForLeaderEpoch => ApiKey::OffsetForLeaderEpoch,
        }
    }
}

impl WantedOffset {
    pub(super) const fn api(self) -> LookupApi {
        match self {
            Self::Offset(OffsetSpec::HighWatermark) => LookupApi::ListHighWatermarks,
            Self::Offset(_) | Self::Since(_) => LookupApi::ListOffsets,
            Self::EpochEnd(_) => LookupApi::OffsetForLeaderEpoch,
        }
    }
}

impl PartitionLookup {
    fn key(&self) -> LookupKey {
        match self.requester {
            LookupRequester::Position(partition, _) => LookupKey::Position(partition),
            LookupRequester::Query(query) => LookupKey::Query(query, self.name.clone()),
        }
    }
}

impl From<Lookup> for PartitionLookup {
    fn from(lookup: Lookup) -> Self {
        Self {
            requester: LookupRequester::Position(lookup.partition, lookup.epoch),
            name: lookup.name,
            wanted: match lookup.sought {
                Sought::End(ResetTo::Earliest) => WantedOffset::Offset(OffsetSpec::Earliest),
                Sought::End(ResetTo::Latest) => WantedOffset::Offset(OffsetSpec::Latest),
                Sought::End(ResetTo::Since(age)) => WantedOffset::Since(age),
                Sought::EpochEnd(leader_epoch) => WantedOffset::EpochEnd(leader_epoch),
            },
            leader: None,
            leader_epoch: -1,
        }
    }
}

impl OffsetLookups {
    pub(super) const fn new(retry: Backoff, api_timeout: Duration, seed: u64) -> Self {
        Self {
            retry,
            api_timeout,
            jitter: Jitter::new(seed),
            pending: BTreeMap::new(),
            due: BTreeSet::new(),
            leaderless: BTreeSet::new(),
            queues: BTreeMap::new(),
            backoffs: BTreeSet::new(),
            stalls: BTreeSet::new(),
        }
    }

    /// Starts a lookup. It supersedes one in flight for the same partition and requester.
    pub(super) fn insert(&mut self, now: Instant, requested: PartitionLookup) {
        // If this lookup replaces a pending one, as after a leader change, it inherits the timer
        // for reporting that there is still no result. Otherwise repeated leader changes could
        // postpone that error indefinitely.
        let (stall, last_failure) = match (self.remove(&requested.key()), requested.requester) {
            (Some(former), _) => (former.stall, former.last_failure),
            (None, LookupRequester::Position(..)) => (
                Some(Streak::new((), now, report_interval(self.api_timeout))),
                None,
            ),
            (None, LookupRequester::Query(_)) => (None, None),
        };
        let pending = PendingLookup {
            stall,
            last_failure,
            failures: 0,
            phase: LookupPhase::Due,
            requested,
        };
        self.add(pending);
    }

    fn add(&mut self, pending: PendingLookup) {
        let key = pending.requested.key();
        match pending.phase {
            LookupPhase::Due => _ = self.due.insert(key.clone()),
            LookupPhase::Leaderless => _ = self.leaderless.insert(key.clone()),
            LookupPhase::BackingOff(until) => _ = self.backoffs.insert((until, key.clone())),
            LookupPhase::Queued(_) | LookupPhase::InFlight => {}
        }
        if let Some(stall) = &pending.stall {
            self.stalls.insert((stall.next_report(), key.clone()));
        }
        self.pending.insert(key, pending);
    }

    fn remove(&mut self, key: &LookupKey) -> Option<PendingLookup> {
        let pending = self.pending.remove(key)?;
        match pending.phase {
            LookupPhase::Due => _ = self.due.remove(key),
            LookupPhase::Leaderless => _ = self.leaderless.remove(key),
            LookupPhase::BackingOff(until) => _ = self.backoffs.remove(&(until, key.clone())),
            LookupPhase::Queued(_) | LookupPhase::InFlight => {}
        }
        if let Some(stall) = &pending.stall {
            self.stalls.remove(&(stall.next_report(), key.clone()));
        }
        Some(pending)
    }

    /// Cancels the lookup that resets or validates the fetch position of a partition.
    pub(super) fn remove_position(&mut self, partition: PartitionId) {
        self.remove(&LookupKey::Position(partition));
    }

    /// Cancels the remaining offset lookups of a `list_offsets` call that has ended.
    pub(super) fn remove_query(&mut self, query: QueryId) {
        let first = LookupKey::Query(query, TopicPartition::new("", i32::MIN));
        while let Some((key, pending)) = self.pending.range(&first..).next()
            && pending.requested.requester == LookupRequester::Query(query)
        {
            self.remove(&key.clone());
        }
    }

    /// Makes each position that waits for the end of a missing topic take its start. The end was 0
    /// when it was requested, and will have passed the first records when a leader responds.
    pub(super) fn start_missing_topics_at_oldest(&mut self, is_missing: impl Fn(&str) -> bool) {
        for key in &self.leaderless {
            let (LookupKey::Position(_), Some(pending)) = (key, self.pending.get_mut(key)) else {
                continue;
            };
            let PartitionLookup { name, wanted, .. } = &mut pending.requested;
            if is_missing(name.topic()) && *wanted == WantedOffset::Offset(OffsetSpec::Latest) {
                *wanted = WantedOffset::Offset(OffsetSpec::Earliest);
            }
        }
    }

    /// Makes the next dispatch look again for the leader of each unsent lookup, because the
    /// snapshot has changed.
    pub(super) fn reroute(&mut self) {
        let queued = self.queues.values_mut().flat_map(LookupQueue::drain);
        for key in queued.chain(std::mem::take(&mut self.leaderless)) {
            if let Some(pending) = self.pending.get_mut(&key)
                && matches!(
                    pending.phase,
                    LookupPhase::Queued(_) | LookupPhase::Leaderless
                )
            {
                pending.phase = LookupPhase::Due;
                self.due.insert(key);
            }
        }
    }

    /// Returns the requests that are ready to be sent, and marks their lookups as in flight. The
    /// returned `bool` is true if some lookup could not be sent because its partition has no known
    /// leader.
    pub(super) fn dispatch(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
    ) -> (Vec<(LookupDestination, Vec<PartitionLookup>)>, bool) {
        while let Some(key) = self.due.pop_first() {
            self.route(now, key, snapshot);
        }
        while let Some(key) = pop_due(&mut self.backoffs, now) {
            self.route(now, key, snapshot);
        }
        let mut requests = Vec::new();
        self.queues.retain(|&to, queue| {
            while let Some(requested) = queue.next_request(now, |keys, request| {
                take_alike(&mut self.pending, to, keys, request);
            }) {
                requests.push((to, requested));
            }
            !queue.is_idle()
        });
        (requests, !self.leaderless.is_empty())
    }

    fn route(&mut self, now: Instant, key: LookupKey, snapshot: &ClusterSnapshot) {
        let Some(PendingLookup {
            requested, phase, ..
        }) = self.pending.get_mut(&key)
        else {
            return;
        };
        let Some((node, leader_epoch)) = leader(snapshot, &requested.name) else {
            *phase = LookupPhase::Leaderless;
            self.leaderless.insert(key);
            return;
        };
        let to = (node, requested.wanted.api());
        *phase = LookupPhase::Queued(to);
        requested.leader = Some(node);
        requested.leader_epoch = leader_epoch;
        let queue = self.queues.entry(to);
        let queue = queue.or_insert_with(|| LookupQueue::new(now));
        queue.push(requested.name.clone(), key);
    }

    /// Records that a request has its result, which makes room for the broker's next one.
    pub(super) fn request_ended(&mut self, requested: &[PartitionLookup]) {
        if let Some(first) = requested.first()
            && let Some(node) = first.leader
            && let Some(queue) = self.queues.get_mut(&(node, first.wanted.api()))
        {
            queue.request_ended();
        }
    }

    /// Whether an offset lookup is ready to be sent, but its partition has no known leader.
    pub(super) fn is_leaderless(&self, snapshot: &ClusterSnapshot) -> bool {
        let mut due = self.due.iter().filter_map(|key| self.pending.get(key));
        !self.leaderless.is_empty()
            || due.any(|pending| leader(snapshot, &pending.requested.name).is_none())
    }

    /// Removes a lookup that succeeded. Returns false, and removes nothing, if the lookup was
    /// cancelled or replaced by a newer one while it was in flight.
    pub(super) fn finish(&mut self, requested: &PartitionLookup) -> bool {
        let key = requested.key();
        let is_current = self.is_current(&key, requested);
        if is_current {
            self.remove(&key);
        }
        is_current
    }

    /// Schedules a failed lookup for a retry after a backoff. Returns false if it was superseded or
    /// cancelled.
    pub(super) fn retry(
        &mut self,
        now: Instant,
        requested: &PartitionLookup,
        failure: OffsetLookupFailure,
    ) -> bool {
        let random = self.jitter.next();
        let key = requested.key();
        if !self.is_current(&key, requested) {
            return false;
        }
        if let Some(mut pending) = self.remove(&key) {
            let delay = |random| self.retry.delay(pending.failures, random);
            let until = shared_retry_time(now, delay, random, |from| {
                let first = (from, LookupKey::Position(PartitionId::new(0, 0)));
                self.backoffs.range(first..).next().map(|(at, _)| *at)
            });
            pending.failures = pending.failures.saturating_add(1);
            pending.last_failure = Some(failure);
            pending.phase = LookupPhase::BackingOff(until);
            self.add(pending);
        }
        true
    }

    /// Whether to retry an OffsetForLeaderEpoch lookup after the leader did not find the requested
    /// epoch. If the consumer has read records of a newer epoch than the leader's own, that broker
    /// may have lost its leadership without knowing it. The lookup is then retried up to
    /// [`DEPOSED_RETRIES`] times before the position is reset.
    pub(super) fn awaits_a_newer_leader(&self, requested: &PartitionLookup) -> bool {
        let WantedOffset::EpochEnd(sought) = requested.wanted else {
            return false;
        };
        let pending = self.pending.get(&requested.key());
        let failures = pending.map_or(0, |pending| pending.failures);
        requested.leader_epoch >= 0 && sought > requested.leader_epoch && failures < DEPOSED_RETRIES
    }

    fn is_current(&self, key: &LookupKey, requested: &PartitionLookup) -> bool {
        let pending = self.pending.get(key);
        pending.is_some_and(|pending| pending.requested.requester == requested.requester)
    }

    /// Returns the lookups for fetch positions that have had no result for 90 % of
    /// `default.api.timeout.ms`, each with its last failure, so that `poll` can report them.
    /// Partitions without a leader are omitted, because a missing leader has its own error.
    pub(super) fn stalled(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
    ) -> Vec<(PartitionLookup, OffsetLookupFailure)> {
        let due = Vec::from_iter(std::iter::from_fn(|| pop_due(&mut self.stalls, now)));
        let mut stalled = Vec::new();
        for key in due {
            let Some(pending) = self.pending.get_mut(&key) else {
                continue;
            };
            let Some(stall) = &mut pending.stall else {
                continue;
            };
            stall.reported(now);
            self.stalls.insert((stall.next_report(), key));
            let Some(peer) = leader_peer(snapshot, &pending.requested.name) else {
                continue;
            };
            let no_response = WireError::NoResponse {
                peer,
                api: pending.requested.wanted.api().key(),
                after: stall.period(),
                limit: "90 % of default.api.timeout.ms",
            };
            let failure = pending
                .last_failure
                .clone()
                .unwrap_or(OffsetLookupFailure::Wire(no_response));
            stalled.push((pending.requested.clone(), failure));
        }
        stalled
    }

    /// Returns the lookups for fetch positions that have timed out or failed repeatedly, for the
    /// health report.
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
                OffsetLookupFailure::Wire(error) => error,
                OffsetLookupFailure::Code(code) => WireError::Rejected {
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
        let firsts = self.backoffs.first().into_iter().chain(self.stalls.first());
        let queues = self.queues.values().filter_map(LookupQueue::poll_timeout);
        firsts.map(|(at, _)| *at).chain(queues).min()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = Arc<str>> {
        self.pending
            .values()
            .map(|pending| pending.requested.name.shared_topic())
    }
}

fn pop_due(deadlines: &mut BTreeSet<(Instant, LookupKey)>, now: Instant) -> Option<LookupKey> {
    let (deadline, _) = deadlines.first()?;
    if *deadline > now {
        return None;
    }
    deadlines.pop_first().map(|(_, key)| key)
}

/// Moves the first of one partition's queued lookups into `request`, with the following ones that
/// search for the same offset. A broker rejects a partition that appears twice in a request, so
/// these share an entry, and the others wait for a later request.
fn take_alike(
    all: &mut BTreeMap<LookupKey, PendingLookup>,
    to: LookupDestination,
    keys: &mut VecDeque<LookupKey>,
    request: &mut Vec<PartitionLookup>,
) {
    let (_, api) = to;
    let mut taken = None;
    while let Some(key) = keys.front() {
        if let Some(pending) = all.get_mut(key)
            && pending.phase == LookupPhase::Queued(to)
        {
            let wanted = pending.requested.wanted;
            if taken.is_some_and(|taken| taken != wanted || api == LookupApi::OffsetForLeaderEpoch)
            {
                return;
            }
            taken = Some(wanted);
            pending.phase = LookupPhase::InFlight;
            request.push(pending.requested.clone());
        }
        keys.pop_front();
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
