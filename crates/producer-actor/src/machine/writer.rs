//! Routes records to partitions, and applies deadlines.
//!
//! Each partition has a queue. A transient failure makes the queue back off and look its leader up again.

mod idempotence;
mod lookups;
mod parcels;
mod requests;
mod responses;
mod unwritable;
mod watch;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::{Address, ErrorCode, NodeId, TopicPartition};

use self::idempotence::IdRequests;
use self::lookups::Lookups;
use self::unwritable::MissingTopics;
use self::watch::Watch;
use super::brokers::{Broker, Standing};
use super::cluster::Cluster;
use super::queue::{Proofs, Queue, Route, Run, State};
use super::sequences::{Mode, Sequences};
use super::{CallId, Effect, ProducerId, RequestId, Session, Settled};
use crate::intake::Totals;
use crate::message::{Records, View};
use crate::{Message, ProduceError, ProducerConfig, SendFailure, UnwritableTopic};

/// Above the default `socket.request.max.bytes`, a broker disconnects instead of returning an error.
pub(crate) const MAX_REQUEST_BYTES: usize = 100_000_000;

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// A call that has no result yet.
#[derive(Debug)]
struct Pending {
    unacknowledged: usize,
    enqueued: Instant,
    reporting: Reporting,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reporting {
    /// The first failure is the result, and withdraws the other records.
    PerCall,
    /// The same, and the call does not expire for lack of idempotence.
    Patient,
    PerRecord,
}

/// The partitions that a transaction may write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Those of the records that it had at its start.
    Fixed,
    /// Those that it has announced so far, in protocol version 1.
    Announced(BTreeSet<TopicPartition>),
    Any,
}

#[derive(Debug)]
pub(crate) struct Writer {
    pub(super) config: ProducerConfig,
    pub(super) cluster: Cluster,
    pub(super) jitter: Jitter,
    pub(super) effects: Vec<Effect>,
    /// The results of calls, until the owner takes them.
    pub(super) results: Vec<(CallId, Result<(), SendFailure>)>,
    /// The results of the records of parcels, until the shell takes them.
    pub(crate) settled: Vec<Settled>,
    /// The parcels before this one do not linger.
    pub(crate) urgent_below: CallId,
    /// Whether a parcel has expired, until the owner resets it.
    pub(super) has_expired: bool,
    pub(super) scope: Scope,
    totals: Totals,
    /// Whether a Produce request got no response, until the owner resets it.
    pub(super) lost_response: bool,
    /// Whether a batch of a pending call was acknowledged, until the owner resets it.
    pub(super) acknowledged: bool,
    /// Whether a batch met CONCURRENT_TRANSACTIONS, until the owner resets it.
    pub(super) met_concurrent: bool,
    /// The sum of the throttle times in Produce responses, until the owner resets it.
    pub(super) throttle_time: Duration,
    /// The latest throttle time.
    last_throttle: Duration,
    watch: Option<Watch>,
    missing_topics: MissingTopics,
    /// The time of the latest input.
    now: Option<Instant>,
    calls: BTreeMap<CallId, Pending>,
    queues: BTreeMap<Route, Queue>,
    sequences: Sequences,
    /// The latest call of which each partition has transmitted a record.
    latest_sent: BTreeMap<Route, CallId>,
    proofs: Proofs,
    brokers: BTreeMap<NodeId, Broker>,
    requests: u64,
    /// When each throttled broker accepts requests again (KIP-219).
    throttled: BTreeMap<NodeId, Instant>,
    lookups: Lookups,
    id_requests: IdRequests,
}

