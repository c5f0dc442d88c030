use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::PartitionId;

/// Partitions, each with the member epoch at which the member got it (KIP-1251).
pub(crate) type Owned = BTreeMap<PartitionId, i32>;

/// A member's progress towards its target assignment (KIP-848).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    Stable,
    /// The member must revoke partitions and has not acknowledged that yet.
    UnrevokedPartitions,
    /// Other members still hold partitions of this member's target.
    UnreleasedPartitions,
}

/// A member of a KIP-848 group.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) client_id: String,
    pub(crate) rack: Option<String>,
    pub(super) rebalance_timeout: Duration,
    pub(crate) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(crate) topics: BTreeSet<String>,
    /// The subscribed pattern; empty for none.
    pub(crate) regex: String,
    pub(super) assignor: Option<String>,
    pub(crate) assigned: Owned,
    pub(super) to_revoke: Owned,
}

impl Member {
    pub(super) fn new(id: &str, instance: Option<&str>) -> Self {
        Self {
            id: Arc::from(id),
            instance: instance.map(Arc::from),
            client_id: String::new(),
            rack: None,
            rebalance_timeout: Duration::ZERO,
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            topics: BTreeSet::new(),
            regex: String::new(),
            assignor: None,
            assigned: Owned::new(),
            to_revoke: Owned::new(),
        }
    }

    /// The assigned partitions and those whose revocation is pending.
    pub(crate) fn held(&self) -> impl Iterator<Item = &PartitionId> {
        self.assigned.keys().chain(self.to_revoke.keys())
    }

    /// Whether the partition is assigned or pending revocation, so that no other member may get it.
    pub(super) fn holds(&self, partition: &PartitionId) -> bool {
        self.assigned.contains_key(partition) || self.to_revoke.contains_key(partition)
    }

    /// The member epoch at which a partition that is still held was assigned.
    pub(super) fn epoch_of(&self, partition: &PartitionId) -> Option<i32> {
        let held = self.assigned.get(partition);
        held.or_else(|| self.to_revoke.get(partition)).copied()
    }

    /// Takes the next step towards the target. `is_free` returns whether no other member holds a
    /// partition. `owned` is the heartbeat's list of owned partitions, if it had one.
    pub(super) fn reconcile(
        &mut self,
        target_epoch: i32,
        target: &BTreeSet<PartitionId>,
        owned: Option<&BTreeSet<PartitionId>>,
        is_free: impl Fn(&PartitionId) -> bool,
    ) {
        let owns_any = |partitions: &Owned| match owned {
            None => true,
            Some(owned) => owned.iter().any(|own| partitions.contains_key(own)),
        };
        match self.state {
            MemberState::Stable if self.epoch == target_epoch => return,
            MemberState::UnrevokedPartitions if owns_any(&self.to_revoke) => return,
            _ => {}
        }
        let (kept, revoked): (Owned, Owned) = self
            .assigned
            .iter()
            .map(|(partition, epoch)| (*partition, *epoch))
            .partition(|(partition, _)| target.contains(partition));
        self.previous_epoch = self.epoch;
        if !revoked.is_empty() && owns_any(&revoked) {
            self.state = MemberState::UnrevokedPartitions;
            self.assigned = kept;
            self.to_revoke = revoked;
            return;
        }
        let wanted = target
            .iter()
            .filter(|partition| !kept.contains_key(partition));
        let (free, held): (Vec<PartitionId>, Vec<PartitionId>) =
            wanted.copied().partition(|partition| is_free(partition));
        self.assigned = kept;
        let new = free.into_iter().map(|partition| (partition, target_epoch));
        self.assigned.extend(new);
        self.to_revoke.clear();
        self.epoch = target_epoch;
        self.state = match held.is_empty() {
            true => MemberState::Stable,
            false => MemberState::UnreleasedPartitions,
        };
    }
}
