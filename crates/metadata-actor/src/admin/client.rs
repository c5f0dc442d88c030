//! Chooses the broker for a call, shares the connections among calls, and retries.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, now};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    ApiKey, FindCoordinatorRequest, ListGroupsRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::{Request, VersionRange};
use kafka_types::{Address, ErrorCode, Peer};
use kafka_wire::WireError;
use kafka_wire::control::{
    ControlClient, LinkOptions, found_coordinator, group_coordinator_request,
};
use tokio::time::{sleep, timeout};

use super::connections::{Connections, LastResponse};
use super::peers::Peers;
use super::probe::LivenessProbe;
use super::round::{any_response, first_response};
use super::{RequestError, ThrottledResponse, text};
use crate::refresh::FIRST_LIMIT;
use crate::unavailable::report_after;

/// Older versions always create a missing topic.
pub(super) const METADATA: VersionRange = VersionRange { min: 4, max: 13 };

/// A cluster's id and its live brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDescription {
    /// The cluster id. Some Kafka-compatible services have none.
    pub id: Option<String>,
    /// The brokers by id.
    pub brokers: BTreeMap<i32, Broker>,
}

/// A broker of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Broker {
    /// The address that it advertises on the listener that the client uses.
    pub address: Address,
    /// Its `broker.rack`.
    pub rack: Option<String>,
}

impl ClusterDescription {
    pub(super) fn peer(&self, id: i32) -> Option<Peer> {
        Some(Peer {
            node: Some(id),
            address: self.brokers.get(&id)?.address.clone(),
        })
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = Peer> {
        self.brokers.iter().map(|(id, broker)| Peer {
            node: Some(*id),
            address: broker.address.clone(),
        })
    }
}

/// The settings of a [`ClusterClient`].
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// `bootstrap.servers`.
    pub bootstrap: Vec<Address>,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`.
    pub retry: Backoff,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`.
    pub api_timeout: Duration,
    /// `connections.max.idle.ms`.
    pub max_idle: Option<Duration>,
}

/// Runs any number of concurrent calls in a `LocalSet`, with at most one connection per address,
/// and a second one for DeleteRecords.
pub struct ClusterClient {
    pub(super) config: ClusterConfig,
    options: LinkOptions,
    probe: Rc<LivenessProbe>,
    connections: RefCell<Connections>,
    deletion_connections: RefCell<Connections>,
    peers: RefCell<Peers>,
}

/// A Metadata request. If its call ends while the peer has been silent for long, the next call
/// continues with the other peers.
struct SilenceGuard<'a> {
    client: &'a ClusterClient,
    peer: &'a Peer,
    began: Instant,
}

impl Drop for SilenceGuard<'_> {
    fn drop(&mut self) {
        if now() - self.began >= self.client.patience() {
            let mut peers = self.client.peers.borrow_mut();
            peers.record_failure(self.peer.clone());
        }
    }
}

/// An open connection of a [`ClusterClient`].
#[derive(Debug)]
pub struct Connection {
    client: ControlClient,
    peer: Peer,
    probe: Rc<LivenessProbe>,
    last_response: LastResponse,
    limit: Duration,
    api_timeout: Duration,
}

/// The parts of a Metadata response.
#[derive(Debug)]
pub struct ClusterMetadata {
    pub(super) cluster: ClusterDescription,
    controller: i32,
    topics: BTreeMap<String, MetadataResponseTopic>,
}

impl ClusterMetadata {
    /// The entry of a requested topic, which may have an error code.
    pub(super) fn topic(&self, name: &str) -> Result<&MetadataResponseTopic, RequestError> {
        let omitted = RequestError::rejected(ApiKey::Metadata, ErrorCode::UNKNOWN_SERVER_ERROR);
        self.topics.get(name).ok_or(omitted)
    }
}

impl ClusterClient {
    /// Creates a client, which connects at its first call.
    pub fn new(config: ClusterConfig, options: LinkOptions) -> Self {
        Self {
            peers: RefCell::new(Peers::new(&config.bootstrap)),
            probe: Rc::default(),
            connections: RefCell::default(),
            deletion_connections: RefCell::default(),
            config,
            options,
        }
    }