impl Writer {
    pub(super) fn new(config: ProducerConfig, seed: u64) -> Self {
        Self {
            sequences: Sequences::new(&config),
            config,
            cluster: Cluster::default(),
            jitter: Jitter::new(seed),
            effects: Vec::new(),
            results: Vec::new(),
            settled: Vec::new(),
            urgent_below: CallId(0),
            has_expired: false,
            scope: Scope::Fixed,
            totals: Totals::default(),
            lost_response: false,
            acknowledged: false,
            met_concurrent: false,
            throttle_time: Duration::ZERO,
            last_throttle: Duration::ZERO,
            watch: None,
            missing_topics: MissingTopics::new(),
            now: None,
            calls: BTreeMap::new(),
            latest_sent: BTreeMap::new(),
            queues: BTreeMap::new(),
            proofs: Proofs::default(),
            brokers: BTreeMap::new(),
            requests: 0,
            throttled: BTreeMap::new(),
            lookups: Lookups::default(),
            id_requests: IdRequests::default(),
        }
    }

    pub(crate) fn set_brokers(&mut self, brokers: BTreeMap<NodeId, Address>) {
        if !brokers.is_empty() {
            self.cluster.brokers = brokers;
        }
    }

    pub(super) fn set_time(&mut self, now: Instant) {
        self.now = Some(now);
        self.throttled.retain(|_, until| now < *until);
    }

    /// The latest throttle time, while a broker throttles requests.
    pub(super) fn throttle(&self) -> Option<Duration> {
        (!self.throttled.is_empty()).then_some(self.last_throttle)
    }

    pub(super) fn enqueue(&mut self, now: Instant, call: CallId, messages: Vec<Message>) {
        self.add_list(now, call, messages, Reporting::PerCall);
    }

    pub(crate) fn enqueue_patiently(&mut self, now: Instant, call: CallId, messages: Vec<Message>) {
        self.add_list(now, call, messages, Reporting::Patient);
    }

    fn add_list(
        &mut self,
        now: Instant,
        call: CallId,
        messages: Vec<Message>,
        reporting: Reporting,
    ) {
        if messages.is_empty() {
            return self.results.push((call, Ok(())));
        }
        self.expire_topics(now);
        let records = Arc::new(Records::List(messages));
        let unacknowledged = records.len();
        self.calls.insert(
            call,
            Pending {
                unacknowledged,
                enqueued: now,
                reporting,
            },
        );
        self.place(now, call, &records, 0..unacknowledged);
    }

    /// Ends a call without a result. Its records stay in batches that were sent.
    pub(super) fn withdraw(&mut self, call: CallId) {
        if self.calls.remove(&call).is_some() {
            self.writes_ended(call);
        }
        for queue in self.queues.values_mut() {
            queue.waiting.withdraw(call);
        }
    }

    /// Ends a call that has no record left.
    fn complete(&mut self, call: CallId) {
        self.calls.remove(&call);
        self.writes_ended(call);
        self.results.push((call, Ok(())));
    }

    fn fail(&mut self, (call, index): (CallId, usize), error: ProduceError) {
        if self.calls.contains_key(&call) {
            self.withdraw(call);
            self.results
                .push((call, Err(SendFailure::new(index, error))));
        }
    }

    /// Distributes records of a call over the queues, or fails the call if one is invalid.
    fn place(
        &mut self,
        now: Instant,
        call: CallId,
        list: &Arc<Records>,
        indices: impl Iterator<Item = usize>,
    ) {
        let mut topics = BTreeMap::<&Arc<str>, BTreeMap<_, (VecDeque<_>, usize)>>::new();
        let mut invalid_records = Vec::new();
        let mut records = indices.map(|index| (index, list.get(index))).peekable();
        while let Some(&(_, View { topic: name, .. })) = records.peek() {
            // Consecutive records of one topic share the lookups.
            let count = self.use_topic(now, name);
            let partitions = topics.entry(name).or_default();
            while let Some((index, record)) = records.next_if(|(_, next)| next.topic == name) {
                if let Some(code) = invalid(&record) {
                    invalid_records.push((index, ProduceError::from_code(name, code, None)));
                    continue;
                }
                let partition = count.and_then(|count| {
                    record
                        .placement
                        .partition(record.key, count)
                        .or_else(|| self.spread(now, name, record.size()))
                });
                let (indices, bytes) = partitions.entry(partition).or_default();
                indices.push_back(index);
                *bytes += record.size();
            }
        }
        for (topic, partitions) in topics {
            for (partition, (indices, bytes)) in partitions {
                let (topic, list) = (Arc::clone(topic), Arc::clone(list));
                self.queue(&Route { topic, partition }).waiting.insert(Run {
                    call,
                    list,
                    indices,
                    bytes,
                });
            }
        }
        for (index, error) in invalid_records {
            self.fail_records(call, std::iter::once(index), &error);
        }
    }

