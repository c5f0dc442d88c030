//! The actor's commands.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_types::TopicPartition;
use tokio::sync::oneshot;

use crate::{Acknowledgements, Demand, ShareError};

/// Completes a command, after its [`Event`](crate::Event)s have been sent.
pub type Done = oneshot::Sender<()>;

/// A command from the share consumer to its actor.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub enum ShareCommand {
    /// Replace the subscription. An empty one leaves the group.
    Subscribe(BTreeSet<Arc<str>>),
    /// Acknowledge, then acquire records. Dropping the receiver withdraws the demand.
    Poll(Acknowledgements, Demand, Done),
    /// Acknowledge, and complete when all acknowledgements have a result.
    Commit(Acknowledgements, Done),
    /// Replace the set of partitions from which polls acquire nothing. Their locks are kept.
    Exclude(BTreeSet<TopicPartition>),
    /// Back off from the partition of this [`ShareError::CorruptBatch`].
    Unreadable(ShareError),
    /// Give the partitions to the other members, but keep the locks and stay in the group.
    #[doc(hidden)]
    BeginDrain,
    /// Finish the acknowledgements, close the sessions, leave the group and stop, within this time.
    Close(Duration, Done),
}
