//! Finds partitions that could be fetched but are in no request. Invariant I8 allows that state
//! only briefly, so the watchdog warns if it lasts.

use std::collections::BTreeMap;

use kafka_types::{NodeId, TopicPartition};

use super::partition::{Custody, Partition, Position, Readiness};
use super::reserve::Node;
use super::{BufferMachine, Reason};
use crate::ids::PartitionId;
use crate::policy::Treatment;

/// A partition that is fetchable but in no request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(alias = "StalledPartition")]
pub struct Unasked {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's topic and index.
    pub name: TopicPartition,
    /// The node that the partition should be fetched from.
    pub node: NodeId,
    /// The offset at which the partition would be fetched.
    pub offset: i64,
    /// The apparent reason why the partition is in no request.
    pub reason: Reason,
}

/// The state of one node during a watchdog check, computed once for all of its partitions.
struct Home<'a> {
    id: NodeId,
    node: &'a Node,
    /// The node's lane 1 is still recorded as waiting for a partition at its prefetch limit,
    /// although it could send a request. That is a bug in the buffer.
    missed_wake_up: bool,
}

impl<D> BufferMachine<D> {
    /// Returns the partitions that are fetchable and have been in no request since the previous
    /// call.
    ///
    /// Partitions that may legitimately wait for a long time are omitted: those that are paused or
    /// backing off, or lack a position, credit, memory or a leader. A partition is returned in
    /// three cases: it waits for its node's next request, the planner does not offer the node's
    /// lanes, or lane 1 still waits because of a prefetch limit that no partition is at now.
    pub fn look_for_unasked(&mut self) -> Vec<Unasked> {
        let found = self.find_unasked();
        self.partitions.clear_asked();
        for node in self.nodes.values_mut() {
            node.asked = false;
        }
        found
    }

    /// Whether the partition was in a request since the last check.
    fn was_asked(&self, partition: &Partition<D>) -> bool {
        let by_session = match partition.custody {
            Custody::Session(node) => self.nodes.get(&node).is_some_and(|node| node.asked),
            Custody::Free | Custody::Request(_) => false,
        };
        partition.asked || by_session
    }

    fn find_unasked(&self) -> Vec<Unasked> {
        let is_ready =
            |partition: &Partition<D>| matches!(self.readiness(partition), Readiness::Ready(_));
        let suspects = self.partitions.iter();
        let mut suspects = suspects
            .filter(|(_, partition)| !self.was_asked(partition) && is_ready(partition))
            .peekable();
        let mut found = Vec::new();
        if suspects.peek().is_some() {
            // Each node's state is computed once, not per partition, because that is expensive and
            // all partitions of a node may be without a request.
            let nodes = self.nodes.iter();
            let homes: BTreeMap<NodeId, Home> =
                nodes.map(|(&id, node)| (id, self.home(id, node))).collect();
            found.extend(suspects.filter_map(|(id, partition)| {
                let home = homes.get(&partition.home?)?;
                self.unasked(id, partition, home)
            }));
        }
        found
    }

    fn home<'a>(&self, id: NodeId, node: &'a Node) -> Home<'a> {
        Home {
            id,
            node,
            missed_wake_up: self.missed_wake_up(id),
        }
    }

    /// Returns the details for the watchdog about a fetchable partition that was in no request
    /// since the last check. Returns `None` if it has a legitimate reason to wait, such as a full
    /// budget.
    fn unasked(
        &self,
        id: PartitionId,
        partition: &Partition<D>,
        home: &Home<'_>,
    ) -> Option<Unasked> {
        let Position::At(offset) = partition.position else {
            return None;
        };
        let reason = self.reason_of_node(partition, Some(home.node));
        let any_buffered = self.queued_bytes > 0 || self.leased_bytes > 0;
        let treatment = self
            .config
            .policy
            .treat(partition.is_buffered(), any_buffered);
        let is_a_fault = treatment != Treatment::LeaveOut
            && match reason {
                Reason::NextRequest | Reason::NoNode => true,
                Reason::Credit => home.missed_wake_up,
                _ => false,
            };
        is_a_fault.then(|| Unasked {
            partition: id,
            name: partition.name.clone(),
            node: home.id,
            offset,
            reason,
        })
    }

    /// Whether any partition is assigned.
    pub fn is_assigned(&self) -> bool {
        self.partitions.iter().next().is_some()
    }
}
