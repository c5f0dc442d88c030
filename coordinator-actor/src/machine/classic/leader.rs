//! The duties of a classic group's leader: it computes the assignment, and watches the topics of all members for
//! changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_types::{ClusterSnapshot, NodeId};

use crate::assign::{
    AssignError, Assignment, Assignor, Member, PartitionMetadata, RebalanceProtocol, Subscription,
    TopicsMetadata, verified,
};
use crate::model::Joined;

#[derive(Debug, Default)]
pub(super) struct Leader {
    members: Vec<Member>,
    topics: BTreeSet<Arc<str>>,
    /// The metadata on which the last assignment was based; `None` if this member is not the leader.
    last_inputs: Option<BTreeMap<Arc<str>, Vec<PartitionMetadata>>>,
}

impl Leader {
    /// The topics to which any member subscribes.
    pub(super) const fn topics(&self) -> &BTreeSet<Arc<str>> {
        &self.topics
    }

    /// Stores the members from a JoinGroup response. A member whose subscription cannot be decoded gets no partitions.
    pub(super) fn set_members(&mut self, joined: &Joined) {
        let members = joined.members.iter().map(|(id, instance_id, metadata)| {
            let subscription = Subscription::decode(metadata).unwrap_or_default();
            let member = Member::new(&**id, subscription);
            match instance_id {
                Some(instance_id) => member.with_instance_id(&**instance_id),
                None => member,
            }
        });
        self.members = members.collect();
        let subscribed = self
            .members
            .iter()
            .map(|member| &member.subscription.topics);
        self.topics = subscribed.flatten().cloned().collect();
    }

    /// Whether the snapshot has metadata or an error for each of the group's topics.
    pub(super) fn knows_enough(&self, cluster: &ClusterSnapshot) -> bool {
        let is_known = |topic: &Arc<str>| {
            cluster.topics.contains_key(topic) || cluster.missing.contains_key(topic)
        };
        self.topics.iter().all(is_known)
    }

    /// Runs the assignor, and returns each member's id and encoded assignment for the SyncGroup request.
    pub(super) fn assign(
        &self,
        assignor: &dyn Assignor,
        rebalances: RebalanceProtocol,
        cluster: &ClusterSnapshot,
    ) -> Result<Vec<(Arc<str>, Bytes)>, AssignError> {
        let mut topics = TopicsMetadata::default();
        for (name, partitions) in self.shape(cluster, &cluster.racks) {
            topics.insert(name, partitions);
        }
        let assigned = verified::assign(assignor, rebalances, &topics, &self.members)?;
        let members = self.members.iter().zip(assigned);
        members
            .map(|(member, partitions)| {
                let assignment = Assignment::new(partitions).encode(Assignment::VERSION)?;
                Ok((member.id.as_str().into(), assignment))
            })
            .collect()
    }

    /// Records the metadata on which the current assignment is based.
    pub(super) fn remember(&mut self, cluster: &ClusterSnapshot) {
        self.last_inputs = Some(self.assignment_inputs(cluster));
    }

    /// The metadata whose change requires a rebalance: the partitions of the group's topics. Replica racks are included
    /// only if a member has a rack (KIP-881), so that a broker failure does not rebalance a group that ignores racks.
    fn assignment_inputs(
        &self,
        cluster: &ClusterSnapshot,
    ) -> BTreeMap<Arc<str>, Vec<PartitionMetadata>> {
        let mut members = self.members.iter();
        if members.any(|member| member.subscription.rack_id.is_some()) {
            self.shape(cluster, &cluster.racks)
        } else {
            self.shape(cluster, &BTreeMap::new())
        }
    }

    /// Whether the partitions or replica racks of the group's topics have changed since the last assignment. Returns
    /// true only once for each change.
    pub(super) fn sees_change(&mut self, cluster: &ClusterSnapshot) -> bool {
        let Some(last_inputs) = &self.last_inputs else {
            return false;
        };
        let assignment_inputs = self.assignment_inputs(cluster);
        let differs = *last_inputs != assignment_inputs;
        if differs {
            self.last_inputs = Some(assignment_inputs);
        }
        differs
    }

    /// Returns, for each topic that a member subscribes to and that has metadata, its partitions with the racks of
    /// their replicas.
    fn shape(
        &self,
        cluster: &ClusterSnapshot,
        racks: &BTreeMap<NodeId, Arc<str>>,
    ) -> BTreeMap<Arc<str>, Vec<PartitionMetadata>> {
        let topics = self.topics.iter();
        let known = topics.filter_map(|topic| cluster.topics.get_key_value(topic));
        known
            .map(|(name, topic)| {
                let partitions = 0_i32..;
                let partitions = partitions.take(topic.partitions.len());
                let partitions = partitions.map(|index| {
                    let replicas = topic.replicas.of(index).iter();
                    let racks = replicas.filter_map(|node| racks.get(node));
                    PartitionMetadata::on_racks(racks.cloned())
                });
                (Arc::clone(name), partitions.collect())
            })
            .collect()
    }
}
