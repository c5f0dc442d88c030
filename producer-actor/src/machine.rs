//! The producer's state machine: routing, batching, retries and deadlines. It has no clock and does no I/O.
//!
//! Each partition has a queue. A transient failure makes the queue back off and look its leader up again.
//!
//! # Inputs
//!
//! Each input is a method of [`ProducerMachine`].
//!
//! - From the application: `enqueue` and `cancel`.
//! - From the metadata actor: `set_brokers`.
//! - From the shell: the results of requests (`metadata_received` and `produced`).
//!
//! # Effects
//!
//! [`ProducerMachine::advance`] returns the effects. An [`Effect`] is a request to send, the result of a send, or a
//! failure to log. At most one Metadata request is in flight, and at most one Produce request per broker. Each send
//! gets one [`Effect::Complete`], unless it is cancelled.
//!
//! # The caller must
//!
//! - Pass increasing ids to `enqueue`, because they determine the order of a partition's records.
//! - Call `advance` after each input and at [`ProducerMachine::next_timeout`], and perform its effects.
//! - Report the result of every request once, including failures and timeouts: `RequestMetadata` to
//!   `metadata_received`, and `Produce` to `produced`. The machine does not time requests out.

mod cluster;
mod queue;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::{Address, ErrorCode, NodeId, Peer, TopicPartition};
use kafka_wire::WireError;

use self::cluster::Cluster;
pub(crate) use self::cluster::Leaders;
use self::queue::{Pending, Queue, Route, State};
use crate::{Message, ProduceError, ProducerConfig};

/// Above the default `socket.request.max.bytes`, a broker disconnects instead of returning an error.
const MAX_RECORD_BYTES: usize = 100_000_000;

/// Identifies a send. Ids increase in send order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SendId(pub(crate) u64);

pub(crate) type Batches = BTreeMap<TopicPartition, Vec<Message>>;

#[derive(Debug)]
pub(crate) enum Effect {
    /// Ends with [`ProducerMachine::metadata_received`].
    RequestMetadata(Peer, BTreeSet<Arc<str>>),
    /// Ends with [`ProducerMachine::produced`].
    Produce(NodeId, Address, Batches),
    Complete(SendId, Result<(), ProduceError>),
    /// The first of a series of failures, for the log.
    Retrying(ProduceError),
}

/// A Metadata response.
#[derive(Debug)]
pub(crate) struct Metadata {
    pub(crate) brokers: BTreeMap<NodeId, Address>,
    pub(crate) topics: BTreeMap<Arc<str>, Result<Leaders, ErrorCode>>,
}

/// A Produce response.
#[derive(Debug)]
pub(crate) struct Produced {
    pub(crate) partitions: BTreeMap<TopicPartition, Result<(), ProduceError>>,
    pub(crate) throttle: Duration,
}

#[derive(Debug)]
pub(crate) struct ProducerMachine {
    config: ProducerConfig,
    cluster: Cluster,
    queues: BTreeMap<Route, Queue>,
    in_flight: BTreeMap<NodeId, Vec<(TopicPartition, Vec<SendId>)>>,
    /// When each throttled broker accepts requests again (KIP-219).
    throttled: BTreeMap<NodeId, Instant>,
    metadata_in_flight: bool,
    jitter: Jitter,
    effects: Vec<Effect>,
}

impl ProducerMachine {
    pub(crate) fn new(config: ProducerConfig, seed: u64) -> Self {
        Self {
            config,
            cluster: Cluster::default(),
            queues: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            throttled: BTreeMap::new(),
            metadata_in_flight: false,
            jitter: Jitter::new(seed),
            effects: Vec::new(),
        }
    }

    pub(crate) const fn config(&self) -> &ProducerConfig {
        &self.config
    }

    pub(crate) fn enqueue(&mut self, now: Instant, id: SendId, message: Message) {
        if message.size() > MAX_RECORD_BYTES {
            let error = ProduceError::from_code(&message.topic, ErrorCode::MESSAGE_TOO_LARGE, None);
            return self.effects.push(Effect::Complete(id, Err(error)));
        }
        self.cluster.expire(now, self.config.metadata_max_age);
        self.place(
            id,
            Pending {
                message,
                enqueued: now,
                batch_limit: usize::MAX,
            },
        );
    }

    pub(crate) fn cancel(&mut self, id: SendId) {
        for queue in self.queues.values_mut() {
            queue.records.remove(&id);
        }
    }

    pub(crate) fn set_brokers(&mut self, brokers: BTreeMap<NodeId, Address>) {
        if !brokers.is_empty() {
            self.cluster.brokers = brokers;
        }
    }

