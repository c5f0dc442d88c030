//! Fetching from followers (KIP-392). A leader names a replica nearer to the consumer, which is
//! used for `metadata.max.age.ms` or until it fails. Positions are looked up only at leaders.

use std::time::{Duration, Instant};

use kafka_types::NodeId;

use super::partition::Replica;
use super::{BackoffKind, BufferMachine, Effects, Ticket};
use crate::ids::PartitionId;
use crate::model::Effect;

/// Added to the lifetime of a preferred read replica to match the Java client, which expires the
/// replica only when more than `metadata.max.age.ms` whole milliseconds have passed.
const LAST_MILLISECOND: Duration = Duration::from_millis(1);

impl<D> BufferMachine<D> {
    /// Handles a response of node `from` that names `to` as the preferred read replica.
    pub(super) fn redirected(
        &mut self,
        now: Instant,
        id: PartitionId,
        from: NodeId,
        to: NodeId,
        effects: &mut Effects<D>,
    ) {
        if from == to {
            return;
        }
        let until = now + self.config.metadata_max_age + LAST_MILLISECOND;
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        if partition.replica.is_some_and(|replica| replica.node == to) {
            // The partition is already redirected to this follower, yet the request went to the
            // leader. So the planner does not know the follower's address, and a metadata refresh
            // must supply it.
            effects.push(Effect::RefreshMetadata(partition.name.clone(), None));
            self.back_off(now, id, BackoffKind::Exponential);
            return;
        }
        // A leader may repeatedly name an unreachable replica, so repeated redirects back off.
        let failed = partition.failures > 0;
        partition.failures = partition.failures.max(1);
        let former = partition.replica.replace(Replica { node: to, until });
        if let Some(former) = former {
            self.replicas.remove(&(former.until, id));
        }
        self.leave_home(id);
        self.replicas.insert((until, id));
        effects.push(Effect::ReadFrom(id, Some(to)));
        if failed {
            self.back_off(now, id, BackoffKind::Exponential);
        }
    }

    /// Returns the partition to its leader, if it is being fetched from a follower.
    pub(super) fn read_from_leader(&mut self, id: PartitionId, effects: &mut Effects<D>) {
        if self.forget_replica(id) {
            effects.push(Effect::ReadFrom(id, None));
        }
    }

    fn forget_replica(&mut self, id: PartitionId) -> bool {
        let Some(partition) = self.partitions.get_mut(id) else {
            return false;
        };
        let Some(replica) = partition.replica.take() else {
            return false;
        };
        self.leave_home(id);
        self.replicas.remove(&(replica.until, id))
    }

    /// Stops fetching the partition from its current node, until the planner lists it for a node
    /// again. The old node's idle lanes are checked for a possible request, because they may have
    /// been waiting for this partition.
    fn leave_home(&mut self, id: PartitionId) {
        self.check_partition(id);
        self.set_home(id, None);
    }

    /// Whether `node` is the follower that the partition is fetched from.
    pub(super) fn follows(&self, id: PartitionId, node: NodeId) -> bool {
        let replica = self
            .partitions
            .get(id)
            .and_then(|partition| partition.replica);
        replica.is_some_and(|replica| replica.node == node)
    }

    /// Returns the partitions of a failed request to their leaders, if the request went to their
    /// follower.
    pub(super) fn leave_followers(&mut self, failed: &Ticket, effects: &mut Effects<D>) {
        for ask in failed.asked() {
            let found = self.partitions.get(ask.partition);
            let is_current = found.is_some_and(|found| found.epoch == ask.epoch);
            if is_current && self.follows(ask.partition, failed.node) {
                self.read_from_leader(ask.partition, effects);
            }
        }
    }

    /// Returns the partitions whose preferred replica has expired to their leaders.
    pub(super) fn end_replicas(&mut self, now: Instant, effects: &mut Effects<D>) {
        while let Some(&(until, id)) = self.replicas.first()
            && until <= now
        {
            self.replicas.pop_first();
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.replica = None;
                self.leave_home(id);
                effects.push(Effect::ReadFrom(id, None));
            }
        }
    }
}
