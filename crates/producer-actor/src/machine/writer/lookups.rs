//! What the writer needs before it can send a batch: the leader and a connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::RoundTrip;
use kafka_types::{Address, ErrorCode, NodeId, Peer};
use kafka_wire::WireError;

use super::{Scope, Writer};
use crate::ProduceError;
use crate::machine::brokers::Broker;
use crate::machine::queue::{Route, State};
use crate::machine::sequences::Mode;
use crate::machine::{Effect, Metadata, RequestId};

/// After this time without a Metadata response, another broker is tried too. It doubles each time, for the sake of slow links.
const FAILOVER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Lookups {
    in_flight: BTreeMap<RequestId, (Address, Instant)>,
    /// The request whose response counts, and when another one replaces it.
    current: Option<(RequestId, Instant)>,
    failovers: u32,
    /// The topics to refresh. Their known leaders stay in use meanwhile.
    stale: BTreeSet<Arc<str>>,
    /// Those of them that the current request includes.
    refreshing: BTreeSet<Arc<str>>,
    /// Lookups and new connections provide the samples.
    round_trip: RoundTrip,
}

impl Lookups {
    pub(super) fn next_timeout(&self, now: Option<Instant>) -> Option<Instant> {
        self.current.map(|(_, at)| at).filter(|at| Some(*at) > now)
    }

    /// An upper bound on the network's round trip.
    pub(super) fn round_trip(&self) -> Duration {
        self.round_trip.shortest()
    }

    /// How long a lookup waits for one broker before it tries another too.
    pub(super) fn failover_time(&self) -> Duration {
        FAILOVER.max(2 * self.round_trip())
    }

    fn awaits(&self, peer: &Peer) -> bool {
        self.in_flight
            .values()
            .any(|(address, _)| *address == peer.address)
    }
}

impl Writer {
    /// Notes that the topic has received a record, and returns its partition count.
    pub(super) fn use_topic(&mut self, now: Instant, name: &Arc<str>) -> Option<i32> {
        let topic = self.cluster.topics.get_mut(name)?;
        topic.used = now;
        if now - topic.updated > self.config.metadata_max_age {
            topic.updated = now;
            self.lookups.stale.insert(Arc::clone(name));
        }
        topic.count()
    }

    pub(crate) fn expire_topics(&mut self, now: Instant) {
        let has_records = |topic: &Arc<str>| {
            let mut routes = self.queues.range(
                Route {
                    topic: Arc::clone(topic),
                    partition: None,
                }..,
            );
            routes
                .next()
                .is_some_and(|(route, _)| route.topic == *topic)
        };
        self.cluster
            .expire(now, self.config.metadata_max_age, has_records);
    }

    pub(super) fn request_metadata(&mut self, now: Instant, leaderless: &[Route]) {
        let peer = match self.lookups.current {
            None if leaderless.is_empty() && self.lookups.stale.is_empty() => None,
            None => self.next_peer(),
            Some((_, failover)) if now < failover => None,
            Some(_) => self
                .cluster
                .next_peer(&self.config.bootstrap, |peer| !self.lookups.awaits(peer)),
        };
        let Some(peer) = peer else { return };
        for route in leaderless {
            self.queue(route).state = State::AwaitingMetadata;
        }
        let waiting = self.routes_where(|_, queue| queue.state == State::AwaitingMetadata);
        let (id, lookups) = (self.next_request(), &mut self.lookups);
        lookups.refreshing.append(&mut lookups.stale);
        let topics = waiting
            .into_iter()
            .map(|route| route.topic)
            .chain(lookups.refreshing.iter().cloned())
            .collect();
        lookups.failovers = lookups.current.map_or(0, |_| lookups.failovers + 1);
        let patience = lookups.failover_time() * (1 << lookups.failovers.min(6));
        lookups.current = Some((id, now + patience));
        lookups.in_flight.insert(id, (peer.address.clone(), now));
        self.effects.push(Effect::RequestMetadata(id, peer, topics));
    }

    /// The broker for the next lookup. One that seems silent is chosen only if there is no other.
    pub(in crate::machine) fn next_peer(&mut self) -> Option<Peer> {
        let (now, bootstrap) = (self.now?, &self.config.bootstrap);
        let is_silent = |broker: &Broker| {
            broker
                .busy_since()
                .is_some_and(|since| now - since > FAILOVER)
        };
        let silent = self
            .cluster
            .brokers
            .iter()
            .filter(|(node, _)| self.brokers.get(node).is_some_and(is_silent));
        let silent = BTreeSet::from_iter(silent.map(|(_, address)| address.clone()));
        let responsive = self.cluster.next_peer(bootstrap, |peer| {
            !self.lookups.awaits(peer) && !silent.contains(&peer.address)
        });
        responsive.or_else(|| self.cluster.next_peer(bootstrap, |_| true))
    }

    /// Whether a lookup that has failed `failures` times before has now tried every broker. One misconfigured broker must not
    /// fail a call.
    pub(in crate::machine) fn tried_all_peers(&self, failures: u32) -> bool {
        failures as usize + 1 >= self.cluster.brokers.len() + self.config.bootstrap.len()
    }