    /// Replaces the known brokers, so that calls outlast the bootstrap servers. An empty list has
    /// no effect.
    pub fn set_brokers(&self, brokers: impl IntoIterator<Item = Peer>) {
        let brokers = VecDeque::from_iter(brokers);
        if brokers.is_empty() {
            return;
        }
        self.peers.borrow_mut().set_brokers(brokers);
        self.disconnect_former_brokers();
    }

    fn all_connections(&self) -> [&RefCell<Connections>; 2] {
        [&self.connections, &self.deletion_connections]
    }

    fn disconnect_former_brokers(&self) {
        let peers = self.peers.borrow();
        for connections in self.all_connections() {
            connections
                .borrow_mut()
                .retain(|address| peers.has(address));
        }
    }

    /// A peer that is silent for this long counts as failed. A call has time for several of those.
    fn patience(&self) -> Duration {
        FIRST_LIMIT.min(self.api_timeout() / 4)
    }

    fn first(&self) -> Option<Peer> {
        self.review_connections();
        self.peers.borrow().first().cloned()
    }

    /// Gives the next broker its turn, unless a concurrent call has done so.
    fn pass_over(&self, peer: Option<&Peer>) {
        let mut peers = self.peers.borrow_mut();
        if peer.is_some() && peers.first() == peer {
            self.probe.forget_response();
            peers.pass_over_first();
        }
    }

    /// Repeats `attempt` with a backoff while its error is retriable, for at most
    /// `default.api.timeout.ms`. Each attempt must look up its broker, which is how a call follows
    /// a controller or a coordinator.
    pub async fn retry<T>(
        &self,
        attempt: impl AsyncFnMut() -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        self.retry_for(self.api_timeout(), attempt).await
    }

    /// `default.api.timeout.ms`.
    pub const fn api_timeout(&self) -> Duration {
        self.config.api_timeout
    }

