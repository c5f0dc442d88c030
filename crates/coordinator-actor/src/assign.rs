//! Partition assignors and the embedded consumer protocol of classic groups.
//!
//! Each member joins with one [`Subscription`] per supported assignor. The broker selects an
//! [`Assignor`] that all support, the group leader runs it, and each member receives its
//! [`Assignment`].
//!
//! ```
//! use coordinator_actor::assign::{Assignor, Member, PartitionMetadata, RoundRobin, Subscription, TopicsMetadata};
//! use record_batch::TopicPartition;
//!
//! let mut cluster = TopicsMetadata::default();
//! cluster.insert("orders", vec![PartitionMetadata::default(); 3]);
//! let group = ["a", "b"].map(|id| Member::new(id, Subscription::new(["orders"])));
//!
//! let orders = |partition| TopicPartition::new("orders", partition);
//! assert_eq!(RoundRobin.assign(&cluster, &group), [vec![orders(0), orders(2)], vec![orders(1)]]);
//! ```

mod balance;
mod cooperative_sticky;
mod error;
mod job;
mod owners;
mod protocol;
mod racks;
mod range;
mod round_robin;
mod sticky;
mod subscribers;
mod topics;
pub(crate) mod verified;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use kafka_types::TopicPartition;

pub use cooperative_sticky::CooperativeSticky;
pub use error::AssignError;
pub(crate) use job::{Assignments, Job};
pub use protocol::{Assignment, Subscription};
pub use range::Range;
pub use round_robin::RoundRobin;
pub use sticky::Sticky;
pub use topics::{PartitionMetadata, TopicsMetadata};

/// The rebalance protocol of a classic group. `Eager` compares as less than `Cooperative`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RebalanceProtocol {
    /// Every member revokes all its partitions before it joins.
    Eager,
    /// Members keep their partitions while joining, then revoke those that move. A second rebalance
    /// assigns them (KIP-429).
    Cooperative,
}

/// A member of the group, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The id assigned by the coordinator.
    pub id: String,
    /// The `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
    /// The subscription with which the member joined.
    pub subscription: Subscription,
}

impl Member {
    /// Creates a dynamic member, which has no `group.instance.id`.
    pub fn new(id: impl Into<String>, subscription: Subscription) -> Self {
        Self {
            id: id.into(),
            instance_id: None,
            subscription,
        }
    }

    /// Sets the member's `group.instance.id`, which makes it a static member (KIP-345).
    #[must_use]
    pub fn with_instance_id(mut self, instance_id: impl Into<String>) -> Self {
        self.instance_id = Some(instance_id.into());
        self
    }
}

/// A partition assignment strategy; Java's `ConsumerPartitionAssignor`. All members must configure
/// an assignor of the same name. The enum `consumer_app::config::Assignor` names the built-in ones
/// in a configuration.
///
/// Assignors are stateless: the subscriptions carry previous ownership.
pub trait Assignor: Any + fmt::Debug + Send + Sync + 'static {
    /// The protocol name, as in `partition.assignment.strategy`.
    fn name(&self) -> &str;

    /// The supported rebalance protocols. A [`Cooperative`](RebalanceProtocol::Cooperative)
    /// assignor must not assign a partition that another member still owns.
    fn supported_protocols(&self) -> &[RebalanceProtocol] {
        &[RebalanceProtocol::Eager]
    }

    /// Data for the leader's assignor, sent with this member's subscription.
    ///
    /// `owned` is the member's last assignment, even if those partitions have been revoked since.
    /// `generation` is the generation of that assignment, or -1 before the first one. `topics` are
    /// the subscribed topics.
    fn user_data(
        &self,
        owned: &[TopicPartition],
        generation: i32,
        topics: &[Arc<str>],
    ) -> Option<Bytes> {
        let _ = (owned, generation, topics);
        None
    }

    /// Computes the assignment. Returns one list of partitions per member, in the order of the
    /// members in `group`. A topic that is missing from `cluster` has no partitions to assign.
    ///
    /// The consumer calls a custom assignor on one of Tokio's blocking threads, and keeps sending
    /// heartbeats meanwhile. The group waits for the result for up to `max.poll.interval.ms`.
    fn assign(&self, cluster: &TopicsMetadata, group: &[Member]) -> Vec<Vec<TopicPartition>>;
}

/// Returns the rebalance protocol that all these assignors support, preferring cooperative to
/// eager. Java's default list, `range` and `cooperative-sticky`, is therefore eager, and migrating
/// to cooperative takes two rolling restarts (KIP-429).
///
/// # Errors
/// [`AssignError::NoCommonProtocol`] if the assignors have no protocol in common, or the list is
/// empty.
pub fn common_protocol(assignors: &[Arc<dyn Assignor>]) -> Result<RebalanceProtocol, AssignError> {
    if assignors.is_empty() {
        return Err(AssignError::NoCommonProtocol {
            assignors: Vec::new(),
        });
    }
    [RebalanceProtocol::Cooperative, RebalanceProtocol::Eager]
        .into_iter()
        .find(|protocol| {
            assignors
                .iter()
                .all(|assignor| assignor.supported_protocols().contains(protocol))
        })
        .ok_or_else(|| AssignError::NoCommonProtocol {
            assignors: assignors
                .iter()
                .map(|assignor| assignor.name().to_owned())
                .collect(),
        })
}
