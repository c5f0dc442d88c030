//! The brokers and leaders that the producer knows, and the choice of a record's partition.
//!
//! A *lookup* is a Metadata or FindCoordinator request, which any broker can serve. Records without
//! a key stay in one partition for a *turn*.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use kafka_types::{Address, NodeId, Peer};
use uuid::Uuid;

use super::queue::Destination;
use super::spread::{Availability, Spread, turn_bytes};

/// What a Metadata response states about a topic.
#[derive(Debug)]
pub(crate) struct Leaders {
    /// The topic's id. Brokers before Kafka 2.8 have none.
    pub(crate) id: Option<Uuid>,
    /// The leader and the leader epoch of each partition.
    pub(crate) nodes: Vec<(Option<NodeId>, i32)>,
}

#[derive(Debug)]
pub(super) struct Topic {
    /// The topic's id, if the brokers report one.
    pub(super) id: Option<Uuid>,
    /// The leader and the leader epoch of each partition. The leader is `None` if the partition has
    /// none, or if a failure has put it in question.
    leaders: Vec<(Option<NodeId>, i32)>,
    /// When the topic was last looked up.
    pub(super) updated: Instant,
    /// When the topic last received a record.
    pub(super) used: Instant,
    /// The most bytes in a batch of several records. It shrinks when a broker rejects a batch as
    /// too large.
    pub(super) batch_size: usize,
    /// Chooses the partitions of records without a key.
    pub(super) spread: Spread,
    /// Whether the topic's latest batch was acknowledged. Metadata cannot show that writes succeed,
    /// because a principal may have Describe without Write.
    is_accepting: bool,
}

impl Topic {
    /// The partition count; `None` if the response has listed no partition.
    pub(super) fn count(&self) -> Option<i32> {
        i32::try_from(self.leaders.len())
            .ok()
            .filter(|count| *count > 0)
    }

    /// Chooses the partition for a record of `bytes` without a key, while the producer holds
    /// `backlog` bytes. `availability` gets a partition and its leader.
    pub(super) fn spread(
        &mut self,
        now: Instant,
        bytes: usize,
        backlog: usize,
        availability: impl Fn(i32, Option<NodeId>) -> Availability,
    ) -> i32 {
        let leaders = &self.leaders;
        let of_index = |index: usize| availability(index as i32, leaders[index].0);
        let limit = turn_bytes(backlog, self.batch_size);
        self.spread
            .place(now, bytes, limit, leaders.len(), of_index) as i32
    }
}

/// Corrects the `reported` leaders of a broker with stale metadata. The `known` ones must be those
/// of the same topic id, because the leader epochs of a recreated topic begin again.
fn keep_newer(reported: &mut Vec<(Option<NodeId>, i32)>, known: &[(Option<NodeId>, i32)]) {
    for (reported, known) in reported.iter_mut().zip(known) {
        // As in Java, a lower leader epoch is ignored. A negative one means that there is none.
        let is_stale = (0..known.1).contains(&reported.1);
        // After a failure, the known epoch proves nothing. It may come from the hint of a broker
        // that still has an earlier topic of this name, and would then block the partition forever.
        if is_stale && known.0.is_some() {
            *reported = *known;
        }
    }
    // A topic never loses partitions, but such a broker omits new ones.
    reported.extend(known.iter().skip(reported.len()));
}

#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub(super) brokers: BTreeMap<NodeId, Address>,
    pub(super) topics: BTreeMap<Arc<str>, Topic>,
    /// The peers that lookups skip until all others have been tried.
    avoided: HashSet<Peer>,
    /// The peers that have received a lookup since the last one that got a response.
    unanswered: HashSet<Peer>,
}

impl Cluster {
    /// Stores a topic's leaders. For a new topic, `batch_size` is the size limit of batches, and
    /// `random` selects the first partition for records without a key. A known topic keeps both.
    pub(super) fn set_leaders(
        &mut self,
        now: Instant,
        name: &Arc<str>,
        Leaders { id, nodes }: &Leaders,
        batch_size: usize,
        random: u64,
    ) {
        let id = *id;
        let mut leaders = nodes.clone();
        let known = self.topics.remove(name);
        if let Some(known) = &known
            && id.is_some()
            && known.id == id
        {
            keep_newer(&mut leaders, &known.leaders);
        }
        // An acknowledgement by a deleted topic says nothing about its successor.
        let is_accepting = known
            .as_ref()
            .is_some_and(|known| known.is_accepting && known.id == id);
        let (used, batch_size, spread) = match known {
            Some(known) => (known.used, known.batch_size, known.spread),
            None => (now, batch_size, Spread::new(random as usize)),
        };
        self.topics.insert(
            Arc::clone(name),
            Topic {
                id,
                leaders,
                used,
                updated: now,
                batch_size,
                spread,
                is_accepting,
            },
        );
    }

    /// Replaces the known brokers, unless the list is empty. A broker that is starting lists none.
    pub(crate) fn set_brokers(&mut self, brokers: BTreeMap<NodeId, Address>) {
        if !brokers.is_empty() {
            self.brokers = brokers;
        }
    }

