use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::cluster::PartitionId;

pub(crate) const OPEN_EPOCH: i32 = 0;
pub(crate) const CLOSE_EPOCH: i32 = -1;

/// A member has at most one session with each node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionKey {
    pub(crate) group: Arc<str>,
    pub(crate) member: Arc<str>,
    pub(crate) node: i32,
}

impl SessionKey {
    /// The key of the group's state in a partition.
    pub(crate) fn share_partition(&self, id: PartitionId) -> (Arc<str>, PartitionId) {
        (Arc::clone(&self.group), id)
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    /// The connection that opened the session, and whose end closes it.
    pub(crate) connection: u64,
    pub(crate) next_epoch: i32,
    /// The partitions in the order in which they were added.
    partitions: Vec<PartitionId>,
    /// Partitions whose last response had no error.
    healthy: BTreeSet<PartitionId>,
    /// Partitions that have existed during the session.
    pub(crate) resolved: BTreeSet<PartitionId>,
}

impl Session {
    pub(crate) fn new(connection: u64) -> Self {
        Self {
            connection,
            next_epoch: OPEN_EPOCH,
            partitions: Vec::new(),
            healthy: BTreeSet::new(),
            resolved: BTreeSet::new(),
        }
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions.iter().copied()
    }

    pub(crate) fn advance(&mut self, epoch: i32) -> Result<(), ResponseError> {
        if epoch != self.next_epoch {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        self.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }

    pub(crate) fn update(
        &mut self,
        added: impl Iterator<Item = PartitionId>,
        forgotten: &[PartitionId],
    ) {
        let mut present: BTreeSet<_> = self.partitions().collect();
        self.partitions
            .extend(added.filter(|id| present.insert(*id)));
        for id in forgotten {
            present.remove(id);
            self.healthy.remove(id);
            self.resolved.remove(id);
        }
        self.partitions.retain(|id| present.contains(id));
    }

    /// Records a partition's result. Returns whether the response lists it even without records: it
    /// is new, has failed or has recovered.
    pub(crate) fn must_report(&mut self, id: PartitionId, failed: bool) -> bool {
        if failed {
            self.healthy.remove(&id);
        }
        failed || self.healthy.insert(id)
    }
}
