//! The order in which an admin client tries the known brokers and the bootstrap servers.
//!
//! The bootstrap servers may belong to another cluster by now, so they get a request only after every known broker has failed. With
//! many silent brokers that takes longer than one call, so the failures are kept until a response arrives.

use std::collections::VecDeque;

use kafka_types::{Address, Peer};

#[derive(Debug)]
pub(super) struct Peers {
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

    pub(super) fn has(&self, address: &Address) -> bool {
        self.all().any(|peer| peer.address == *address)
    }

    /// The broker in use keeps its turn. Clients that bootstrap through a load balancer spread over the brokers.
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

    /// Gives the turn to the known broker at this address, if there is one.
    pub(super) fn prefer(&mut self, address: &Address) {
        let position = self.brokers.iter().position(|it| it.address == *address);
        self.brokers.rotate_left(position.unwrap_or(0));
    }

    /// Gives the turn to the next peer of the same kind.
    pub(super) fn pass_over_first(&mut self) {
        let mut lists = [&mut self.brokers, &mut self.bootstrap].into_iter();
        if let Some(list) = lists.find(|list| !list.is_empty()) {
            list.rotate_left(1);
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
    pub(super) fn round(&mut self) -> Round {
        if self.all().all(|peer| self.failed.contains(peer)) {
            self.end_round();
        }
        let is_untried = |peer: &Peer| !self.failed.contains(peer);
        let (brokers, failed_brokers) = self.brokers.iter().cloned().partition(is_untried);
        let bootstrap = self.bootstrap.iter().filter(|peer| is_untried(peer));
        Round {
            failed_brokers,
            untried: [brokers, bootstrap.cloned().collect()],
        }
    }
}

/// The state of the current round.
pub(super) struct Round {
    /// They may have recovered since an earlier call, so they get another short attempt first.
    pub(super) failed_brokers: Vec<Peer>,
    /// The other brokers, and the bootstrap servers.
    pub(super) untried: [Vec<Peer>; 2],
}
