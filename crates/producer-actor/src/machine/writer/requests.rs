//! Decides which batches go to which broker, and when.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use kafka_types::{Address, NodeId};
use record_batch::encode::HEADER_BYTES;

use super::{MAX_REQUEST_BYTES, Writer};
use crate::machine::batch::{Batch, Fate, Header};
use crate::machine::brokers::InFlight;
use crate::machine::queue::{Queue, Route, Run, State};
use crate::machine::sequences::Mode;
use crate::machine::{Batches, Effect};

/// A broker recognizes a retry only among a partition's last five batches.
const MAX_IN_FLIGHT: usize = 5;

impl Writer {
    /// Sends what each queue needs next: a Metadata request, a connection, a producer id or its batches.
    pub(in crate::machine) fn send_requests(
        &mut self,
        now: Instant,
        timestamp: i64,
        is_open: &dyn Fn(&Address) -> bool,
    ) {
        self.tidy_queues(now);
        let is_testing = self.is_testing_suspects();
        let (mut by_leader, mut leaderless) = (BTreeMap::<_, (Address, Vec<_>)>::new(), Vec::new());
        for (route, queue) in &self.queues {
            match self.cluster.leader(route) {
                None if queue.state == State::Ready => leaderless.push(route.clone()),
                Some((node, address))
                    if self.has_room(node)
                        && self.has_batch(route, queue, node)
                        && !(is_testing && self.suspect(route).is_none()) =>
                {
                    by_leader
                        .entry(node)
                        .or_insert_with(|| (address.clone(), Vec::new()))
                        .1
                        .push(route.clone());
                }
                _ => {}
            }
        }
        for (node, (address, routes)) in by_leader {
            let broker = self.brokers.entry(node).or_default();
            if is_open(&address) {
                self.produce(now, node, address, routes, timestamp);
            } else if broker.in_flight.is_empty() {
                broker.connecting_since = Some(now);
                self.effects.push(Effect::Connect(node, address));
            }
        }
        self.request_metadata(now, &leaderless);
    }

    /// Ends backoffs, abandons batches that no call waits for, and drops empty queues.
    fn tidy_queues(&mut self, now: Instant) {
        self.proofs.expire(now);
        let is_in_use = |topic: &str| self.cluster.topics.contains_key(topic);
        self.sequences.refusals.expire(now, is_in_use);
        self.queues.retain(|route, queue| {
            match queue.state {
                State::InFlight => return true,
                State::BackingOff(until) if until <= now => queue.state = State::Ready,
                _ => {}
            }
            // A later batch can be written only after the earlier ones, so they are abandoned together.
            if !queue
                .sent
                .iter()
                .flat_map(|batch| &batch.runs)
                .any(|run| self.calls.contains_key(&run.call))
            {
                let sequence = queue.sent.drain(..).find_map(|batch| batch.header.sequence);
                if let Some(sequence) = sequence.or(queue.abandoned.take()) {
                    self.sequences.bump_epoch(route, sequence);
                }
            }
            while let Some(batch) = queue.sent.pop_front_if(|batch| batch.fate == Fate::Written) {
                if let Some(sequence) = batch.header.sequence {
                    self.sequences.acknowledged(route, sequence, batch.records);
                }
            }
            self.proofs.carry_over(now, route, queue);
            !queue.is_empty()
        });
    }

    fn has_room(&self, node: NodeId) -> bool {
        let limit = match self.sequences.mode {
            Mode::Plain | Mode::Idempotent(None) => 1,
            _ => self.config.max_in_flight.clamp(1, MAX_IN_FLIGHT),
        };
        !self.throttled.contains_key(&node)
            && self.brokers.get(&node).is_none_or(|broker| {
                broker.connecting_since.is_none() && broker.in_flight.len() < limit
            })
    }

    fn has_batch(&self, route: &Route, queue: &Queue, leader: NodeId) -> bool {
        match queue.state {
            _ if !self.is_in_scope(route) || self.linger(queue).is_some() => false,
            State::Ready => true,
            State::InFlight => {
                queue.can_pipeline(leader, self.sequences.next(route).map(|next| next.producer))
            }
            State::AwaitingMetadata | State::BackingOff(_) => false,
        }
    }

