//! What the writer needs before it can send a batch: the leader and a connection.
//!
//! A *lookup* is a Metadata request. If it gets no response in time, a *failover* replaces it with
//! one to another broker. A queue's *pipeline* has its batches that are in flight or *in doubt*,
//! which means that the broker may have appended them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::RoundTrip;
use kafka_types::{Address, ErrorCode, NodeId, Peer};
use kafka_wire::WireError;

use super::Writer;
use crate::machine::batch::Run;
use crate::machine::queue::{Queue, QueueId, QueueState};
use crate::machine::{Effect, Leaders, Metadata, RequestId, Wire};
use crate::{Outcome, Placement, ProduceError, UnwritableTopic};

/// After this time without a Metadata response, another broker is tried too. It doubles each time,
/// for the sake of slow links.
const FAILOVER: Duration = Duration::from_secs(1);
const MAX_FAILOVER_DOUBLINGS: u32 = 6;

#[derive(Debug, Default)]
pub(super) struct Lookups {
    /// The requests without a result, including replaced ones, with their brokers and the times at
    /// which they were sent.
    in_flight: BTreeMap<RequestId, (Address, Instant)>,
    /// The request whose response counts, and when another one replaces it.
    current: Option<(RequestId, Instant)>,
    /// How many requests in a row have been replaced for lack of a response.
    failovers: u32,
    /// The latency of a response that came after its request had been replaced, while no other
    /// broker had responded. That broker may be the only one, so the next request waits for twice
    /// as long.
    late_response: Duration,
    /// The topics to refresh. Their known leaders stay in use meanwhile.
    stale: BTreeSet<Arc<str>>,
    /// The stale topics that the current request includes.
    refreshing: BTreeSet<Arc<str>>,
    /// When the latest lookup ended.
    ended: Option<Instant>,
    /// The jitter of every backoff until the next lookup ends, so that partitions that fail
    /// together are retried together.
    pub(super) jitter: u64,
    /// When the next lookup may be sent, while one waits for that.
    pub(super) due: Option<Instant>,
    /// Lookups and new connections provide the samples, so the shortest is an upper bound on the
    /// network's round trip.
    pub(super) round_trip: RoundTrip,
}

impl Lookups {
    /// When the current Metadata request is replaced by one to another broker.
    pub(super) fn failover(&self) -> Option<Instant> {
        self.current.map(|(_, at)| at)
    }

    /// How long a lookup waits for one broker before it tries another too.
    pub(super) fn failover_time(&self) -> Duration {
        FAILOVER.max(2 * self.round_trip.shortest())
    }

    fn awaits(&self, peer: &Peer) -> bool {
        self.in_flight
            .values()
            .any(|(address, _)| *address == peer.address)
    }
}

impl Writer {
    /// Refreshes the old metadata of topics that have records, and forgets the topics that have had
    /// none for `metadata.max.age.ms`. Refreshing an unused topic could create it again after its
    /// deletion.
    pub(super) fn expire_topics(&mut self) {
        let now = self.now;
        let max_age = self.config.metadata_max_age;
        self.cluster.topics.retain(|name, topic| {
            let has_records = self.queues.has_topic(name);
            if has_records && now - topic.updated > max_age {
                topic.updated = now;
                self.lookups.stale.insert(Arc::clone(name));
            }
            let is_in_use = has_records || now - topic.used < max_age;
            // A waiting sender must no longer be in the line of a partition.
            if !is_in_use {
                self.effects.push(Effect::Repartitioned(Arc::clone(name)));
            }
            is_in_use
        });
    }