    pub(crate) fn metadata_received(
        &mut self,
        now: Instant,
        response: Result<Metadata, WireError>,
    ) {
        self.metadata_in_flight = false;
        let waiting = self.routes_in(State::AwaitingMetadata);
        let metadata = match response {
            Ok(metadata) => metadata,
            Err(error) => return self.metadata_failed(now, &waiting, &error),
        };
        self.set_brokers(metadata.brokers);
        let mut errors = BTreeMap::new();
        for (topic, leaders) in metadata.topics {
            match leaders {
                Ok(leaders) => {
                    self.cluster.set_leaders(now, &topic, leaders);
                    self.reroute(&topic);
                }
                Err(code) => {
                    errors.insert(topic, code);
                }
            }
        }
        for route in waiting {
            if self.cluster.leader(&route).is_some() || self.queue(&route).records.is_empty() {
                self.queue(&route).state = State::Ready;
                continue;
            }
            let code = errors
                .get(&route.topic)
                .unwrap_or(&ErrorCode::LEADER_NOT_AVAILABLE);
            match ProduceError::from_code(&route.topic, *code, None) {
                error if error.is_transient() => self.back_off(now, &route, error),
                error => self.fail_queue(&route, &error),
            }
        }
    }

    fn metadata_failed(&mut self, now: Instant, waiting: &[Route], source: &WireError) {
        // One misconfigured broker must not fail the records.
        let peers = self.cluster.brokers.len() + self.config.bootstrap.len();
        for route in waiting {
            let error = ProduceError::from_wire(&route.topic, source);
            if error.is_transient() || self.queue(route).failures as usize + 1 < peers {
                self.back_off(now, route, error);
            } else {
                self.fail_queue(route, &error);
            }
        }
    }

    pub(crate) fn produced(
        &mut self,
        now: Instant,
        node: NodeId,
        mut response: Result<Produced, WireError>,
    ) {
        if let Ok(produced) = &response {
            self.throttled.insert(node, now + produced.throttle);
        }
        if let Some(peer) = response.as_ref().err().and_then(WireError::peer) {
            self.cluster.avoid(peer);
        }
        for (partition, ids) in self.in_flight.remove(&node).unwrap_or_default() {
            let topic = partition.shared_topic();
            let result = match &mut response {
                Ok(produced) => produced.partitions.remove(&partition).unwrap_or_else(|| {
                    let reason = Some("the response omits the partition");
                    Err(ProduceError::from_code(
                        &topic,
                        ErrorCode::UNKNOWN_SERVER_ERROR,
                        reason,
                    ))
                }),
                Err(source) => Err(ProduceError::from_wire(&topic, source)),
            };
            let partition = Some(partition.partition());
            self.settle(now, &Route { topic, partition }, &ids, result);
        }
    }

    /// Applies the result of one batch. Some of its records may have been cancelled.
    fn settle(
        &mut self,
        now: Instant,
        route: &Route,
        ids: &[SendId],
        result: Result<(), ProduceError>,
    ) {
        let Some(queue) = self.queues.get_mut(route) else {
            return;
        };
        queue.state = State::Ready;
        match result {
            Err(error) if error.is_caused_by_record() && ids.len() > 1 => {
                for id in ids {
                    if let Some(pending) = queue.records.get_mut(id) {
                        pending.batch_limit = ids.len() / 2;
                    }
                }
            }
            Err(error) if error.is_transient() && !error.is_caused_by_record() => {
                self.back_off(now, route, error)
            }
            result => {
                (queue.failures, queue.last_error) = (0, None);
                for id in ids {
                    if queue.records.remove(id).is_some() {
                        self.effects.push(Effect::Complete(*id, result.clone()));
                    }
                }
                if matches!(result, Err(ProduceError::Connection { .. })) {
                    self.cluster.forget_leader(route);
                }
            }
        }
    }

    /// Returns what the shell must do. Call it after every event, and at [`next_timeout`](Self::next_timeout).
    pub(crate) fn advance(&mut self, now: Instant) -> Vec<Effect> {
        self.expire_records(now);
        self.throttled.retain(|_, until| now < *until);
        self.queues.retain(|_, queue| {
            if matches!(queue.state, State::BackingOff(until) if until <= now) {
                queue.state = State::Ready;
            }
            !queue.records.is_empty() || queue.state == State::InFlight
        });
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for route in self.routes_in(State::Ready) {
            let leader = self
                .cluster
                .leader(&route)
                .map(|(node, address)| (node, address.clone()));
            by_leader.entry(leader).or_default().push(route);
        }
        for (leader, routes) in by_leader {
            match leader {
                Some((node, address)) => self.produce(node, address, routes),
                None => self.request_metadata(routes),
            }
        }
        std::mem::take(&mut self.effects)
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let oldest = self
            .queues
            .values()
            .filter(|queue| queue.can_expire())
            .filter_map(|queue| queue.records.values().next());
        let deadlines =
            oldest.filter_map(|pending| pending.enqueued.checked_add(self.config.delivery_timeout));
        let backoffs = self.queues.values().filter_map(|queue| match queue.state {
            State::BackingOff(until) => Some(until),
            _ => None,
        });
        deadlines
            .chain(backoffs)
            .chain(self.throttled.values().copied())
            .min()
    }

