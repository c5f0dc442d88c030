//! Counts the connections and the traffic to each broker.

use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use actor_kit::{Sampled, Samples};
use kafka_wire::connect::{Connect, ConnectFuture, Meter, SetupHistory};
use kafka_wire::sasl::{Credentials, Provider};
use kafka_wire::{ApiVersionsMap, Peer};

use super::telemetry::Receivers;

/// The connections and the traffic to one broker, or to all of them. It covers every kind of
/// request. Sizes are those of Kafka's frames, without the overhead of TLS.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct NetworkMetrics {
    /// Connections that were opened, including those whose authentication then failed.
    pub connections_opened: u64,
    /// Connections that were closed, by either side.
    pub connections_closed: u64,
    /// Attempts to connect that failed or timed out, including those that failed in TLS or SASL.
    pub connections_failed: u64,
    /// Requests whose connection closed before their response began, as after a timeout.
    pub requests_failed: u64,
    /// Requests sent.
    pub requests: u64,
    /// Responses received.
    pub responses: u64,
    /// The size of all requests.
    pub bytes_sent: u64,
    /// The size of all responses.
    pub bytes_received: u64,
    /// The sizes of recent requests.
    pub request_size: Sampled,
    /// The sizes of recent responses.
    pub response_size: Sampled,
    /// The milliseconds from recent requests to the start of their responses, including any wait at
    /// the broker.
    pub latency: Sampled,
    pub(crate) recently_opened: Sampled,
    pub(crate) recently_closed: Sampled,
}

impl NetworkMetrics {
    /// The connections that are open.
    pub const fn connections(&self) -> u64 {
        self.connections_opened - self.connections_closed
    }

    fn plus(self, other: &Self) -> Self {
        Self {
            connections_opened: self.connections_opened + other.connections_opened,
            connections_closed: self.connections_closed + other.connections_closed,
            connections_failed: self.connections_failed + other.connections_failed,
            requests_failed: self.requests_failed + other.requests_failed,
            requests: self.requests + other.requests,
            responses: self.responses + other.responses,
            bytes_sent: self.bytes_sent + other.bytes_sent,
            bytes_received: self.bytes_received + other.bytes_received,
            request_size: merge(self.request_size, other.request_size),
            response_size: merge(self.response_size, other.response_size),
            latency: merge(self.latency, other.latency),
            recently_opened: merge(self.recently_opened, other.recently_opened),
            recently_closed: merge(self.recently_closed, other.recently_closed),
        }
    }
}

/// Combines two samples. Their windows began at different times, so the period is chosen such that
/// their rates add up.
fn merge(one: Sampled, other: Sampled) -> Sampled {
    let sum = one.sum + other.sum;
    let rate = one.rate() + other.rate();
    Sampled {
        count: one.count + other.count,
        sum,
        min: one.min.into_iter().chain(other.min).reduce(f64::min),
        max: one.max.into_iter().chain(other.max).reduce(f64::max),
        elapsed: Duration::try_from_secs_f64(sum / rate).unwrap_or(one.elapsed.max(other.elapsed)),
    }
}

/// A number of events, and the recent values that they had.
#[derive(Debug, Default)]
struct Series {
    count: u64,
    sum: u64,
    recent: Samples,
}

impl Series {
    fn record(&mut self, now: Instant, value: usize) {
        self.count += 1;
        self.sum += value as u64;
        self.recent.record(now, value as f64);
    }
}

#[derive(Debug, Default)]
struct Node {
    opened: Series,
    closed: Series,
    connections_failed: u64,
    requests_failed: u64,
    requests: Series,
    responses: Series,
    latency: Samples,
}

impl Node {
    fn read(&self, now: Instant) -> NetworkMetrics {
        NetworkMetrics {
            connections_opened: self.opened.count,
            connections_closed: self.closed.count,
            connections_failed: self.connections_failed,
            requests_failed: self.requests_failed,
            requests: self.requests.count,
            responses: self.responses.count,
            bytes_sent: self.requests.sum,
            bytes_received: self.responses.sum,
            request_size: self.requests.recent.read(now),
            response_size: self.responses.recent.read(now),
            latency: self.latency.read(now),
            recently_opened: self.opened.recent.read(now),
            recently_closed: self.closed.recent.read(now),
        }
    }
}

/// The counters by node id. Those of all bootstrap addresses are under `None`.
#[derive(Debug, Default)]
pub(crate) struct NetworkStats(Mutex<BTreeMap<Option<i32>, Arc<Mutex<Node>>>>);

impl NetworkStats {
    /// The metrics of all connections, and those of each node.
    pub(crate) fn read(&self, now: Instant) -> (NetworkMetrics, BTreeMap<i32, NetworkMetrics>) {
        let mut total = NetworkMetrics::default();
        let mut nodes = BTreeMap::new();
        for (id, node) in &*lock(&self.0) {
            let metrics = lock(node).read(now);
            total = total.plus(&metrics);
            if let Some(id) = id {
                nodes.insert(*id, metrics);
            }
        }
        (total, nodes)
    }
}

/// The outermost connector of a consumer or a producer. It gives each connection a meter.
pub(crate) struct Metered {
    pub(crate) below: Arc<dyn Connect>,
    pub(crate) stats: Arc<NetworkStats>,
    pub(crate) receivers: Receivers,
}

impl Connect for Metered {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.below.connect(host, port)
    }

    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.below.connect_framed(host, port)
    }

    fn setup_history(&self) -> Option<&SetupHistory> {
        self.below.setup_history()
    }

    fn credentials(&self) -> Option<&Credentials> {
        self.below.credentials()
    }

    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        self.below.sasl_provider()
    }

    fn negotiated(&self, versions: &ApiVersionsMap) {
        self.below.negotiated(versions);
    }

    fn setup_failed(&self, peer: &Peer) {
        lock(lock(&self.stats.0).entry(peer.node).or_default()).connections_failed += 1;
    }

    fn meter(&self, peer: &Peer) -> Option<Arc<dyn Meter>> {
        let node = Arc::clone(lock(&self.stats.0).entry(peer.node).or_default());
        lock(&node).opened.record(actor_kit::now(), 1);
        Some(Arc::new(ConnectionMeter {
            peer: peer.clone(),
            node,
            receivers: AssertUnwindSafe(self.receivers.clone()),
            in_flight: Mutex::default(),
        }))
    }
}

#[derive(Debug)]
struct ConnectionMeter {
    peer: Peer,
    node: Arc<Mutex<Node>>,
    /// No update of the receivers can panic halfway.
    receivers: AssertUnwindSafe<Receivers>,
    /// The times at which the requests without a response were sent, oldest first.
    in_flight: Mutex<VecDeque<Instant>>,
}

impl Meter for ConnectionMeter {
    fn established(&self, versions: &ApiVersionsMap) {
        self.receivers.update(&self.peer, versions);
    }

    fn request(&self, bytes: usize) {
        let now = actor_kit::now();
        lock(&self.in_flight).push_back(now);
        lock(&self.node).requests.record(now, bytes);
    }

    fn response(&self, bytes: usize) {
        let now = actor_kit::now();
        let sent = lock(&self.in_flight).pop_front();
        let mut node = lock(&self.node);
        node.responses.record(now, bytes);
        if let Some(sent) = sent {
            node.latency
                .record_time(now, now.saturating_duration_since(sent));
        }
    }
}

impl Drop for ConnectionMeter {
    fn drop(&mut self) {
        let mut node = lock(&self.node);
        node.closed.record(actor_kit::now(), 1);
        node.requests_failed += lock(&self.in_flight).len() as u64;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
