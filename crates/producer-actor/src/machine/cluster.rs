//! The brokers and leaders that the producer knows, and the choice of a record's partition.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{Address, NodeId, Peer};
use uuid::Uuid;

use super::brokers::Standing;
use super::queue::Route;

#[derive(Debug)]
pub(crate) struct Leaders {
    /// Brokers before Kafka 2.8 have no topic ids.
    pub(crate) id: Option<Uuid>,
    /// By partition.
    pub(crate) nodes: Vec<Option<NodeId>>,
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) id: Option<Uuid>,
    leaders: Vec<Option<NodeId>>,
    distinct_leaders: BTreeSet<NodeId>,
    /// When it was last looked up.
    pub(super) updated: Instant,
    /// When it last received a record.
    pub(super) used: Instant,
    /// The most bytes in a batch of several records. It shrinks when a broker rejects a batch as too large.
    pub(super) batch_size: usize,
    /// The partition for records without a key, and the bytes placed there since it was chosen.
    sticky: (usize, usize),
}

impl Topic {
    pub(super) fn count(&self) -> Option<i32> {
        i32::try_from(self.leaders.len())
            .ok()
            .filter(|count| *count > 0)
    }

    /// The partition for `bytes` of records without a key. It changes after a batch, or as soon as another leader has a better
    /// standing. Otherwise the slowest broker would collect the most records (KAFKA-10888).
    pub(super) fn spread(
        &mut self,
        bytes: usize,
        standing: impl Fn(NodeId) -> Standing,
        is_avoided: impl Fn(i32) -> bool,
    ) -> i32 {
        let ((current, placed), count) = (self.sticky, self.leaders.len());
        let rank = |index: usize| {
            (
                !is_avoided(index as i32),
                self.leaders[index].map(&standing),
            )
        };
        let best = (
            true,
            self.distinct_leaders
                .iter()
                .map(|node| standing(*node))
                .max(),
        );
        let first = current + usize::from(placed >= self.batch_size);
        let candidates = || (first..first + count).map(|index| index % count);
        let chosen = candidates()
            .find(|index| rank(*index) == best)
            .or_else(|| candidates().min_by_key(|index| Reverse(rank(*index))))
            .unwrap_or(0);
        let before = if (chosen, first) == (current, current) {
            placed
        } else {
            0
        };
        self.sticky = (chosen, before + bytes);
        chosen as i32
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
        Leaders {
            id,
            nodes: mut leaders,
        }: Leaders,
        batch_size: usize,
        random: u64,
    ) {
        let first = (random as usize).checked_rem(leaders.len()).unwrap_or(0);
        let known = self.topics.get(name);
        // A topic never loses partitions, but a broker with stale metadata omits new ones.
        if let Some(known) = known.filter(|known| id.is_some() && known.id == id) {
            leaders.extend(known.leaders.iter().skip(leaders.len()));
        }
        let used = known.map_or(now, |known| known.used);
        let (batch_size, sticky) = known.map_or((batch_size, (first, 0)), |topic| {
            (topic.batch_size, topic.sticky)
        });
        self.topics.insert(
            Arc::clone(name),
            Topic {
                id,
                distinct_leaders: leaders.iter().flatten().copied().collect(),
                leaders,
                used,
                updated: now,
                batch_size,
                sticky,
            },
        );
    }

    /// Forgets the topics that have received no record for `max_age`, and have none waiting. No refresh may recreate such a topic after
    /// its deletion.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        max_age: Duration,
        has_records: impl Fn(&Arc<str>) -> bool,
    ) {
        self.topics
            .retain(|name, topic| now - topic.used <= max_age || has_records(name));
    }

    /// The partition count of a known topic.
    pub(super) fn count(&self, topic: &str) -> Option<i32> {
        self.topics.get(topic)?.count()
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
    pub(super) fn next_peer(
        &mut self,
        bootstrap: &[Address],
        is_usable: impl Fn(&Peer) -> bool,
    ) -> Option<Peer> {
        let peer = self.untried(bootstrap, &is_usable).or_else(|| {
            self.avoided.clear();
            self.untried(bootstrap, &is_usable)
        })?;
        self.avoid(&peer);
        Some(peer)
    }

    pub(super) fn avoid(&mut self, peer: &Peer) {
        self.avoided.insert(peer.address.clone());
    }

    fn untried(&self, bootstrap: &[Address], is_usable: impl Fn(&Peer) -> bool) -> Option<Peer> {
        self.peers(bootstrap)
            .find(|peer| !self.avoided.contains(&peer.address) && is_usable(peer))
    }

    pub(super) fn peers<'a>(&'a self, bootstrap: &'a [Address]) -> impl Iterator<Item = Peer> {
        let known = self
            .brokers
            .iter()
            .map(|(node, address)| (Some(node.0), address));
        let all = known.chain(bootstrap.iter().map(|address| (None, address)));
        all.map(|(node, address)| Peer {
            node,
            address: address.clone(),
        })
    }
}