    /// Sends a Metadata request if a queue lacks its leader or a topic is stale, or if the current
    /// request has had no response for too long.
    pub(super) fn request_metadata(&mut self) {
        let waiting = self.queues.select(|queue| match queue.state {
            QueueState::Ready => queue.is_ready() && self.leader(queue).is_none(),
            QueueState::AwaitingMetadata => true,
            QueueState::BackingOff(_) => false,
        });
        let due = waiting
            .iter()
            .map(|id| self.lookup_due(&self.queues[*id]))
            .min();
        self.lookups.due = due.filter(|due| self.now < *due);
        let is_due = due.is_some_and(|due| due <= self.now) || !self.lookups.stale.is_empty();
        let is_free = |peer: &Peer| !self.lookups.awaits(peer);
        let peer = match self.lookups.current {
            None if !is_due => None,
            None => self.next_peer(),
            Some((_, failover)) if self.now < failover => None,
            // The current request is overdue. Only a broker that has no lookup pending can replace
            // it.
            Some(_) => self.cluster.next_peer(&self.config.bootstrap, is_free),
        };
        let Some(peer) = peer else { return };
        let id = self.request_id();
        let lookups = &mut self.lookups;
        // A request also includes the stale topics of the one that it replaces.
        lookups.refreshing.append(&mut lookups.stale);
        let mut topics = lookups.refreshing.clone();
        for id in waiting {
            self.queues[id].state = QueueState::AwaitingMetadata;
            topics.insert(Arc::clone(&self.queues[id].destination.topic));
        }
        if lookups.current.is_some() {
            lookups.failovers += 1;
        } else {
            lookups.failovers = 0;
        }
        let doublings = lookups.failovers.min(MAX_FAILOVER_DOUBLINGS);
        let timeout = lookups.failover_time() * (1 << doublings);
        let timeout = timeout.max(2 * lookups.late_response);
        lookups.current = Some((id, self.now + timeout));
        lookups
            .in_flight
            .insert(id, (peer.address.clone(), self.now));
        self.effects.push(Effect::RequestMetadata(id, peer, topics));
    }

    /// When a lookup may be sent for this queue. As in Java, all backoffs count from the latest
    /// lookup, so that the number of requests does not grow with the number of failing partitions.
    /// The first lookup of a topic does not wait.
    fn lookup_due(&self, queue: &Queue) -> Instant {
        let is_new = queue.failures == 0 && self.cluster.count(&queue.destination.topic).is_none();
        match self.lookups.ended {
            Some(ended) if !is_new => ended + self.backoff(queue.failures.saturating_sub(1)),
            _ => self.now,
        }
    }

    /// The broker for the next lookup. One that seems silent is chosen only if there is no other.
    pub(in crate::machine) fn next_peer(&mut self) -> Option<Peer> {
        let silent = self
            .brokers
            .iter()
            .filter(|(_, broker)| {
                broker
                    .busy_since()
                    .is_some_and(|at| self.now - at > FAILOVER)
            })
            .filter_map(|(node, _)| self.cluster.brokers.get(node).cloned());
        let silent = BTreeSet::from_iter(silent);
        let bootstrap = &self.config.bootstrap;
        let is_free = |peer: &Peer| !self.lookups.awaits(peer) && !silent.contains(&peer.address);
        let responsive = self.cluster.next_peer(bootstrap, is_free);
        responsive.or_else(|| self.cluster.next_peer(bootstrap, |_| true))
    }

    /// Whether a lookup that has failed `failures` times before has now tried every broker. One
    /// misconfigured broker must not fail a call.
    pub(in crate::machine) fn tried_all_peers(&self, failures: u32) -> bool {
        failures as usize + 1 >= self.cluster.brokers.len() + self.config.bootstrap.len()
    }

    /// Handles the result of a connection attempt. A failure counts for each partition that the
    /// broker leads.
    pub(crate) fn connected(&mut self, node: NodeId, result: Wire<()>) {
        let broker = self.brokers.entry(node).or_default();
        let since = broker.connecting_since.take().unwrap_or(self.now);
        let Err(source) = result else {
            self.lookups.round_trip.observe(self.now - since);
            return;
        };
        broker.failed_at = Some(self.now);
        let needs_broker =
            |queue: &Queue| !queue.pipeline.is_in_flight() && self.leader(queue) == Some(node);
        for id in self.queues.select(needs_broker) {
            let queue = &self.queues[id];
            // A queue that is backing off then joins the next lookup, instead of opening another
            // connection at its own time.
            self.cluster.replace_leader(&queue.destination, None);
            if queue.is_ready() {
                let error = ProduceError::from_wire(&queue.destination.topic, &source);
                self.retry_or_fail(id, error);
            }
        }
    }

