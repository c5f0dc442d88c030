//! The cluster that a client belongs to, and whether a response comes from it.
//!
//! A broker's address must lead to the cluster that advertised it, but addresses are reused. The
//! first Metadata response names the client's cluster. From then on, a new connection is used only
//! once it has shown the same id. Only a failover (`control/failover.rs`) changes that id.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kafka_protocol::messages::{ApiKey, MetadataResponse};
use kafka_types::{Address, ErrorCode, Peer};

use crate::negotiate::CLUSTER_CHECK_SINCE;
use crate::{ApiVersionsMap, WireError};

/// The cluster that a client's connections must reach.
#[derive(Debug, Default)]
pub struct ClusterCheck {
    state: Mutex<State>,
    failovers: AtomicU32,
}

/// The time that a client spends in one cluster. A failover ends it.
#[derive(Debug, Clone)]
pub struct Stay {
    check: Arc<ClusterCheck>,
    failovers: u32,
}

impl Stay {
    /// Whether the client has moved to another cluster.
    pub fn has_ended(&self) -> bool {
        self.check.failovers.load(Ordering::Relaxed) != self.failovers
    }
}

#[derive(Debug, Default)]
struct State {
    /// `None` until a response has had an id. Some Kafka-compatible services have none.
    id: Option<Arc<str>>,
    /// The addresses in the cluster's latest Metadata response.
    brokers: Vec<Address>,
    /// The newest version of ApiVersions at the latest connection. Offering a broker a version that
    /// it lacks would cost a round trip.
    newest_api_versions: i16,
}

/// The broker that a connection must reach.
pub(crate) struct Expected {
    pub(crate) cluster: Arc<str>,
    pub(crate) node: i32,
}

impl ClusterCheck {
    /// Adopts the id of a Metadata response, unless the client has its cluster already.
    fn learn(&self, id: Option<&str>) {
        let mut state = self.state();
        if state.id.is_none() {
            state.id = id.map(Arc::from);
        }
    }

    /// The id of the client's cluster, once a response has had one.
    pub fn id(&self) -> Option<Arc<str>> {
        self.state().id.clone()
    }

    /// The client's current stay.
    pub fn stay(self: &Arc<Self>) -> Stay {
        Stay {
            check: Arc::clone(self),
            failovers: self.failovers.load(Ordering::Relaxed),
        }
    }

    /// Whether connections have a cluster to be compared with.
    pub(crate) fn has_id(&self) -> bool {
        self.state().id.is_some()
    }

    pub(crate) fn brokers(&self) -> Vec<Address> {
        self.state().brokers.clone()
    }

    /// What an ApiVersions request names, so that the broker makes the check (KIP-1242). The
    /// request must name a node too, and a bootstrap address may lead to any.
    pub(crate) fn expected(&self, peer: &Peer) -> Option<Expected> {
        let state = self.state();
        if state.newest_api_versions < CLUSTER_CHECK_SINCE {
            return None;
        }
        Some(Expected {
            node: peer.node?,
            cluster: state.id.clone()?,
        })
    }

    pub(crate) fn negotiated(&self, versions: &ApiVersionsMap) {
        let range = versions.range(ApiKey::ApiVersions);
        self.state().newest_api_versions = range.map_or(0, |range| range.max);
    }

    /// Fails unless the response has the id of the client's cluster.
    pub(crate) fn verify(&self, peer: &Peer, response: &MetadataResponse) -> Result<(), WireError> {
        let Some(expected) = self.id() else {
            return Ok(());
        };
        let found = id_of(response);
        if found == Some(&*expected) {
            return Ok(());
        }
        require_cluster(peer, response)?;
        Err(WireError::OtherCluster {
            peer: peer.clone(),
            expected,
            found: found.map(Arc::from),
        })
    }

