//! The brokers and leaders that the producer knows, and the choice of a record's partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{Address, NodeId, Peer};

use super::queue::Route;
use crate::Message;
use crate::message::Placement;

/// The leaders of a topic, by partition.
pub(crate) type Leaders = Vec<Option<NodeId>>;

#[derive(Debug)]
pub(super) struct Topic {
    leaders: Leaders,
    updated: Instant,
    /// The most bytes in a batch of several records. It shrinks when a broker rejects a batch as too large.
    pub(super) batch_size: usize,
    /// The partition for records without a key, and the bytes placed there since it was chosen.
    sticky: (usize, usize),
}

impl Topic {
    /// The partition of `message`; `None` if the topic has none. An exact partition is returned even if it is missing. A record
    /// without a key avoids the suspects.
    pub(super) fn partition(
        &mut self,
        message: &Message,
        is_suspect: impl Fn(i32) -> bool,
    ) -> Option<i32> {
        let count = i32::try_from(self.leaders.len())
            .ok()
            .filter(|count| *count > 0)?;
        match message.placement {
            Placement::Exact(partition) => Some(partition),
            Placement::Hint(hint) => Some(hint.rem_euclid(count)),
            Placement::ByKey(partitioner) => partitioner
                .partition_of(message.key.as_deref(), count)
                .or_else(|| {
                    self.sticky_partition(message.size(), is_suspect)
                        .try_into()
                        .ok()
                }),
        }
    }

    fn sticky_partition(&mut self, size: usize, is_suspect: impl Fn(i32) -> bool) -> usize {
        let (current, bytes) = self.sticky;
        let is_trusted = |index: &usize| i32::try_from(*index).is_ok_and(|it| !is_suspect(it));
        let is_usable =
            |index: &usize| matches!(self.leaders.get(*index), Some(Some(_))) && is_trusted(index);
        if bytes >= self.batch_size || !is_usable(&current) {
            let count = self.leaders.len();
            let following = |first| (first..first + count).map(|step| (current + step) % count);
            let next = (following(1).find(is_usable)).or_else(|| following(0).find(is_trusted));
            self.sticky = (next.unwrap_or((current + 1) % count), 0);
        }
        self.sticky.1 = self.sticky.1.saturating_add(size);
        self.sticky.0
    }

    /// Moves records without a key on to the next partition, if their batch has just been built.
    pub(super) fn batch_built(&mut self, route: &Route) {
        if route.index() == Some(self.sticky.0) {
            self.sticky.1 = usize::MAX;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) brokers: BTreeMap<NodeId, Address>,
    pub(super) topics: BTreeMap<Arc<str>, Topic>,
    /// Addresses that lookups skip until all others have been tried.
    avoided: BTreeSet<Address>,
}

impl Cluster {
    /// Stores a topic's leaders. For a new topic, `random` selects the first partition for records without a key.
    pub(super) fn set_leaders(
        &mut self,
        now: Instant,
        name: &Arc<str>,
        leaders: Leaders,
        batch_size: usize,
        random: u64,
    ) {
        let first = (random as usize).checked_rem(leaders.len()).unwrap_or(0);
        let known = self.topics.get(name);
        let (batch_size, sticky) = known.map_or((batch_size, (first, 0)), |topic| {
            (topic.batch_size, topic.sticky)
        });
        self.topics.insert(
            Arc::clone(name),
            Topic {
                leaders,
                updated: now,
                batch_size,
                sticky,
            },
        );
    }

    pub(super) fn expire(&mut self, now: Instant, max_age: Duration) {
        self.topics
            .retain(|_, topic| now - topic.updated <= max_age);
    }

    /// The partition count of a known topic.
    pub(super) fn count(&self, topic: &str) -> Option<i32> {
        self.topics.get(topic)?.leaders.len().try_into().ok()
    }

    /// Whether the partition is known to exist.
    pub(super) fn has(&self, route: &Route) -> bool {
        self.slot(route).is_some()
    }

    pub(super) fn leader(&self, route: &Route) -> Option<(NodeId, &Address)> {
        let node = (*self.slot(route)?)?;
        Some((node, self.brokers.get(&node)?))
    }

    fn slot(&self, route: &Route) -> Option<&Option<NodeId>> {
        self.topics.get(&route.topic)?.leaders.get(route.index()?)
    }

    pub(super) fn forget_leader(&mut self, route: &Route) {
        if let Some(topic) = self.topics.get_mut(&route.topic)
            && let Some(leader) = route.index().and_then(|index| topic.leaders.get_mut(index))
        {
            *leader = None;
        }
    }

    /// The broker for the next lookup: known brokers first, then the bootstrap servers. Taking turns gets past a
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
