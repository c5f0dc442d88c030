//! Routes records to partitions, sends their batches, and applies deadlines.
//!
//! Each partition has a queue. A transient failure makes the queue back off and look its leader up again.

mod responses;
mod unwritable;
mod watch;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::{Address, ErrorCode, NodeId, Peer, TopicPartition};

use self::unwritable::MissingTopics;
use self::watch::Watch;
use super::batch::{Encoder, Plan};
use super::cluster::Cluster;
use super::queue::{Queue, Route, Run, State};
use super::sequences::{Mode, Sequences};
use super::{Batches, CallId, Effect, Session};
use crate::{Message, ProduceError, ProducerConfig, SendFailure, UnwritableTopic};

/// Above the default `socket.request.max.bytes`, a broker disconnects instead of returning an error.
const MAX_REQUEST_BYTES: usize = 100_000_000;

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// A call that has no result yet.
#[derive(Debug)]
struct Pending {
    unacknowledged: usize,
    enqueued: Instant,
}

/// A Produce request that has no response yet.
#[derive(Debug)]
struct InFlight {
    routes: Vec<Route>,
    sent: Instant,
}

#[derive(Debug)]
pub(crate) struct Writer {
    pub(super) config: ProducerConfig,
    pub(super) cluster: Cluster,
    pub(super) jitter: Jitter,
    pub(super) effects: Vec<Effect>,
    /// The results of calls, until the owner takes them.
    pub(super) results: Vec<(CallId, Result<(), SendFailure>)>,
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
    encoder: Encoder,
    in_flight: BTreeMap<NodeId, InFlight>,
    /// When each throttled broker accepts requests again (KIP-219).
    throttled: BTreeMap<NodeId, Instant>,
    metadata_in_flight: bool,
    producer_id_in_flight: bool,
    /// How often InitProducerId has failed without a stated cause since its last success.
    producer_id_failures: u32,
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
            lost_response: false,
            acknowledged: false,
            met_concurrent: false,
            throttle_time: Duration::ZERO,
            last_throttle: Duration::ZERO,
            watch: None,
            missing_topics: MissingTopics::new(),
            now: None,
            calls: BTreeMap::new(),
            queues: BTreeMap::new(),
            encoder: Encoder::default(),
            in_flight: BTreeMap::new(),
            throttled: BTreeMap::new(),
            metadata_in_flight: false,
            producer_id_in_flight: false,
            producer_id_failures: 0,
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
        if messages.is_empty() {
            return self.results.push((call, Ok(())));
        }
        self.cluster.expire(now, self.config.metadata_max_age);
        let unacknowledged = messages.len();
        self.calls.insert(
            call,
            Pending {
                unacknowledged,
                enqueued: now,
            },
        );
        self.place(call, &Arc::new(messages), 0..unacknowledged);
    }

    /// Ends a call without a result. Its records stay in batches that were sent.
    pub(super) fn withdraw(&mut self, call: CallId) {
        if self.calls.remove(&call).is_some() {
            self.writes_ended(call);
        }
        for queue in self.queues.values_mut() {
            queue.withdraw(call);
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
        call: CallId,
        list: &Arc<Vec<Message>>,
        indices: impl Iterator<Item = usize>,
    ) {
        let mut topics = BTreeMap::<&Arc<str>, BTreeMap<_, VecDeque<_>>>::new();
        let mut invalid_records = Vec::new();
        let mut records = indices.map(|index| (index, &list[index])).peekable();
        while let Some(&(_, Message { topic: name, .. })) = records.peek() {
            // Consecutive records of one topic share the lookups.
            let mut topic = self.cluster.topics.get_mut(name);
            let partitions = topics.entry(name).or_default();
            let is_suspect = |partition| {
                self.watch.as_ref().is_some_and(|watch| {
                    let (topic, partition) = (Arc::clone(name), Some(partition));
                    watch.suspects.contains_key(&Route { topic, partition })
                })
            };
            while let Some((index, message)) = records.next_if(|(_, next)| next.topic == *name) {
                if let Some(code) = invalid(message) {
                    invalid_records.push((index, ProduceError::from_code(name, code, None)));
                    continue;
                }
                let partition = topic
                    .as_mut()
                    .and_then(|topic| topic.partition(message, is_suspect));
                partitions.entry(partition).or_default().push_back(index);
            }
        }
        for (topic, partitions) in topics {
            for (partition, indices) in partitions {
                let (topic, list) = (Arc::clone(topic), Arc::clone(list));
                self.queue(&Route { topic, partition }).insert(Run {
                    call,
                    list,
                    indices,
                });
            }
        }
        for (index, error) in invalid_records {
            self.fail_records(call, std::iter::once(index), &error);
        }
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

    /// Whether all waiting records are known to be for these partitions, which are sorted.
    pub(super) fn is_confined_to(&self, partitions: &[TopicPartition]) -> bool {
        let is_listed = |partition: &TopicPartition| partitions.binary_search(partition).is_ok();
        (self.partitions()).is_some_and(|waiting| waiting.iter().all(is_listed))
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
        let deadlines = queues
            .clone()
            .filter_map(|queue| Some(self.deadline(queue)?.0));
        let backoffs = queues.filter_map(|queue| match queue.state {
            State::BackingOff(until) => Some(until),
            _ => None,
        });
        deadlines
            .chain(backoffs)
            .chain(self.throttled.values().copied())
            .min()
    }

    /// When the oldest call in a queue fails, and its run.
    fn deadline<'a>(&self, queue: &'a Queue) -> Option<(Instant, &'a Run)> {
        // A request in flight runs to its own timeout. If its records expired, the caller would send them again although the
        // broker may be about to acknowledge them.
        if queue.state == State::InFlight {
            return None;
        }
        let not_before = match (self.policy_of(queue), self.sequences.mode) {
            (Some(UnwritableTopic::Wait), _) => return None,
            (None | Some(UnwritableTopic::Fail), Mode::Plain) => None,
            _ => Some(queue.ambiguous_since?),
        };
        let (run, call) = queue
            .runs()
            .find_map(|run| Some((run, self.calls.get(&run.call)?)))?;
        let start = not_before.map_or(call.enqueued, |since| since.max(call.enqueued));
        Some((start.checked_add(self.config.delivery_timeout)?, run))
    }

    pub(super) fn expire_calls(&mut self, now: Instant) {
        let expired = |writer: &Self| {
            writer.queues.iter().find_map(|(route, queue)| {
                let (_, run) = writer.deadline(queue).filter(|(at, _)| *at <= now)?;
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
            match self.is_rejection(&error) {
                true => self.fail_queue(now, &route, &error),
                false => self.fail(record, error),
            }
        }
    }

    /// Sends what each ready queue needs next: a Metadata request, a producer id or its batch.
    pub(super) fn send_requests(&mut self, now: Instant, timestamp: i64) {
        self.tidy_queues(now);
        let is_testing = self.is_testing_suspects();
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (route, _) in self
            .queues
            .iter()
            .filter(|(_, queue)| queue.state == State::Ready)
        {
            let leader = self.cluster.leader(route);
            let is_busy = |(node, _)| {
                self.in_flight.contains_key(&node)
                    || self.throttled.contains_key(&node)
                    || (is_testing && self.suspect(route).is_none())
            };
            if !leader.is_some_and(is_busy) {
                let leader = leader.map(|(node, address)| (node, address.clone()));
                by_leader.entry(leader).or_default().push(route.clone());
            }
        }
        for (leader, routes) in by_leader {
            match leader {
                Some((node, address)) => self.produce(now, node, address, routes, timestamp),
                None => self.request_metadata(routes),
            }
        }
    }

    /// Ends backoffs, abandons batches that no call waits for, and drops empty queues.
    fn tidy_queues(&mut self, now: Instant) {
        self.queues.retain(|route, queue| {
            match queue.state {
                State::InFlight => return true,
                State::BackingOff(until) if until <= now => queue.state = State::Ready,
                _ => {}
            }
            let abandoned = queue.batch.take_if(|batch| {
                !batch
                    .runs
                    .iter()
                    .any(|run| self.calls.contains_key(&run.call))
            });
            if let Some(sequence) = abandoned.and_then(|batch| batch.sequence) {
                self.sequences.bump_epoch(route, sequence);
            }
            !queue.is_empty()
        });
    }

    fn produce(
        &mut self,
        now: Instant,
        node: NodeId,
        address: Address,
        mut routes: Vec<Route>,
        timestamp: i64,
    ) {
        let transaction = match (self.sequences.mode, &self.config.transactions) {
            (Mode::Transactional(Some(session)), Some(config)) => {
                Some((Arc::clone(&config.id), session.protocol))
            }
            (Mode::Transactional(_), _) => return,
            (Mode::Plain | Mode::Idempotent(_), _) => None,
        };
        if routes.iter().any(|route| self.lacks_producer_id(route)) {
            if !std::mem::replace(&mut self.producer_id_in_flight, true) {
                let node = Some(node.0);
                self.effects
                    .push(Effect::RequestProducerId(Peer { node, address }));
            }
            return;
        }
        // Oldest first, so that a busy partition cannot fill every request.
        routes.sort_by_cached_key(|route| self.queues[route].runs().next().map(Run::first));
        let mut room = self.config.max_request_size.min(MAX_REQUEST_BYTES);
        let mut partitions = Vec::new();
        for route in routes {
            let is_suspect = self.suspect(&route).is_some();
            let (Some(queue), Some(topic), Some(partition)) = (
                self.queues.get_mut(&route),
                self.cluster.topics.get_mut(&route.topic),
                route.topic_partition(),
            ) else {
                continue;
            };
            let first = queue.waiting.front().and_then(|run| run.messages().next());
            let least = match &queue.batch {
                Some(batch) => batch.bytes.len(),
                None => record_batch::encode::HEADER_BYTES + first.map_or(0, Message::size),
            };
            if least > room && !partitions.is_empty() {
                continue;
            }
            let max_records = if is_suspect { 1 } else { queue.max_records() };
            let batch = queue.batch.get_or_insert_with(|| {
                topic.batch_built(&route);
                let plan = Plan {
                    max_bytes: topic.batch_size.min(room),
                    max_records,
                    timestamp,
                    compression: self.config.compression,
                    sequence: self.sequences.next(&route),
                    is_transactional: transaction.is_some(),
                };
                self.encoder.encode(&mut queue.waiting, &plan)
            });
            room = room.saturating_sub(batch.bytes.len());
            partitions.push((partition, batch.bytes.clone()));
            queue.state = State::InFlight;
            let request = self.in_flight.entry(node).or_insert_with(|| InFlight {
                routes: Vec::new(),
                sent: now,
            });
            request.routes.push(route);
        }
        self.effects.push(Effect::Produce(
            node,
            address,
            Batches {
                partitions,
                transaction,
            },
        ));
    }

    fn lacks_producer_id(&self, route: &Route) -> bool {
        self.sequences.mode == Mode::Idempotent(None) && self.sequences.next(route).is_none()
    }

    fn request_metadata(&mut self, routes: Vec<Route>) {
        if !self.metadata_in_flight
            && let Some(peer) = self.next_peer()
        {
            self.metadata_in_flight = true;
            for route in &routes {
                self.queue(route).state = State::AwaitingMetadata;
            }
            let topics = routes.into_iter().map(|route| route.topic).collect();
            self.effects.push(Effect::RequestMetadata(peer, topics));
        }
    }

    /// The broker for the next lookup.
    pub(super) fn next_peer(&mut self) -> Option<Peer> {
        self.cluster.next_peer(&self.config.bootstrap)
    }

    /// Whether a lookup that has failed `failures` times before has now tried every broker. One misconfigured broker must not
    /// fail a call.
    pub(super) fn tried_all_peers(&self, failures: u32) -> bool {
        failures as usize + 1 >= self.cluster.brokers.len() + self.config.bootstrap.len()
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
fn invalid(message: &Message) -> Option<ErrorCode> {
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
