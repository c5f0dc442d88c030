//! The order in which an admin client tries the known brokers and the bootstrap servers.
//!
//! The bootstrap servers may belong to another cluster by now, so they get a request only after
//! every known broker has failed. With many silent brokers that takes longer than one call, so the
//! failures are kept until a response arrives.
//!
//! Behind a forwarded port, the advertised addresses may all be unreachable. A bootstrap server
//! that has responded with the cluster's id therefore counts as one of the brokers, but only while
//! that connection stays open: a new connection could lead to another cluster.

use std::collections::VecDeque;

use kafka_types::{Address, Peer};

use super::ClusterDescription;

/// The id of the cluster that the client is working with.
#[derive(Debug, PartialEq, Eq)]
enum ClusterId {
    /// No peer has responded yet.
    Unknown,
    /// The id in the first response, or in the latest from an advertised address. Some
    /// Kafka-compatible services have none.
    Reported(Option<String>),
}

#[derive(Debug)]
pub(super) struct Peers {
    cluster_id: ClusterId,
    /// The advertised brokers, and the bootstrap servers that count as brokers. Those have no
    /// node id.
    brokers: VecDeque<Peer>,
    bootstrap: VecDeque<Peer>,
    /// Those that the current round has found unusable.
    failed: Vec<Peer>,
}

impl Peers {
    pub(super) fn new(bootstrap: &[Address]) -> Self {
        let peer = |address: &Address| Peer {
            node: None,
            address: address.clone(),
        };
        Self {
            cluster_id: ClusterId::Unknown,
            brokers: VecDeque::new(),
            bootstrap: bootstrap.iter().map(peer).collect(),
            failed: Vec::new(),
        }
    }

    fn all(&self) -> impl Iterator<Item = &Peer> {
        self.brokers.iter().chain(&self.bootstrap)
    }

    /// The peer for requests that any broker can serve.
    pub(super) fn first(&self) -> Option<&Peer> {
        self.all().next()
    }

    /// The first peer, if it is a bootstrap server that counts as a broker.
    pub(super) fn bootstrap_server_in_turn(&self) -> Option<&Peer> {
        self.brokers.front().filter(|peer| peer.node.is_none())
    }

    pub(super) fn has(&self, address: &Address) -> bool {
        self.all().any(|peer| peer.address == *address)
    }

    /// The broker in use keeps its turn. Clients that bootstrap through a load balancer spread over
    /// the brokers.
    pub(super) fn set_brokers(&mut self, brokers: VecDeque<Peer>) {
        let in_use = self.first().map(|peer| peer.address.clone());
        self.brokers = brokers;
        if !self.brokers.is_empty() {
            self.brokers
                .rotate_left(fastrand::usize(..self.brokers.len()));
        }
        if let Some(address) = in_use {
            self.prefer(&address);
        }
    }

    /// Adopts the brokers of a Metadata response from `sender`.
    pub(super) fn record_response(&mut self, sender: &Peer, cluster: &ClusterDescription) {
        let reported = ClusterId::Reported(cluster.id.clone());
        let is_same_cluster = self.cluster_id == ClusterId::Unknown || self.cluster_id == reported;
        let mut brokers = VecDeque::from_iter(cluster.peers());
        if is_same_cluster {
            for peer in self.brokers.iter().chain([sender]) {
                let is_bootstrap_server = peer.node.is_none();
                if is_bootstrap_server && !brokers.iter().any(|it| it.address == peer.address) {
                    brokers.push_back(peer.clone());
                }
            }
        }
        // A bootstrap server cannot vouch for its own cluster, or the next retry would use it.
        if is_same_cluster || sender.node.is_some() {
            self.cluster_id = reported;
        }
        self.set_brokers(brokers);
    }

    /// Stops counting a bootstrap server as a broker once its connection has closed.
    pub(super) fn demote_bootstrap_servers(&mut self, is_open: impl Fn(&Address) -> bool) {
        for server in &self.bootstrap {
            if self.brokers.contains(server) && !is_open(&server.address) {
                self.brokers.retain(|peer| peer != server);
                // Only the old connection has failed, so the round must still try a new one.
                self.failed.retain(|peer| peer != server);
            }
        }
    }

    /// Gives the turn to the known broker at this address, if there is one.
    pub(super) fn prefer(&mut self, address: &Address) {
        let position = self.brokers.iter().position(|it| it.address == *address);
        self.brokers.rotate_left(position.unwrap_or(0));
    }

    /// Gives the turn to the next peer of the same kind.
    pub(super) fn pass_over_first(&mut self) {
        if !self.brokers.is_empty() {
            self.brokers.rotate_left(1);
        } else if !self.bootstrap.is_empty() {
            self.bootstrap.rotate_left(1);
        }
    }

    pub(super) fn record_failure(&mut self, peer: Peer) {
        if !self.failed.contains(&peer) {
            self.failed.push(peer);
        }
    }

    pub(super) fn end_round(&mut self) {
        self.failed.clear();
    }

    /// Begins a new round if all peers have failed.
    pub(super) fn round(&mut self) -> PeerRound {
        if self.all().all(|peer| self.failed.contains(peer)) {
            self.end_round();
        }
        let is_untried = |peer: &Peer| !self.failed.contains(peer);
        let (brokers, failed_brokers) = self.brokers.iter().cloned().partition(is_untried);
        let bootstrap = self.bootstrap.iter().filter(|peer| is_untried(peer));
        PeerRound {
            failed_brokers,
            untried: [brokers, bootstrap.cloned().collect()],
        }
    }
}

/// The state of the current round.
pub(super) struct PeerRound {
    /// They may have recovered since an earlier call, so they get another short attempt first.
    pub(super) failed_brokers: Vec<Peer>,
    /// The other brokers, and the bootstrap servers.
    pub(super) untried: [Vec<Peer>; 2],
}