    fn expire_records(&mut self, now: Instant) {
        let after = self.config.delivery_timeout;
        for queue in self.queues.values_mut().filter(|queue| queue.can_expire()) {
            while let Some(oldest) = queue.records.first_entry()
                && now - oldest.get().enqueued >= after
            {
                let (id, pending) = oldest.remove_entry();
                let error = match queue.last_error.clone() {
                    Some(error) if !error.is_retriable() => error,
                    last => ProduceError::TimedOut {
                        topic: pending.message.topic,
                        after,
                        last: last.map(Box::new),
                    },
                };
                self.effects.push(Effect::Complete(id, Err(error)));
            }
        }
    }

    fn produce(&mut self, node: NodeId, address: Address, mut routes: Vec<Route>) {
        if self.in_flight.contains_key(&node) || self.throttled.contains_key(&node) {
            return;
        }
        // Oldest first, so that a busy partition cannot fill every request.
        routes.sort_by_key(|route| self.queues[route].records.keys().next());
        let (mut batches, mut bytes) = (Batches::new(), 0);
        for route in routes {
            let queue = self.queue(&route);
            let (ids, messages): (Vec<_>, Vec<_>) =
                queue.next_batch(&mut bytes).into_iter().unzip();
            if let Some(index) = route.partition
                && !ids.is_empty()
            {
                queue.state = State::InFlight;
                let partition = TopicPartition::new(route.topic, index);
                batches.insert(partition.clone(), messages);
                self.in_flight
                    .entry(node)
                    .or_default()
                    .push((partition, ids));
            }
        }
        self.effects.push(Effect::Produce(node, address, batches));
    }

    fn request_metadata(&mut self, routes: Vec<Route>) {
        if !self.metadata_in_flight
            && let Some(peer) = self.cluster.next_peer(&self.config.bootstrap)
        {
            self.metadata_in_flight = true;
            for route in &routes {
                self.queue(route).state = State::AwaitingMetadata;
            }
            let topics = routes.into_iter().map(|route| route.topic).collect();
            self.effects.push(Effect::RequestMetadata(peer, topics));
        }
    }

    /// Distributes a topic's waiting records over its current partitions.
    fn reroute(&mut self, topic: &Arc<str>) {
        let queues = self.queues.iter_mut();
        let waiting =
            queues.filter(|(route, queue)| route.topic == *topic && queue.state != State::InFlight);
        let records: Vec<_> = waiting
            .flat_map(|(_, queue)| std::mem::take(&mut queue.records))
            .collect();
        for (id, pending) in records {
            self.place(id, pending);
        }
    }

    fn place(&mut self, id: SendId, pending: Pending) {
        let route = self.cluster.route(&pending.message);
        self.queue(&route).records.insert(id, pending);
    }

    fn back_off(&mut self, now: Instant, route: &Route, error: ProduceError) {
        self.cluster.forget_leader(route);
        let Some(queue) = self.queues.get_mut(route) else {
            return;
        };
        if queue.failures == 0 {
            self.effects.push(Effect::Retrying(error.clone()));
        }
        queue.state =
            State::BackingOff(now + self.config.retry.delay(queue.failures, self.jitter.next()));
        queue.failures = queue.failures.saturating_add(1);
        queue.last_error = Some(error);
    }

    fn fail_queue(&mut self, route: &Route, error: &ProduceError) {
        let ids = self
            .queues
            .remove(route)
            .unwrap_or_default()
            .records
            .into_keys();
        self.effects
            .extend(ids.map(|id| Effect::Complete(id, Err(error.clone()))));
    }

    fn routes_in(&self, state: State) -> Vec<Route> {
        let matching = self.queues.iter().filter(|(_, queue)| queue.state == state);
        matching.map(|(route, _)| route.clone()).collect()
    }

    fn queue(&mut self, route: &Route) -> &mut Queue {
        self.queues.entry(route.clone()).or_default()
    }
}
