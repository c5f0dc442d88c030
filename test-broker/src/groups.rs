//! Groups: their coordinators, members and committed offsets.
//!
//! No task keeps time; the current time is always an argument. Deadlines are stored in
//! [`Timers`](timers::Timers), and callers must run [`Groups::advance`] before they handle a
//! request, inspect a group or wait for one.

pub(crate) mod classic;
pub(crate) mod consumer;
mod coordinators;
mod describe;
mod offsets;
pub(crate) mod share;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::sync::futures::OwnedNotified;
use tokio::sync::{Notify, watch};

use classic::ClassicGroup;
use consumer::{ConsumerGroup, HeartbeatFields};
pub(crate) use coordinators::{Coordinators, partition_of};
pub use describe::{GroupDescription, GroupMember, GroupProtocol, GroupState};
use kafka_protocol::ResponseError;
pub(crate) use offsets::{Committed, Offsets, Orphans};
pub use share::ShareAssignor;
use share::ShareGroup;

use crate::cluster::Topics;
use crate::settings::GroupSettings;
use crate::transactions::Outcome;

/// All groups of the cluster. They belong to no node, because Kafka keeps them in a replicated
/// topic.
#[derive(Debug)]
pub(crate) struct Groups {
    pub(crate) coordinators: Coordinators,
    pub(crate) settings: GroupSettings,
    pub(crate) orphans: Orphans,
    by_id: BTreeMap<Arc<str>, Group>,
    /// Each group's earliest deadline, in time order.
    due: BTreeSet<(Duration, Arc<str>)>,
    /// The earliest deadline, as last published to waiting tasks.
    next: Option<Duration>,
    /// Signals that `next` has changed. A `watch` would wake the waiting tasks in random order.
    next_changed: Arc<Notify>,
    /// A counter that increments with every change to a group.
    pub(crate) changes: watch::Sender<u64>,
    rng: Rng,
}

/// One group.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) offsets: Offsets,
    membership: Membership,
    /// When a classic group last had members. Tracked only if offsets expire.
    occupied_at: Duration,
}

/// Which protocol the members use. An empty group can change it, except to or from a share group.
#[derive(Debug)]
enum Membership {
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
}

impl Default for Membership {
    fn default() -> Self {
        Self::Classic(Box::default())
    }
}

impl Group {
    pub(crate) fn is_share(&self) -> bool {
        matches!(self.membership, Membership::Share(_))
    }

    /// The membership state, if this is a share group.
    pub(crate) fn share(&self) -> Option<&ShareGroup> {
        match &self.membership {
            Membership::Share(group) => Some(group),
            Membership::Classic(_) | Membership::Consumer(_) => None,
        }
    }

    /// The membership state, if this is a classic group.
    pub(crate) fn classic(&self) -> Option<&ClassicGroup> {
        match &self.membership {
            Membership::Classic(group) => Some(group),
            Membership::Consumer(_) | Membership::Share(_) => None,
        }
    }

    /// The membership state, if this is a KIP-848 group.
    pub(crate) fn consumer(&self) -> Option<&ConsumerGroup> {
        match &self.membership {
            Membership::Classic(_) | Membership::Share(_) => None,
            Membership::Consumer(group) => Some(group),
        }
    }

    /// The classic group for a member's request. Any other type of group fails with
    /// UNKNOWN_MEMBER_ID.
    pub(crate) fn classic_member(&mut self) -> Result<&mut ClassicGroup, ResponseError> {
        match &mut self.membership {
            Membership::Classic(group) => Ok(group),
            Membership::Consumer(_) | Membership::Share(_) => Err(ResponseError::UnknownMemberId),
        }
    }

    /// Removes members, each identified by member id or by instance id alone. Returns one result
    /// per member, in order.
    pub(crate) fn leave(
        &mut self,
        members: &[(&str, Option<&str>)],
        now: Duration,
        initial_delay: Duration,
    ) -> Vec<Result<(), ResponseError>> {
        match &mut self.membership {
            Membership::Classic(group) => group.leave(members, now, initial_delay),
            Membership::Consumer(group) => group.remove(members),
            Membership::Share(_) => vec![Err(ResponseError::UnknownMemberId); members.len()],
        }
    }

    /// The classic group for a JoinGroup. An empty KIP-848 group is converted.
    pub(crate) fn as_classic(&mut self) -> Result<&mut ClassicGroup, ResponseError> {
        if self
            .consumer()
            .is_some_and(|group| group.members().is_empty())
        {
            self.membership = Membership::default();
        }
        match &mut self.membership {
            Membership::Classic(group) => Ok(group),
            Membership::Consumer(_) | Membership::Share(_) => {
                Err(ResponseError::InconsistentGroupProtocol)
            }
        }
    }