    /// Stores the brokers and leaders of a response. Each queue that has waited for it becomes
    /// ready, backs off or fails.
    pub(crate) fn metadata_received(&mut self, id: RequestId, response: Wire<Metadata>) {
        let lookups = &mut self.lookups;
        let request = lookups.in_flight.remove(&id);
        if let Some((_, sent)) = request
            && response.is_ok()
        {
            lookups.round_trip.observe(self.now - sent);
            // The success of the current request resets this value below.
            if self.cluster.awaits_lookup() {
                lookups.late_response = self.now - sent;
            }
        }
        let is_current = lookups.current.is_some_and(|(current, _)| current == id);
        // The request has been replaced, and the queues wait for the later one.
        if !is_current {
            return;
        }
        lookups.current = None;
        lookups.refreshing.clear();
        lookups.ended = Some(self.now);
        lookups.jitter = self.jitter.next();
        let waiting = self
            .queues
            .select(|it| it.state == QueueState::AwaitingMetadata);
        let Metadata { brokers, topics } = match response {
            Ok(metadata) => metadata,
            Err(error) => return self.lookup_failed(&waiting, &error),
        };
        self.lookups.late_response = Duration::ZERO;
        // A broker that is starting lists no brokers.
        if !brokers.is_empty() {
            self.cluster.lookup_succeeded();
        }
        self.cluster.set_brokers(brokers);
        for (topic, leaders) in &topics {
            match leaders {
                Ok(leaders) => self.topic_described(topic, leaders),
                Err(_) => self.forget_topic(topic),
            }
        }
        for id in waiting {
            let queue = &self.queues[id];
            let to = &queue.destination;
            if self.leader(queue).is_some() || queue.is_empty() {
                self.queues[id].state = QueueState::Ready;
                continue;
            }
            let code = match (topics.get(&to.topic), self.missing_partition(queue)) {
                (Some(Err(code)), _) => *code,
                // The topic lacks the partition. `topic_described` has failed the records that may
                // not wait for it to appear.
                (_, Some(error)) if queue.pipeline.is_empty() => {
                    self.back_off(id, error);
                    continue;
                }
                // The missing partition has batches in flight or in doubt, and is treated like a
                // missing topic.
                (_, Some(_)) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                (_, None) => ErrorCode::LEADER_NOT_AVAILABLE,
            };
            self.retry_or_fail(id, ProduceError::from_code(&to.topic, code, None));
        }
    }

    /// Drops a topic's metadata, so that its next record looks it up again.
    pub(in crate::machine) fn forget_topic(&mut self, topic: &str) {
        if let Some((name, _)) = self.cluster.topics.remove_entry(topic) {
            self.effects.push(Effect::Repartitioned(name));
        }
    }

    /// The error for a partition that its topic does not have.
    fn missing_partition(&self, queue: &Queue) -> Option<ProduceError> {
        let to = &queue.destination;
        let topic = Arc::clone(&to.topic);
        let partition = to.partition?;
        let is_missing = self.cluster.topics.contains_key(&topic) && !self.cluster.has(to);
        is_missing.then_some(ProduceError::UnknownPartition { topic, partition })
    }

