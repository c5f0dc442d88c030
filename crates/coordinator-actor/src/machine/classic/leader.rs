//! The duties of a classic group's leader: it computes the assignment, and watches the topics of
//! all members for changes.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use kafka_types::{ClusterSnapshot, NodeId};

use crate::assign::{
    AssignError, Assignments, Assignor, Job, Member, PartitionMetadata, RebalanceProtocol,
    Subscription, TopicsMetadata,
};
use crate::model::{JobId, Joined};

/// How far a member has come with the assignments for its SyncGroup request.
#[derive(Debug, Default)]
pub(super) enum Computation {
    #[default]
    NotStarted,
    Running(JobId),
    Ended(Result<Assignments, AssignError>),
}

#[derive(Debug, Default)]
pub(super) struct Leader {
    pub(super) computation: Computation,
    members: Arc<[Member]>,
    topics: BTreeSet<Arc<str>>,
    /// The metadata on which the last assignment was based; `None` if this member is not the
    /// leader.
    last_inputs: Option<BTreeMap<Arc<str>, Vec<PartitionMetadata>>>,
}

impl Leader {
    /// The topics to which any member subscribes.
    pub(super) const fn topics(&self) -> &BTreeSet<Arc<str>> {
        &self.topics
    }

    /// Stores the members from a JoinGroup response. A member whose subscription cannot be decoded
    /// gets no partitions.
    ///
    /// An older broker sends a restarted static leader no members. It then watches its `own`
    /// topics.
    pub(super) fn set_members(&mut self, joined: &Joined, own: Option<&BTreeSet<Arc<str>>>) {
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
        let own = if joined.members.is_empty() { own } else { None };
        // Most members subscribe to the same topics, so the names are deduplicated before they are
        // sorted.
        let distinct: HashSet<_> = subscribed
            .flatten()
            .chain(own.into_iter().flatten())
            .collect();
        self.topics = distinct.into_iter().cloned().collect();
    }

    /// Whether the snapshot has metadata or an error for each of the group's topics.
    pub(super) fn knows_enough(&self, cluster: &ClusterSnapshot) -> bool {
        let is_known = |topic: &Arc<str>| {
            cluster.topics.contains_key(topic) || cluster.missing.contains_key(topic)
        };
        self.topics.iter().all(is_known)
    }

    /// Returns the job that computes the assignment from this metadata.
    pub(super) fn job(
        &self,
        assignor: &Arc<dyn Assignor>,
        rebalances: RebalanceProtocol,
        cluster: &ClusterSnapshot,
    ) -> Job {
        let mut topics = TopicsMetadata::default();
        for (name, partitions) in self.shape(cluster, &cluster.racks) {
            topics.insert(name, partitions);
        }
        Job {
            assignor: Arc::clone(assignor),
            rebalances,
            cluster: topics,
            members: Arc::clone(&self.members),
        }
    }

    pub(super) const fn is_computing(&self) -> bool {
        matches!(self.computation, Computation::Running(_))
    }

    /// Stores a job's result, unless the job was for an earlier join, whose members may have been
    /// others.
    pub(super) fn computed(&mut self, id: JobId, result: Result<Assignments, AssignError>) {
        if matches!(self.computation, Computation::Running(running) if running == id) {
            self.computation = Computation::Ended(result);
        }
    }

    /// Takes the result of a computation that has ended.
    pub(super) fn take_result(&mut self) -> Option<Result<Assignments, AssignError>> {
        match std::mem::take(&mut self.computation) {
            Computation::Ended(result) => Some(result),
            unfinished => {
                self.computation = unfinished;
                None
            }
        }
    }

    /// Records the metadata on which the current assignment is based.
    pub(super) fn remember(&mut self, cluster: &ClusterSnapshot) {
        self.last_inputs = Some(self.assignment_inputs(cluster));
    }

    /// The metadata whose change requires a rebalance: the partitions of the group's topics.
    /// Replica racks are included only if a member has a rack (KIP-881), so that a broker failure
    /// does not rebalance a group that ignores racks.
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

    /// Whether the partitions or replica racks of the group's topics have changed since the last
    /// assignment. Returns true only once for each change.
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

    /// Returns, for each topic that a member subscribes to and that has metadata, its partitions
    /// with the racks of their replicas.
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