    /// The KIP-848 group for a heartbeat. An empty classic group is converted if the member is
    /// joining.
    pub(crate) fn as_consumer(
        &mut self,
        heartbeat: &HeartbeatFields<'_>,
        session_timeout: Duration,
    ) -> Result<&mut ConsumerGroup, ResponseError> {
        if heartbeat.joins() && self.classic().is_some_and(ClassicGroup::is_empty) {
            heartbeat.check_regex()?;
            self.membership = Membership::Consumer(Box::new(ConsumerGroup::new(session_timeout)));
        }
        match &mut self.membership {
            Membership::Classic(_) | Membership::Share(_) => Err(ResponseError::GroupIdNotFound),
            Membership::Consumer(group) => Ok(group),
        }
    }

    /// Only an empty group loses offsets. A classic one counts the retention from when it became
    /// empty (KIP-211); a group of KIP-848 counts it from each commit.
    fn expire_offsets(&mut self, now: Duration, retention: Duration) {
        let retained_since = match &self.membership {
            Membership::Classic(group) if group.is_empty() => self.occupied_at,
            Membership::Consumer(group) if group.members().is_empty() => Duration::ZERO,
            Membership::Classic(_) | Membership::Consumer(_) | Membership::Share(_) => {
                self.occupied_at = now;
                return;
            }
        };
        if let Some(time) = now
            .checked_sub(retention)
            .filter(|time| retained_since <= *time)
        {
            self.offsets.expire(time);
        }
    }

    fn first_deadline(&self) -> Option<Duration> {
        match &self.membership {
            Membership::Classic(group) => group.first_deadline(),
            Membership::Consumer(group) => group.first_deadline(),
            Membership::Share(group) => group.first_deadline(),
        }
    }

    fn advance(&mut self, now: Duration, initial_delay: Duration) {
        match &mut self.membership {
            Membership::Classic(group) => group.advance(now, initial_delay),
            Membership::Consumer(group) => group.advance(now),
            Membership::Share(group) => group.advance(now),
        }
    }

    fn reload(&mut self, now: Duration) {
        match &mut self.membership {
            Membership::Classic(group) => group.reload(now),
            Membership::Consumer(group) => group.reload(now),
            Membership::Share(group) => group.reload(now),
        }
    }

    /// Stops all timers until the next reload.
    fn stop_timers(&mut self) {
        match &mut self.membership {
            Membership::Classic(group) => group.stop_timers(),
            Membership::Consumer(group) => group.stop_timers(),
            Membership::Share(group) => group.stop_timers(),
        }
    }

    fn expel(&mut self, member: &str, now: Duration, initial_delay: Duration) -> bool {
        match &mut self.membership {
            Membership::Classic(group) => group.expel(member, now, initial_delay),
            Membership::Consumer(group) => group.fence(member),
            Membership::Share(group) => group.remove(member),
        }
    }
}

impl Groups {
    pub(crate) fn new(nodes: &[i32], settings: GroupSettings, rng: Rng) -> Self {
        Self {
            coordinators: Coordinators::new(nodes),
            settings,
            orphans: Orphans::Deleted,
            by_id: BTreeMap::new(),
            due: BTreeSet::new(),
            next: None,
            next_changed: Arc::new(Notify::new()),
            changes: watch::Sender::new(0),
            rng,
        }
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Group> {
        self.by_id.get(id)
    }

    /// All groups, by their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Group)> {
        self.by_id.iter().map(|(id, group)| (&**id, group))
    }

    /// Generates a classic member id. As in Kafka, it starts with the client id or instance id.
    pub(crate) fn new_member_id(&mut self, name: &str) -> Arc<str> {
        let random = uuid::Builder::from_random_bytes(self.rng.u128(..).to_be_bytes());
        Arc::from(format!("{name}-{}", random.into_uuid()))
    }

    /// Generates a KIP-848 member id of 22 characters, the length of Kafka's Base64 UUIDs.
    pub(crate) fn new_consumer_id(&mut self) -> String {
        (0..22).map(|_| self.rng.alphanumeric()).collect()
    }