    /// Handles a Metadata or InitProducerId request that got no response. The `waiting` queues fail
    /// only at a permanent error, and only once every broker has been tried.
    pub(super) fn lookup_failed(&mut self, waiting: &[QueueId], source: &WireError) {
        for id in waiting.iter().copied() {
            let queue = &self.queues[id];
            let to = &queue.destination;
            let error = ProduceError::from_wire(&to.topic, source);
            // The attempts of earlier transactions count too, because each abort empties the queue.
            let earlier = self.suspects.get(to).map_or(0, |suspect| suspect.failures);
            let failures = queue.failures.saturating_add(earlier);
            if error.is_transient() || !self.tried_all_peers(failures) {
                self.back_off(id, error);
            } else {
                self.fail_queue(id, &error);
            }
        }
    }

    /// Stores a topic's leaders, and places its records that have no partition yet, or whose
    /// partition does not exist.
    fn topic_described(&mut self, topic: &Arc<str>, leaders: &Leaders) {
        self.missing_topics.remove(topic);
        let count = self.cluster.count(topic);
        let batch_size = self.config.batch_size;
        let random = self.jitter.next();
        self.cluster
            .set_leaders(self.now, topic, leaders, batch_size, random);
        if self.cluster.count(topic) != count {
            self.effects.push(Effect::Repartitioned(Arc::clone(topic)));
        }
        // `strays` returns the topic's queues without a partition, or with one that does not exist.
        let strays = |writer: &Self| {
            Vec::from_iter(writer.queues.of_topic(topic).filter(|id| {
                let queue = &writer.queues[*id];
                !queue.pipeline.is_in_flight() && !writer.cluster.has(&queue.destination)
            }))
        };
        // The records without a partition are the latest, so they come last.
        for id in strays(self).into_iter().rev() {
            // Only a new topic id shows that a batch in doubt has gone with its partition, and
            // cannot be written twice.
            if let Some(topic_id) = leaders.id {
                self.queues[id].requeue(|pipeline| pipeline.release_unless_sent_to(topic_id));
            }
            self.fail_overtaken(id);
            // If the policy makes records wait for their topic, that time does not count against
            // their deadline.
            let has_waited = self.policy_of(&self.queues[id]) == Some(UnwritableTopic::Wait);
            for batch in self.queues[id].take_unsent() {
                batch.read(topic, batch.runs(), |mut entry| {
                    if has_waited {
                        entry.run.admitted = self.now;
                    }
                    self.append(entry);
                });
                batch.recycle(&mut self.pool);
            }
        }
        // The remaining records have named a partition that does not exist. As in Java, an
        // application's records wait for it to appear, for up to `max.block.ms` (KAFKA-6833).
        let now = self.now;
        let max_block = self.config.intake.max_block;
        let is_final = |run: &Run| !run.is_at_most_once() || now - run.admitted >= max_block;
        for id in strays(self) {
            if let Some(error) = self.missing_partition(&self.queues[id]) {
                self.fail_unsent(id, &error, is_final);
            }
        }
    }

    /// Fails an application's records that would follow later ones if they moved to another
    /// partition.
    fn fail_overtaken(&mut self, id: QueueId) {
        let to = &self.queues[id].destination;
        let is_placed = to.partition.is_some();
        // No record for another partition has followed the sets from this one on, so they can move.
        let trailing = self.queues.first_trailing_set(to);
        let reason =
            "the topic has fewer partitions than when the record was admitted; send it again";
        let error = ProduceError::Rejected {
            topic: Arc::clone(&to.topic),
            code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            reason: Some(reason.into()),
        };
        self.fail_unsent(id, &error, |run| {
            let would_move = is_placed && !matches!(run.placement, Placement::Exact(_));
            would_move && run.is_at_most_once() && trailing.is_none_or(|first| run.set < first)
        });
    }

    /// Fails the selected records of a queue, except those that may be in the log.
    fn fail_unsent(&mut self, id: QueueId, error: &ProduceError, is_failed: impl Fn(&Run) -> bool) {
        self.fail(id, &error.into(), |batch, outcome| match outcome {
            Outcome::NotWritten => batch.take_where(&is_failed),
            Outcome::Unknown => Vec::new(),
        });
    }
}
