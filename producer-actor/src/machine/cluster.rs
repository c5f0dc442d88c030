//! The brokers and leaders that the producer knows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{Address, NodeId, Peer};

use super::queue::Route;
use crate::Message;

/// The leaders of a topic, by partition.
pub(crate) type Leaders = Vec<Option<NodeId>>;

#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) brokers: BTreeMap<NodeId, Address>,
    topics: BTreeMap<Arc<str>, (Leaders, Instant)>,
    /// Addresses that Metadata requests skip until all others have been tried.
    avoided: BTreeSet<Address>,
}

impl Cluster {
    pub(super) fn set_leaders(&mut self, now: Instant, topic: &Arc<str>, leaders: Leaders) {
        self.topics.insert(Arc::clone(topic), (leaders, now));
    }

    pub(super) fn expire(&mut self, now: Instant, max_age: Duration) {
        self.topics
            .retain(|_, (_, updated)| now - *updated <= max_age);
    }

    pub(super) fn route(&self, message: &Message) -> Route {
        let known = self.topics.get(&message.topic);
        let count = known.and_then(|(leaders, _)| i32::try_from(leaders.len()).ok());
        Route {
            topic: Arc::clone(&message.topic),
            partition: count.and_then(|count| message.partition_hint.checked_rem_euclid(count)),
        }
    }

    pub(super) fn leader(&self, route: &Route) -> Option<(NodeId, &Address)> {
        let (leaders, _) = self.topics.get(&route.topic)?;
        let node = (*leaders.get(route.index()?)?)?;
        Some((node, self.brokers.get(&node)?))
    }

    pub(super) fn forget_leader(&mut self, route: &Route) {
        if let Some((leaders, _)) = self.topics.get_mut(&route.topic)
            && let Some(leader) = route.index().and_then(|index| leaders.get_mut(index))
        {
            *leader = None;
        }
    }

    /// The broker for the next Metadata request: known brokers first, then the bootstrap servers. Taking turns gets past a
    /// broker that is down or has stale metadata.
    pub(super) fn next_peer(&mut self, bootstrap: &[Address]) -> Option<Peer> {
        let peer = self.untried(bootstrap).or_else(|| {
            self.avoided.clear();
            self.untried(bootstrap)
        })?;
        self.avoid(&peer);
        Some(peer)
    }

    pub(super) fn avoid(&mut self, peer: &Peer) {
        self.avoided.insert(peer.address.clone());
    }

    fn untried(&self, bootstrap: &[Address]) -> Option<Peer> {
        let known = self
            .brokers
            .iter()
            .map(|(node, address)| (Some(node.0), address));
        let mut all = known.chain(bootstrap.iter().map(|address| (None, address)));
        let (node, address) = all.find(|(_, address)| !self.avoided.contains(address))?;
        Some(Peer {
            node,
            address: address.clone(),
        })
    }
}