    /// Takes the id and the brokers from a response on an open connection. That fails if the
    /// connection is older than the client's id, and leads to another cluster.
    pub(crate) fn observe(
        &self,
        peer: &Peer,
        response: &MetadataResponse,
    ) -> Result<(), WireError> {
        let id = id_of(response);
        if id.is_none() || !describes_cluster(response) {
            return Ok(());
        }
        self.learn(id);
        self.verify(peer, response)?;
        let addresses = response.brokers.iter().filter_map(|broker| {
            let port = u16::try_from(broker.port).ok()?;
            Some(Address::new(broker.host.as_str(), port))
        });
        self.state().brokers = addresses.collect();
        Ok(())
    }

    /// Moves the client to the cluster `new`, unless it has left the cluster `old` already. Returns
    /// whether it has moved.
    pub(crate) fn replace(&self, old: &str, new: Option<Arc<str>>) -> bool {
        let mut state = self.state();
        if state.id.as_deref() != Some(old) {
            return false;
        }
        state.id = new;
        state.brokers.clear();
        self.failovers.fetch_add(1, Ordering::Relaxed);
        true
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A broker that is starting lists no brokers, and may not know its cluster's id yet.
fn describes_cluster(response: &MetadataResponse) -> bool {
    ErrorCode(response.error_code).is_ok() && !response.brokers.is_empty()
}

pub(crate) fn require_cluster(peer: &Peer, response: &MetadataResponse) -> Result<(), WireError> {
    if describes_cluster(response) {
        return Ok(());
    }
    Err(WireError::Rejected {
        peer: peer.clone(),
        api: ApiKey::Metadata,
        code: ErrorCode::BROKER_NOT_AVAILABLE,
    })
}

fn id_of(response: &MetadataResponse) -> Option<&str> {
    response.cluster_id.as_deref().filter(|id| !id.is_empty())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::MetadataResponseBroker;

    use super::*;
    use crate::frame::FrameWriter;

    fn peer() -> Peer {
        Peer {
            node: None,
            address: Address::new("broker", 9092),
        }
    }

    fn response(id: Option<&'static str>) -> MetadataResponse {
        MetadataResponse::default()
            .with_cluster_id(id.map(Into::into))
            .with_brokers(vec![MetadataResponseBroker::default()])
    }

    fn check_of(id: &'static str) -> ClusterCheck {
        let check = ClusterCheck::default();
        check.observe(&peer(), &response(Some(id))).unwrap();
        check
    }

    #[test]
    fn a_service_without_a_cluster_id_is_not_checked() {
        for id in [None, Some("")] {
            let check = ClusterCheck::default();
            check.observe(&peer(), &response(id)).unwrap();
            assert!(!check.has_id());
        }
    }

    #[test]
    fn a_service_without_an_id_is_another_cluster_than_one_with_an_id() {
        let error = check_of("own").verify(&peer(), &response(None));
        assert!(matches!(
            error,
            Err(WireError::OtherCluster { found: None, .. })
        ));
    }

    #[test]
    fn a_starting_broker_is_retried_and_introduces_no_cluster() {
        let starting = response(None).with_brokers(Vec::new());
        let error = check_of("own").verify(&peer(), &starting).unwrap_err();
        assert!(matches!(error, WireError::Rejected { .. }), "{error}");
        assert!(error.is_retriable());
    }

    #[test]
    fn only_the_first_of_concurrent_failovers_counts_and_old_connections_fail() {
        let check = check_of("old");
        assert!(check.replace("old", Some("new".into())));
        assert!(!check.replace("old", Some("third".into())));
        assert!(check.observe(&peer(), &response(Some("old"))).is_err());
        assert!(check.observe(&peer(), &response(Some("new"))).is_ok());
    }

    #[tokio::test]
    async fn a_connection_to_the_former_cluster_carries_nothing_after_a_failover() {
        let check = Arc::new(check_of("old"));
        let mut sent = Vec::new();
        let mut writer = FrameWriter::new(&mut sent, peer());
        writer.stay = Some(check.stay());
        writer.queue().extend_from_slice(b"before");
        writer.flush().await.unwrap();

        check.replace("old", Some("new".into()));

        writer.queue().extend_from_slice(b"after");
        assert!(writer.flush().await.unwrap_err().is_retriable());
        assert_eq!(sent, b"before");
    }
}