    /// The size of the broker's next request; `None` if its records should wait for a response, and fill their batches meanwhile.
    fn request_size(&self, now: Instant, node: NodeId, routes: &[Route]) -> Option<usize> {
        let broker = self
            .brokers
            .get(&node)
            .filter(|_| self.has_room(node) && !routes.is_empty())?;
        let limit = self
            .config
            .max_request_size
            .min(broker.request_limit.unwrap_or(MAX_REQUEST_BYTES));
        let waiting: usize = routes
            .iter()
            .map(|route| self.queues[route].waiting.bytes())
            .sum();
        // A request has one batch per partition, and a topic may accept only smaller batches than the configured size.
        let topics = routes
            .iter()
            .filter_map(|route| self.cluster.topics.get(&route.topic));
        let most = topics.fold(0, |sum, topic| topic.batch_size.saturating_add(sum));
        let full = self.config.batch_size.min(limit).min(most.max(1));
        if broker.in_flight.is_empty() {
            return (waiting >= full || broker.gathers_until <= Some(now)).then_some(limit);
        }
        // An abort cannot withdraw requests, so a long queue at the broker would use up the next transaction's time too.
        let timeout = self
            .config
            .transactions
            .as_ref()
            .map_or(self.config.request_timeout, |config| config.timeout);
        if broker.latency * MAX_IN_FLIGHT as u32 > timeout / 4 {
            return None;
        }
        let in_flight = self
            .brokers
            .values()
            .flat_map(|broker| broker.in_flight.iter().skip(1));
        let free = self
            .config
            .max_in_flight_bytes
            .saturating_sub(in_flight.map(|request| request.bytes).sum());
        let is_worthwhile = waiting >= full || broker.is_distant(self.lookups.round_trip());
        (is_worthwhile && free >= waiting.min(full)).then_some(limit.min(free))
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
            return self.request_producer_id(now, node);
        }
        while let Some(size) = self.request_size(now, node, &routes) {
            // Oldest first, so that a busy partition cannot fill every request.
            routes.sort_by_cached_key(|route| self.queues[route].runs().next().map(Run::first));
            let (id, mut partitions) = (self.next_request(), Vec::new());
            let mut request = InFlight {
                id,
                routes: Vec::new(),
                sent: now,
                bytes: 0,
                response: None,
            };
            for route in &routes {
                if let Some(partition) = route.topic_partition()
                    && let Some(bytes) = self.next_batch(
                        route,
                        size.saturating_sub(request.bytes),
                        partitions.is_empty(),
                        timestamp,
                    )
                {
                    request.bytes += bytes.len();
                    request.routes.push(route.clone());
                    partitions.push((partition, bytes));
                }
            }
            self.brokers
                .entry(node)
                .or_default()
                .in_flight
                .push_back(request);
            self.effects.push(Effect::Produce(
                id,
                node,
                address.clone(),
                Batches {
                    partitions,
                    transaction: transaction.clone(),
                },
            ));
            routes.retain(|route| self.has_batch(route, &self.queues[route], node));
        }
    }

    /// Transmits the partition's next batch, if it fits into `room` or is the first of its request.
    fn next_batch(
        &mut self,
        route: &Route,
        room: usize,
        is_first: bool,
        timestamp: i64,
    ) -> Option<Bytes> {
        let is_suspect = self.suspect(route).is_some();
        let (queue, topic) = (
            self.queues.get_mut(route)?,
            self.cluster.topics.get_mut(&route.topic)?,
        );
        let index = queue.round.transmitted;
        let least = match queue.sent.get(index) {
            Some(retried) => retried.size,
            None => HEADER_BYTES + queue.waiting.front()?.records().next()?.size(),
        };
        if least > room && !is_first {
            return None;
        }
        if index == queue.sent.len() {
            topic.batch_built(route);
            let header = Header {
                timestamp,
                compression: self.config.compression,
                sequence: queue
                    .sent
                    .back()
                    .map_or(self.sequences.next(route), Batch::next_sequence),
                is_transactional: self.config.transactions.is_some(),
                topic_id: topic.id,
            };
            let max_records = if is_suspect { 1 } else { queue.max_records() };
            queue.sent.push_back(Batch::take(
                &mut queue.waiting,
                topic.batch_size.min(room),
                max_records,
                header,
            ));
        }
        self.latest_sent.extend(
            queue.sent[index]
                .runs
                .last()
                .map(|run| (route.clone(), run.call)),
        );
        (queue.state, queue.round.transmitted) = (State::InFlight, index + 1);
        let bytes = queue.sent[index].encode();
        self.totals.batches += 1;
        self.totals.batch_bytes += bytes.len() as u64;
        Some(bytes)
    }
}