    pub(crate) fn connected(&mut self, now: Instant, node: NodeId, result: Result<(), WireError>) {
        self.set_time(now);
        let broker = self.brokers.entry(node).or_default();
        let since = broker.connecting_since.take().unwrap_or(now);
        let Err(source) = result else {
            return self.lookups.round_trip.observe(now - since);
        };
        broker.failed_at = Some(now);
        let is_its = |route: &Route| {
            self.cluster
                .leader(route)
                .is_some_and(|(leader, _)| leader == node)
        };
        for route in self.routes_where(|route, queue| queue.state == State::Ready && is_its(route))
        {
            self.cluster.forget_leader(&route);
            self.retry_or_fail(now, &route, ProduceError::from_wire(&route.topic, &source));
        }
    }

    pub(crate) fn metadata_received(
        &mut self,
        now: Instant,
        id: RequestId,
        response: Result<Metadata, WireError>,
    ) {
        self.set_time(now);
        if let Some((_, sent)) = self.lookups.in_flight.remove(&id)
            && response.is_ok()
        {
            self.lookups.round_trip.observe(now - sent);
        }
        if self
            .lookups
            .current
            .take_if(|(current, _)| *current == id)
            .is_none()
        {
            return;
        }
        self.lookups.refreshing.clear();
        let waiting = self.routes_where(|_, queue| queue.state == State::AwaitingMetadata);
        let metadata = match response {
            Ok(metadata) => metadata,
            Err(error) => return self.lookup_failed(now, &waiting, &error),
        };
        self.set_brokers(metadata.brokers);
        let mut errors = BTreeMap::new();
        for (topic, leaders) in metadata.topics {
            match leaders {
                Ok(leaders) => {
                    self.missing_topics.remove(&topic);
                    // The ACL that has made a topic visible may also permit a producer id.
                    if !self.cluster.topics.contains_key(&topic) {
                        self.sequences.refusals.invalidate(&topic);
                    }
                    let random = self.jitter.next();
                    self.cluster
                        .set_leaders(now, &topic, leaders, self.config.batch_size, random);
                    self.reroute(now, &topic);
                }
                Err(code) => {
                    self.cluster.topics.remove(&topic);
                    errors.insert(topic, code);
                }
            }
        }
        for route in waiting {
            if self.cluster.leader(&route).is_some() || self.queue(&route).is_empty() {
                self.queue(&route).state = State::Ready;
                continue;
            }
            let code = match errors.get(&route.topic) {
                Some(code) => *code,
                None if route.partition.is_some() && self.is_missing(&route) => {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                }
                None => ErrorCode::LEADER_NOT_AVAILABLE,
            };
            let error = ProduceError::from_code(&route.topic, code, None);
            self.retry_or_fail(now, &route, error);
        }
    }

    /// Whether the topic is known, and the route is none of its partitions.
    fn is_missing(&self, route: &Route) -> bool {
        self.cluster.topics.contains_key(&route.topic) && !self.cluster.has(route)
    }

    pub(super) fn lookup_failed(&mut self, now: Instant, waiting: &[Route], source: &WireError) {
        for route in waiting {
            let error = ProduceError::from_wire(&route.topic, source);
            let earlier = self.suspect(route).map_or(0, |suspect| suspect.failures);
            let failures = self.queue(route).failures.saturating_add(earlier);
            if error.is_transient() || !self.tried_all_peers(failures) {
                self.back_off(now, route, error);
            } else {
                self.fail_queue(now, route, &error);
            }
        }
    }

    /// Places the records of a topic that have no partition yet, or whose partition does not exist.
    fn reroute(&mut self, now: Instant, topic: &Arc<str>) {
        let is_stray =
            |writer: &Self, route: &Route| route.topic == *topic && writer.is_missing(route);
        let strays = self
            .routes_where(|route, queue| queue.state != State::InFlight && is_stray(self, route));
        // An open transaction must write only to the partitions that it has announced, so the next one places the records.
        if matches!(self.sequences.mode, Mode::Transactional(Some(_))) && self.scope == Scope::Fixed
        {
            let error = ProduceError::Rejected {
                topic: Arc::clone(topic),
                code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                reason: None,
            };
            return strays
                .iter()
                .for_each(|route| self.fail_queue(now, route, &error));
        }
        let id = self.cluster.topics.get(topic).and_then(|topic| topic.id);
        let sent = self
            .latest_sent
            .iter()
            .filter(|(route, _)| route.topic == *topic && self.cluster.has(route));
        let latest = sent.map(|(_, call)| *call).max();
        for route in strays {
            // Only a new topic id shows that a batch in doubt has gone with its partition, and cannot be written twice.
            while let Some(batch) = self
                .queue(&route)
                .sent
                .pop_back_if(|batch| id.is_some() && batch.header.topic_id != id)
            {
                self.requeue(&route, batch);
            }
            for run in self.queue(&route).waiting.take_all() {
                // In another partition, an application's record would follow later ones.
                if route.partition.is_some() && self.is_parcel(run.call) && latest >= Some(run.call)
                {
                    self.queue(&route).waiting.insert(run);
                } else if self.calls.contains_key(&run.call) {
                    self.place(now, run.call, &run.list, run.indices.into_iter());
                }
            }
        }
        // The records that are still outside the topic have named their partition, or cannot keep their order.
        for route in self.routes_where(|route, _| is_stray(self, route)) {
            let Some(partition) = route
                .partition
                .filter(|_| self.queues[&route].state != State::InFlight)
            else {
                continue;
            };
            for run in self.queue(&route).waiting.take_all() {
                let topic = Arc::clone(topic);
                let error = ProduceError::UnknownPartition { topic, partition };
                self.fail_records(run.call, run.indices.into_iter(), &error);
            }
        }
    }
}