    /// Changes a group and reschedules its deadline; `None` if the group does not exist.
    pub(crate) fn change<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut Group) -> T,
    ) -> Option<T> {
        let (id, group) = match self.by_id.get_key_value(id) {
            Some((id, _)) => {
                let id = Arc::clone(id);
                let group = self.by_id.get_mut(&id)?;
                (id, group)
            }
            None => return None,
        };
        let before = group.first_deadline();
        let result = change(group);
        let after = group.first_deadline();
        if before != after {
            if let Some(before) = before {
                self.due.remove(&(before, Arc::clone(&id)));
            }
            if let Some(after) = after {
                self.due.insert((after, id));
            }
            self.publish_next_deadline();
        }
        self.changes.send_modify(|count| *count += 1);
        Some(result)
    }

    /// Changes a group, creating it first if necessary.
    pub(crate) fn change_or_create<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut Group) -> T,
    ) -> Option<T> {
        if !self.by_id.contains_key(id) {
            self.by_id.insert(Arc::from(id), Group::default());
        }
        self.change(id, change)
    }

    /// Applies a ShareGroupHeartbeat. A joining member creates the group, unless another type of
    /// group has the id.
    pub(crate) fn share_heartbeat(
        &mut self,
        id: &str,
        heartbeat: share::Heartbeat<'_>,
        topics: &Topics,
        now: Duration,
    ) -> Result<share::MemberUpdate, ResponseError> {
        if heartbeat.epoch == share::JOIN {
            self.by_id.entry(Arc::from(id)).or_insert_with(|| Group {
                membership: Membership::Share(Box::default()),
                ..Group::default()
            });
        }
        let update = self.change(id, |group| match &mut group.membership {
            Membership::Share(group) => Some(group.heartbeat(heartbeat, topics, now)),
            Membership::Classic(_) | Membership::Consumer(_) => None,
        });
        update.flatten().ok_or(ResponseError::GroupIdNotFound)?
    }

    fn publish_next_deadline(&mut self) {
        let next = self.due.first().map(|(time, _)| *time);
        if self.next != next {
            self.next = next;
            self.next_changed.notify_waiters();
        }
    }

    /// The earliest deadline, and a future that completes when that deadline changes.
    pub(crate) fn next(&self) -> (Option<Duration>, OwnedNotified) {
        (self.next, Arc::clone(&self.next_changed).notified_owned())
    }

    /// Fires all timers that are due, in order. Groups whose coordinator is loading have no running
    /// timers.
    pub(crate) fn advance(&mut self, now: Duration) {
        let delay = self.settings.initial_rebalance_delay;
        while let Some((time, id)) = self.due.first().filter(|(time, _)| *time <= now).cloned() {
            self.expire_offsets(time);
            self.change(&id, |group| group.advance(time, delay));
        }
        self.expire_offsets(now);
    }

    fn expire_offsets(&mut self, now: Duration) {
        if let Some(retention) = self.settings.offsets_retention {
            for group in self.by_id.values_mut() {
                group.expire_offsets(now, retention);
            }
        }
    }

    /// Removes a member. Returns whether it was in the group.
    pub(crate) fn expel(&mut self, group: &str, member: &str, now: Duration) -> bool {
        let delay = self.settings.initial_rebalance_delay;
        let expelled = self.change(group, |group| group.expel(member, now, delay));
        expelled.unwrap_or(false)
    }

    /// Deletes a group with its offsets.
    pub(crate) fn delete(&mut self, id: &str) {
        self.by_id.remove(id);
        self.due.retain(|(_, group)| &**group != id);
        self.publish_next_deadline();
        self.changes.send_modify(|count| *count += 1);
    }

    fn reload(&mut self, partitions: &[usize], now: Duration) {
        let ids = self.by_id.keys();
        let moved = ids.filter(|id| partitions.contains(&partition_of(id)));
        let moved: Vec<Arc<str>> = moved.cloned().collect();
        for id in moved {
            let is_active = self.coordinators.is_active(partition_of(&id));
            self.change(&id, |group| {
                group.reload(now);
                if !is_active {
                    group.stop_timers();
                }
            });
        }
    }

    /// Moves a dead node's groups to another coordinator.
    pub(crate) fn node_died(&mut self, node: i32, live: &[i32], now: Duration) {
        let moved = self.coordinators.node_died(node, live);
        self.reload(&moved, now);
    }

    /// Assigns the groups that have no coordinator to a restarted node.
    pub(crate) fn node_returned(&mut self, node: i32, now: Duration) {
        let moved = self.coordinators.node_returned(node);
        self.reload(&moved, now);
    }

    /// Moves a group, and with it all groups of its partition of `__consumer_offsets`.
    pub(crate) fn move_coordinator(&mut self, group: &str, node: i32, now: Duration) {
        let partition = partition_of(group);
        self.coordinators.set_node(partition, node);
        self.reload(&[partition], now);
    }

    pub(crate) fn set_loading(&mut self, group: &str, loading: bool, now: Duration) {
        let partition = partition_of(group);
        self.coordinators.set_loading(partition, loading);
        self.reload(&[partition], now);
    }

    /// Applies a transaction's marker to the groups of a `__consumer_offsets` partition.
    pub(crate) fn end_transaction(&mut self, partition: usize, producer_id: i64, outcome: Outcome) {
        for (id, group) in &mut self.by_id {
            if partition_of(id) == partition {
                group.offsets.end_transaction(producer_id, outcome);
            }
        }
        self.changes.send_modify(|count| *count += 1);
    }

    /// Removes all groups' committed offsets for a deleted topic.
    pub(crate) fn forget_topic(&mut self, topic: &str) {
        if self.orphans == Orphans::Kept {
            return;
        }
        for group in self.by_id.values_mut() {
            group.offsets.forget_topic(topic);
        }
    }
}