    /// The partition for `bytes` of records without a key, if the topic is known.
    pub(crate) fn spread(&mut self, now: Instant, name: &Arc<str>, bytes: usize) -> Option<i32> {
        let standing = |node| match self.brokers.get(&node) {
            _ if self.throttled.contains_key(&node) => Standing::Failing,
            broker => broker.map_or(Standing::Idle, |broker| {
                broker.standing(now, self.config.request_timeout)
            }),
        };
        let is_avoided = |partition| {
            let route = Route {
                topic: Arc::clone(name),
                partition: Some(partition),
            };
            self.queues
                .get(&route)
                .is_some_and(|queue| queue.failing_since.is_some())
                || self
                    .watch
                    .as_ref()
                    .is_some_and(|watch| watch.suspects.contains_key(&route))
        };
        Some(
            self.cluster
                .topics
                .get_mut(name)?
                .spread(bytes, standing, is_avoided),
        )
    }

    /// Lets a transactional producer send batches in `session`, or stops it.
    pub(super) const fn set_session(&mut self, session: Option<Session>) {
        self.sequences.mode = Mode::Transactional(session);
    }

    /// The partitions of the waiting records; `None` until all are known to exist.
    pub(super) fn partitions(&self) -> Option<Vec<TopicPartition>> {
        let waiting = self
            .queues
            .iter()
            .filter(|(_, queue)| !queue.waiting.is_empty());
        waiting
            .map(|(route, _)| route.topic_partition().filter(|_| self.cluster.has(route)))
            .collect()
    }

    /// The partitions with a leader and records that the transaction may not write yet.
    pub(super) fn unannounced(&self) -> Vec<TopicPartition> {
        let routes = self.queues.iter().filter(|(route, queue)| {
            !queue.waiting.is_empty()
                && !self.is_in_scope(route)
                && self.cluster.leader(route).is_some()
        });
        routes
            .filter_map(|(route, _)| route.topic_partition())
            .collect()
    }

    fn is_in_scope(&self, route: &Route) -> bool {
        match &self.scope {
            Scope::Announced(partitions) => route
                .topic_partition()
                .is_some_and(|own| partitions.contains(&own)),
            Scope::Fixed | Scope::Any => true,
        }
    }

    /// Whether all waiting records are known to be for these partitions, which are sorted.
    pub(super) fn is_confined_to(&self, partitions: &[TopicPartition]) -> bool {
        let is_listed = |partition: &TopicPartition| partitions.binary_search(partition).is_ok();
        (self.partitions()).is_some_and(|waiting| waiting.iter().all(is_listed))
    }

    /// Whether a batch with this producer id and epoch awaits its response.
    pub(super) fn has_batch_in_flight(&self, producer: ProducerId) -> bool {
        let queues = self
            .queues
            .values()
            .filter(|queue| queue.state == State::InFlight);
        let mut sequences = queues.filter_map(|queue| queue.sent.back()?.header.sequence);
        sequences.any(|sequence| sequence.producer == producer)
    }

    /// The latest failure of a partition whose records are being retried.
    pub(super) fn last_error(&self) -> Option<&ProduceError> {
        (self.queues.values()).find_map(|queue| queue.last_error.as_ref())
    }