    /// Lowers the size of the topic's batches.
    pub(super) fn limit(&mut self, topic: &str, size: usize) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.batch_size = topic.batch_size.min(size);
        }
    }

    pub(super) fn is_accepting(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|it| it.is_accepting)
    }

    pub(super) fn set_accepting(&mut self, topic: &str, is_accepting: bool) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.is_accepting = is_accepting;
        }
    }

    /// The partition count of a known topic.
    pub(crate) fn count(&self, topic: &str) -> Option<i32> {
        self.topics.get(topic)?.count()
    }

    /// Whether the partition is known to exist.
    pub(super) fn has(&self, to: &Destination) -> bool {
        self.leader_and_epoch(to).is_some()
    }

    /// The leader, if its address is known.
    pub(super) fn leader(&self, to: &Destination) -> Option<NodeId> {
        let (leader, _) = self.leader_and_epoch(to)?;
        leader.filter(|node| self.brokers.contains_key(node))
    }

    pub(super) fn peer(&self, node: NodeId) -> Option<Peer> {
        let address = self.brokers.get(&node)?.clone();
        Some(Peer {
            node: Some(node.0),
            address,
        })
    }

    /// The leader and the leader epoch of a partition that is known to exist.
    fn leader_and_epoch(&self, to: &Destination) -> Option<&(Option<NodeId>, i32)> {
        self.topics.get(&to.topic)?.leaders.get(to.index()?)
    }

    /// Replaces the leader after a failure, and returns whether the new one is known. As in Java, a
    /// `hint` counts only if its leader epoch is newer, so that two brokers cannot keep referring
    /// to each other (KIP-951).
    pub(super) fn replace_leader(&mut self, to: &Destination, hint: Option<(NodeId, i32)>) -> bool {
        let topic = self.topics.get_mut(&to.topic);
        let Some((leader, epoch)) = topic.and_then(|topic| topic.leaders.get_mut(to.index()?))
        else {
            return false;
        };
        match hint {
            Some((hinted_leader, hinted_epoch)) if hinted_epoch > *epoch => {
                *leader = Some(hinted_leader);
                *epoch = hinted_epoch;
                true
            }
            _ => {
                *leader = None;
                false
            }
        }
    }

    /// The broker for the next lookup. The known brokers are tried in rotation, which gets past one
    /// that is down or has stale metadata. As in Java, the bootstrap servers follow only when none
    /// responds, because their addresses may belong to another cluster by now.
    pub(super) fn next_peer(
        &mut self,
        bootstrap: &[Address],
        is_usable: impl Fn(&Peer) -> bool,
    ) -> Option<Peer> {
        // A broker that `is_usable` rejects as busy does not count as tried.
        let has_tried_all = self.peers(&[]).all(|peer| self.unanswered.contains(&peer));
        if !has_tried_all && self.untried(&[], &is_usable).is_none() {
            // Every usable broker has had its place in this rotation. The next rotation skips only
            // those that have been tried since the last response.
            self.avoided.clone_from(&self.unanswered);
            // If only brokers that have failed are free, the lookup waits. Retrying those would
            // keep a busy one from ever being tried.
            self.untried(&[], &is_usable)?;
        }
        let bootstrap = if has_tried_all { bootstrap } else { &[] };
        let peer = match self.untried(bootstrap, &is_usable) {
            Some(peer) => peer,
            None => {
                // No usable peer is left, so the rotation begins again.
                self.avoided.clear();
                self.untried(bootstrap, &is_usable)?
            }
        };
        self.avoid(&peer);
        self.unanswered.insert(peer.clone());
        Some(peer)
    }

    /// Makes lookups try the other peers before this one.
    pub(super) fn avoid(&mut self, peer: &Peer) {
        self.avoided.insert(peer.clone());
    }

    /// Whether a broker has been tried since the last successful lookup.
    pub(super) fn awaits_lookup(&self) -> bool {
        !self.unanswered.is_empty()
    }

    /// Notes a response to a lookup. The rotation of the brokers continues, but that of the
    /// bootstrap servers, which have no node id, begins again.
    pub(super) fn lookup_succeeded(&mut self) {
        self.unanswered.clear();
        self.avoided.retain(|peer| peer.node.is_some());
    }

    /// The first usable peer that is not avoided.
    fn untried(&self, bootstrap: &[Address], is_usable: impl Fn(&Peer) -> bool) -> Option<Peer> {
        self.peers(bootstrap)
            .find(|peer| !self.avoided.contains(peer) && is_usable(peer))
    }

    /// The known brokers, followed by `bootstrap`.
    pub(crate) fn peers<'a>(&'a self, bootstrap: &'a [Address]) -> impl Iterator<Item = Peer> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_replaces_a_hinted_leader_that_has_failed_whatever_its_epoch() {
        let topic = Arc::from("t");
        let to = Destination::new(&topic, Some(0));
        let id = Some(Uuid::from_u128(1));
        let nodes = vec![(Some(NodeId(1)), 1)];
        let leaders = Leaders { id, nodes };
        let mut cluster = Cluster::default();
        cluster.set_leaders(actor_kit::now(), &topic, &leaders, 1, 0);
        assert!(cluster.replace_leader(&to, Some((NodeId(2), 50))));
        cluster.replace_leader(&to, None);
        cluster.set_leaders(actor_kit::now(), &topic, &leaders, 1, 0);
        assert_eq!(cluster.topics[&topic].leaders, leaders.nodes);
    }

    #[test]
    fn a_lower_leader_epoch_is_ignored_only_for_the_same_topic_id() {
        let topic = Arc::from("t");
        let first = Some(Uuid::from_u128(1));
        let recreated = Some(Uuid::from_u128(2));
        for (ids, epoch, expected) in [
            ([first, first], 4, 1),
            ([first, first], 5, 2),
            ([first, first], -1, 2),
            ([first, recreated], 0, 2),
            ([None, None], 0, 2),
        ] {
            let mut cluster = Cluster::default();
            for (id, leader) in ids.into_iter().zip([(1, 5), (2, epoch)]) {
                let nodes = vec![(Some(NodeId(leader.0)), leader.1)];
                cluster.set_leaders(actor_kit::now(), &topic, &Leaders { id, nodes }, 1, 0);
            }
            let (leader, _) = cluster.topics[&topic].leaders[0];
            assert_eq!(leader, Some(NodeId(expected)), "{ids:?}, epoch {epoch}");
        }
    }
}