    /// As [`retry`](Self::retry), for a step that has only a part of the call's time.
    pub async fn retry_for<T>(
        &self,
        limit: Duration,
        mut attempt: impl AsyncFnMut() -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let mut result = Err(RequestError::TimedOut);
        let mut in_use = None;
        let attempts = async {
            let mut missing_since = None;
            for failures in 0.. {
                in_use = self.first();
                result = attempt().await;
                let Err(error) = &result else {
                    return;
                };
                if !error.is_retriable() {
                    return;
                }
                // A new topic takes a moment to reach every broker, but a wrong name should not
                // take the whole timeout.
                if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
                    let since = *missing_since.get_or_insert_with(now);
                    if now() - since >= report_after(self.api_timeout()) {
                        return;
                    }
                }
                self.pass_over(in_use.take().as_ref());
                sleep(self.config.retry.delay(failures, fastrand::u64(..))).await;
            }
        };
        if timeout(limit, attempts).await.is_err() {
            self.pass_over(in_use.as_ref());
            // The call may have waited on a dead connection. What killed that one has often
            // killed the idle ones too, and each of them would fail a further call.
            for connections in self.all_connections() {
                connections.borrow_mut().drop_silent(now(), self.patience());
            }
        }
        result
    }

    /// Closes the idle connections, and applies all closures to the order of the peers.
    fn review_connections(&self) {
        for connections in self.all_connections() {
            connections
                .borrow_mut()
                .close_idle(now(), self.config.max_idle);
        }
        let connections = self.connections.borrow();
        self.peers
            .borrow_mut()
            .demote_bootstrap_servers(|address| connections.is_open(address));
    }

    /// Connects to a broker, or shares the open connection.
    pub async fn connect(&self, peer: Peer) -> Result<Connection, RequestError> {
        self.connect_in(&self.connections, peer).await
    }

    /// Connects to a leader for DeleteRecords. A leader holds that request until its followers
    /// have fetched, and meanwhile reads nothing else from the connection. On the usual connection,
    /// the lookups of other calls would time out behind a queue of deletions.
    pub async fn connect_for_deletion(&self, leader: Peer) -> Result<Connection, RequestError> {
        self.connect_in(&self.deletion_connections, leader).await
    }

    async fn connect_in(
        &self,
        connections: &RefCell<Connections>,
        peer: Peer,
    ) -> Result<Connection, RequestError> {
        self.review_connections();
        let (link, last_response) =
            connections
                .borrow_mut()
                .share(now(), peer.clone(), &self.options);
        // The calls that wait for a link try to open it one after another, so the setup timeout
        // does not bound their wait.
        let connect_limit = self.config.request_timeout.max(self.options.setup_timeout);
        let stalled = |_| WireError::NoResponse {
            peer: link.peer().clone(),
            api: ApiKey::ApiVersions,
            after: connect_limit,
            limit: "request.timeout.ms",
        };
        let client = timeout(connect_limit, link.client())
            .await
            .map_err(stalled)??;
        Ok(Connection {
            client: client.clone(),
            peer,
            probe: Rc::clone(&self.probe),
            last_response,
            limit: self.config.request_timeout,
            api_timeout: self.config.api_timeout,
        })
    }

    /// Connects for the Metadata request with which an attempt begins.
    async fn connect_for_lookup(&self, peer: &Peer) -> Result<Connection, RequestError> {
        self.review_connections();
        let is_dormant =
            self.connections
                .borrow()
                .is_dormant(now(), &peer.address, self.patience());
        let mut broker = self.connect(peer.clone()).await?;
        if is_dormant {
            // The connection may have died unnoticed, so the call keeps time for a new one.
            broker.limit = broker.limit.min(self.api_timeout() / 2);
        }
        Ok(broker)
    }

    async fn connect_first(&self) -> Result<Connection, RequestError> {
        let first = self.first().ok_or(RequestError::NO_BROKER)?;
        self.connect(first).await
    }

    /// Connects to a broker that has just responded, since a request to a silent one may take the
    /// call's whole timeout.
    pub async fn any_broker(&self) -> Result<Connection, RequestError> {
        let first = self.first();
        if first.is_none_or(|peer| self.probe.is_needed(&peer.address)) {
            let request = async { self.describe().await.map(drop) };
            self.probe.share(request).await?;
        }
        self.connect_first().await
    }

    /// Connects to the controller that `metadata` names. With ZooKeeper, no other broker creates or
    /// deletes a topic.
    pub(super) async fn controller(
        &self,
        metadata: &ClusterMetadata,
    ) -> Result<Connection, RequestError> {
        // The advertised addresses may be unreachable, and with KRaft every broker forwards to the
        // controller. After NOT_CONTROLLER, the retry passes over the bootstrap server.
        self.review_connections();
        let server = self.peers.borrow().bootstrap_server_in_turn().cloned();
        if let Some(server) = server {
            return self.connect(server).await;
        }
        match metadata.cluster.peer(metadata.controller) {
            Some(peer) => self.connect(peer).await,
            None => self.connect_first().await,
        }
    }

    /// Looks up a group's coordinator, and connects to it.
    pub async fn coordinator(&self, group: &str) -> Result<Connection, RequestError> {
        let broker = self.any_broker().await?;
        let version = broker.client.version::<FindCoordinatorRequest>()?;
        let request = group_coordinator_request(group, version);
        let response = broker.call_version(version, request).await?;
        let found = found_coordinator(response, version);
        let peer = found.map_err(|code| RequestError::rejected(ApiKey::FindCoordinator, code))?;
        self.connect(peer).await
    }

    /// Looks up the brokers, and returns a future for each, which lists the groups that the broker
    /// coordinates.
    pub async fn groups_by_broker(
        &self,
    ) -> Result<
        Vec<impl Future<Output = Result<(Connection, Vec<ListedGroup>), RequestError>>>,
        RequestError,
    > {
        let list = move |peer: Peer| async move {
            let api = ApiKey::ListGroups;
            let broker = self.connect(peer.clone()).await?;
            let response = broker.call(ListGroupsRequest::default()).await?;
            match ErrorCode(response.error_code) {
                ErrorCode::NONE => Ok((broker, response.groups)),
                code => Err(WireError::Rejected { peer, api, code }.into()),
            }
        };
        Ok(self.describe().await?.peers().map(list).collect())
    }

    /// Requests the cluster's description, once.
    pub async fn describe(&self) -> Result<ClusterDescription, RequestError> {
        Ok(self.metadata(&[], false).await?.cluster)
    }

    /// Requests the brokers and these topics from the first peer that responds, once.
    pub async fn metadata(
        &self,
        topics: &[&str],
        auto_create: bool,
    ) -> Result<ClusterMetadata, RequestError> {
        // A name that is too long fails without a connection.
        for topic in topics {
            text(topic)?;
        }
        let request = |peer: Peer| async move {
            let _guard = SilenceGuard {
                client: self,
                peer: &peer,
                began: now(),
            };
            let response = async {
                let broker = self.connect_for_lookup(&peer).await?;
                self.metadata_from(&broker, topics, auto_create).await
            };
            match response.await {
                Ok(metadata) => Ok((peer.address.clone(), metadata)),
                Err(error) => {
                    self.peers.borrow_mut().record_failure(peer.clone());
                    Err(error)
                }
            }
        };
        self.review_connections();
        let round = self.peers.borrow_mut().round();
        let recovered = any_response(round.failed_brokers, self.patience(), request).await?;
        let (address, metadata) = match recovered {
            Some(response) => response,
            None => first_response(round.untried, request).await?,
        };
        let mut peers = self.peers.borrow_mut();
        peers.end_round();
        peers.prefer(&address);
        self.probe.record_response(address);
        Ok(metadata)
    }

    /// Requests the brokers and these topics from one broker.
    pub async fn metadata_from(
        &self,
        broker: &Connection,
        topics: &[&str],
        auto_create: bool,
    ) -> Result<ClusterMetadata, RequestError> {
        let mut entries = Vec::new();
        for topic in topics {
            let name = TopicName(text(topic)?);
            entries.push(MetadataRequestTopic::default().with_name(Some(name)));
        }
        let request = MetadataRequest::default()
            .with_topics(Some(entries))
            .with_allow_auto_topic_creation(auto_create);
        let api = ApiKey::Metadata;
        let version = broker.version(api, METADATA)?;
        let response = broker.call_version(version, request).await?;
        if ErrorCode(response.error_code) == ErrorCode::REBOOTSTRAP_REQUIRED {
            self.peers.replace(Peers::new(&self.config.bootstrap));
        }
        RequestError::check(api, response.error_code, None)?;
        let brokers = response.brokers.iter().filter_map(|broker| {
            let address = Address::new(broker.host.as_str(), broker.port.try_into().ok()?);
            let rack = broker.rack.as_deref().map(str::to_owned);
            Some((broker.node_id.0, Broker { address, rack }))
        });
        let cluster = ClusterDescription {
            id: response.cluster_id.as_deref().map(str::to_owned),
            brokers: brokers.collect(),
        };
        // A broker that is starting lists no brokers, which must not pass for a cluster without
        // groups.
        if cluster.brokers.is_empty() {
            return Err(RequestError::NO_BROKER);
        }
        self.peers
            .borrow_mut()
            .record_response(&broker.peer, &cluster);
        self.disconnect_former_brokers();
        let named = response.topics.into_iter().filter_map(|topic| {
            let name = topic.name.as_ref()?.to_string();
            Some((name, topic))
        });
        Ok(ClusterMetadata {
            cluster,
            controller: response.controller_id.0,
            topics: named.collect(),
        })
    }
}

impl Connection {
    /// For how long the broker may work on a request.
    pub fn timeout_ms(&self) -> i32 {
        let limit = self.limit.min(self.api_timeout);
        limit.as_millis().try_into().unwrap_or(i32::MAX)
    }

    /// The newest of our versions that the broker supports.
    pub fn version(&self, api: ApiKey, ours: VersionRange) -> Result<i16, RequestError> {
        Ok(self.client.versions().choose(api, ours)?)
    }

    /// Sends a request in the newest version that both sides support.
    pub async fn call<R: Request<Response: ThrottledResponse>>(
        &self,
        request: R,
    ) -> Result<R::Response, RequestError> {
        let version = self.client.version::<R>()?;
        self.call_version(version, request).await
    }

    /// Sends a request. Its timeout counts neither a throttle nor the wait behind other requests
    /// that advance.
    pub async fn call_version<R: Request<Response: ThrottledResponse>>(
        &self,
        version: i16,
        request: R,
    ) -> Result<R::Response, RequestError> {
        let response = self
            .client
            .pipeline_throttled(version, &request, self.limit, ThrottledResponse::throttle)
            .await?;
        self.last_response.set(now());
        self.probe.renew(&self.peer.address);
        Ok(response)
    }
}