    /// Whether records wait for a missing topic, and fail at their deadline.
    pub(super) fn awaits_topic(&self) -> bool {
        self.queues.values().any(|queue| {
            queue.ambiguous_since.is_some()
                && !queue.waiting.is_empty()
                && self.policy_of(queue) != Some(UnwritableTopic::Wait)
        })
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let queues = self.queues.values();
        let deadlines = self
            .queues
            .iter()
            .filter_map(|(route, queue)| Some(self.deadline(route, queue)?.0));
        let backoffs = queues.filter_map(|queue| match queue.state {
            State::BackingOff(until) => Some(until),
            _ => self.linger(queue),
        });
        let gatherings = self
            .brokers
            .values()
            .filter_map(|broker| broker.gathers_until);
        deadlines
            .chain(backoffs)
            .chain(gatherings.filter(|end| Some(*end) > self.now))
            .chain(self.parcel_deadline())
            .chain(self.throttled.values().copied())
            .chain(self.lookups.next_timeout(self.now))
            .chain(self.id_requests.awaited_until(self.now))
            .min()
    }

    /// When the oldest call in a queue fails, and its run.
    fn deadline<'a>(&self, route: &Route, queue: &'a Queue) -> Option<(Instant, &'a Run)> {
        // A request in flight runs to its own timeout. If its records expired, the caller would send them again although the
        // broker may be about to acknowledge them.
        if queue.state == State::InFlight {
            return None;
        }
        let not_before = match self.policy_of(queue) {
            Some(UnwritableTopic::Wait) => return None,
            None | Some(UnwritableTopic::Fail)
                if self.sequences.is_plain(&route.topic)
                    && self.calls.values().next()?.reporting == Reporting::PerCall =>
            {
                None
            }
            _ => Some(queue.ambiguous_since?),
        };
        let (run, call) = queue
            .runs()
            .find_map(|run| Some((run, self.calls.get(&run.call)?)))?;
        let start = not_before.map_or(call.enqueued, |since| since.max(call.enqueued));
        Some((start.checked_add(self.config.delivery_timeout)?, run))
    }

    pub(super) fn expire_calls(&mut self, now: Instant) {
        self.expire_parcels(now);
        let expired = |writer: &Self| {
            writer.queues.iter().find_map(|(route, queue)| {
                let (_, run) = writer.deadline(route, queue).filter(|(at, _)| *at <= now)?;
                let error = match queue.last_error.clone() {
                    Some(error) if !error.is_retriable() => error,
                    last => ProduceError::TimedOut {
                        topic: Arc::clone(&route.topic),
                        after: writer.config.delivery_timeout,
                        last: last.map(Box::new),
                    },
                };
                Some((route.clone(), run.first(), error))
            })
        };
        while let Some((route, record, error)) = expired(self) {
            match self.is_rejection(&error) || self.is_parcel(record.0) {
                true => self.fail_queue(now, &route, &error),
                false => self.fail(record, error),
            }
        }
    }

    const fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn routes_where(&self, is_wanted: impl Fn(&Route, &Queue) -> bool) -> Vec<Route> {
        let matching = self
            .queues
            .iter()
            .filter(|(route, queue)| is_wanted(route, queue));
        matching.map(|(route, _)| route.clone()).collect()
    }

    fn queue(&mut self, route: &Route) -> &mut Queue {
        self.queues.entry(route.clone()).or_default()
    }
}

/// The error for a record that must not be sent.
fn invalid(message: &View<'_>) -> Option<ErrorCode> {
    if message.size() > MAX_REQUEST_BYTES {
        Some(ErrorCode::MESSAGE_TOO_LARGE)
    } else if message
        .timestamp
        .is_some_and(|timestamp| timestamp < NO_TIMESTAMP)
    {
        Some(ErrorCode::INVALID_TIMESTAMP)
    } else {
        None
    }
}
