use std::collections::BTreeMap;
use std::sync::MutexGuard;

use record_batch::TopicPartition;

use super::{TestBroker, find};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::groups::{Committed, GroupDescription, Orphans};

/// A group's committed offset for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last record read, or -1 (KIP-320).
    pub leader_epoch: i32,
    /// The commit's metadata.
    pub metadata: String,
}

impl From<&Committed> for CommittedOffset {
    fn from(committed: &Committed) -> Self {
        Self {
            offset: committed.offset,
            leader_epoch: committed.leader_epoch,
            metadata: committed.metadata.clone(),
        }
    }
}

impl TestBroker {
    /// A group's committed offset for a partition, if any.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// # let broker = test_broker::TestBroker::builder().topic("orders", 1).start_in_memory()?;
    /// assert_eq!(broker.committed("billing", "orders", 0), None);
    /// broker.set_committed("billing", "orders", 0, 42)?;
    /// let committed = broker.committed("billing", "orders", 0);
    /// assert_eq!(committed.map(|committed| committed.offset), Some(42));
    /// # Ok(())
    /// # }
    /// ```
    pub fn committed(&self, group: &str, topic: &str, partition: i32) -> Option<CommittedOffset> {
        let cluster = self.current_cluster();
        let group = cluster.groups.get(group)?;
        group.offsets.get(topic, partition).map(Into::into)
    }

    /// A group's committed offsets.
    pub fn committed_offsets(&self, group: &str) -> BTreeMap<TopicPartition, CommittedOffset> {
        let cluster = self.current_cluster();
        let group = cluster.groups.get(group).into_iter();
        let topics = group.flat_map(|group| group.offsets.topics());
        let all = topics.flat_map(|(topic, partitions)| {
            partitions.map(move |(partition, committed)| {
                (TopicPartition::new(topic, partition), committed.into())
            })
        });
        all.collect()
    }

    /// Commits an offset regardless of group membership. It may be out of range.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn set_committed(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<(), Error> {
        let time = self.shared().now();
        let mut cluster = self.shared().cluster();
        let (topic_id, _) = find(&mut cluster, topic, partition)?;
        let committed = Committed {
            topic_id,
            offset,
            leader_epoch: -1,
            metadata: String::new(),
            time,
        };
        cluster.groups.change_or_create(group, |group| {
            group.offsets.set(topic, partition, committed);
        });
        Ok(())
    }

    /// Makes the coordinators keep the offsets of topics that are deleted from now on. Kafka
    /// deletes such offsets in the background, some time after the topic.
    pub fn keep_offsets_of_deleted_topics(&self) {
        self.shared().cluster().groups.orphans = Orphans::Kept;
    }

    /// Deletes a committed offset, as its expiry or OffsetDelete does. Returns whether there was
    /// one.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// # let broker = test_broker::TestBroker::builder().topic("orders", 1).start_in_memory()?;
    /// broker.set_committed("billing", "orders", 0, 42)?;
    /// assert!(broker.delete_committed("billing", "orders", 0));
    /// assert_eq!(broker.committed("billing", "orders", 0), None);
    /// # Ok(())
    /// # }
    /// ```
    pub fn delete_committed(&self, group: &str, topic: &str, partition: i32) -> bool {
        let mut cluster = self.current_cluster();
        let groups = &mut cluster.groups;
        let deleted = groups.change(group, |group| group.offsets.delete(topic, partition));
        deleted.unwrap_or(false)
    }

    /// Deletes a group and its offsets, as DeleteGroups does. Returns `false` if the group has
    /// members or does not exist.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// # let broker = test_broker::TestBroker::builder().topic("orders", 1).start_in_memory()?;
    /// broker.set_committed("billing", "orders", 0, 42)?;
    /// assert!(broker.delete_group("billing"));
    /// assert!(broker.groups().is_empty());
    /// # Ok(())
    /// # }
    /// ```
    pub fn delete_group(&self, group: &str) -> bool {
        self.current_cluster().delete_group(group).is_ok()
    }

    /// The node that coordinates a group; `None` if no node is up.
    ///
    /// By default, as in Kafka, the group id hashes to one of 50 `__consumer_offsets` partitions
    /// spread over the nodes. If that node is killed, the next one takes over its groups and keeps
    /// them.
    pub fn coordinator(&self, group: &str) -> Option<i32> {
        self.shared().cluster().groups.coordinators.of(group)
    }

    /// Moves the coordinator of this group and, as in Kafka, of all groups in its
    /// `__consumer_offsets` partition. The old coordinator returns NOT_COORDINATOR, also to pending
    /// requests, and session timers restart.
    ///
    /// # Errors
    /// [`Error::UnknownNode`], [`Error::NodeDown`].
    pub fn move_coordinator(&self, group: &str, node: i32) -> Result<(), Error> {
        self.check_up(node)?;
        let now = self.shared().now();
        let mut cluster = self.shared().cluster();
        cluster.groups.move_coordinator(group, node, now);
        Ok(())
    }

    /// Makes the coordinator return COORDINATOR_LOAD_IN_PROGRESS, as after a failover, until it is
    /// reset, moved or killed. Affects all groups in the same `__consumer_offsets` partition.
    pub fn set_coordinator_loading(&self, group: &str, loading: bool) {
        let now = self.shared().now();
        let mut cluster = self.shared().cluster();
        cluster.groups.set_loading(group, loading, now);
    }

    /// The ids of all groups, including those with only offsets.
    pub fn groups(&self) -> Vec<String> {
        let cluster = self.current_cluster();
        let groups = cluster.groups.iter();
        groups.map(|(id, _)| id.to_owned()).collect()
    }

    /// A group's state and members; `None` if there is no such group.
    ///
    /// ```
    /// # async fn example(broker: &test_broker::TestBroker) {
    /// use test_broker::GroupState;
    ///
    /// let group = broker.wait_for_group("billing", |group| group.members.len() == 2).await;
    /// for member in &group.members {
    ///     println!("{}: {:?}", member.member_id, member.assignment);
    /// }
    /// assert_eq!(broker.group("billing").map(|group| group.state), Some(GroupState::Stable));
    /// # }
    /// ```
    pub fn group(&self, group: &str) -> Option<GroupDescription> {
        let cluster = self.current_cluster();
        let found = cluster.groups.get(group)?;
        Some(found.describe(&cluster.topics))
    }

    /// Waits until a group exists and meets a condition, such as a completed rebalance.
    pub async fn wait_for_group(
        &self,
        group: &str,
        mut condition: impl FnMut(&GroupDescription) -> bool,
    ) -> GroupDescription {
        let mut changes = self.shared().cluster().groups.changes.subscribe();
        loop {
            changes.mark_unchanged();
            if let Some(found) = self.group(group).filter(|found| condition(found)) {
                return found;
            }
            tokio::select! {
                biased;
                // This cannot fail, because `self` keeps the sender alive.
                _ = changes.changed() => {}
                () = self.shared().fire_next_group_timers() => {}
            }
        }
    }

    /// Removes a member as if its session had expired; its next request fails. Returns whether it
    /// was a member.
    #[doc(alias = "remove_member")]
    pub fn expel_member(&self, group: &str, member_id: &str) -> bool {
        let now = self.shared().now();
        let mut cluster = self.current_cluster();
        cluster.groups.expel(group, member_id, now)
    }

    /// The cluster, after all timers that are due have fired.
    pub(super) fn current_cluster(&self) -> MutexGuard<'_, Cluster> {
        let now = self.shared().now();
        let mut cluster = self.shared().cluster();
        cluster.advance(now);
        cluster
    }
}
