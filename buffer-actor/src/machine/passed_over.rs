//! Fetches a partition in a request of its own when the broker returned no records for it, although
//! it has some, because other partitions came first in the response.
//!
//! A broker returns a batch that exceeds a byte limit only for the first partition with records
//! (KIP-74), and the client cannot reorder the partitions of a fetch session. The broker does
//! rotate them, but the skipped partition would wait until every other one had been served once or
//! twice. So lane 2 requests the partition alone, before any other request gets memory.

use std::sync::Arc;

use kafka_types::{ErrorCode, NodeId};

use super::budget::framing;
use super::reserve::{Size, Wait};
use super::{BufferMachine, Effects, Position, Readiness, Ticket};
use crate::ids::{FetchEpoch, Lane, PartitionId};
use crate::model::{Ask, MaxWait, PartitionReply};

/// A partition that has records on the broker at `offset`, but got none in the node's last Fetch
/// response, because other partitions came first in it. It is then fetched in a request of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct PassedOver {
    node: NodeId,
    partition: PartitionId,
    epoch: FetchEpoch,
    offset: i64,
}

impl<D> BufferMachine<D> {
    /// Searches a Fetch response for a partition that got no records although the broker has some,
    /// and remembers it for a request of its own. At most one partition per node is remembered, so
    /// that a response causes at most one extra request. The search compares the response's
    /// watermarks with the previous ones, so it must run before they are stored.
    pub(super) fn find_passed_over(&mut self, request: &Ticket, replies: &[PartitionReply<D>]) {
        let mut served = 0;
        for reply in replies {
            match &reply.fetched {
                Some(fetched) => served += u64::from(fetched.bytes),
                None if served == 0 => {}
                None => {
                    let room = u64::from(request.max_bytes).saturating_sub(served);
                    if let Some(found) = self.as_passed_over(request.node, reply, room) {
                        if self.passed_over.iter().all(|old| old.node != found.node) {
                            self.passed_over.push(found);
                        }
                        return;
                    }
                }
            }
        }
    }

    /// Returns the partition of `reply` if it needs a Fetch request of its own, because the broker
    /// has records for it but returned none, and none are buffered.
    ///
    /// A partition that already had a backlog may simply have been left out of a full response. It
    /// qualifies only if the response had enough unused bytes (`room`) for it, which shows that its
    /// next batch exceeds the partition's byte limit.
    fn as_passed_over(
        &self,
        node: NodeId,
        reply: &PartitionReply<D>,
        room: u64,
    ) -> Option<PassedOver> {
        let partition = self.partitions.get(reply.partition)?;
        let Position::At(offset) = partition.position else {
            return None;
        };
        let has_records = ErrorCode(reply.error_code).is_ok()
            && reply.preferred_replica.is_none()
            && offset < readable_end(reply.high_watermark, reply.last_stable_offset);
        let former_end = readable_end(partition.high_watermark, partition.last_stable_offset);
        let was_caught_up = (0..=offset).contains(&former_end);
        let is_oversized = room >= partition.size.base();
        let is_starved = has_records && !partition.is_buffered();
        (is_starved && (was_caught_up || is_oversized)).then_some(PassedOver {
            node,
            partition: reply.partition,
            epoch: reply.epoch,
            offset,
        })
    }

    /// Builds a request for just the partition that got no records in this node's last Fetch
    /// response although the broker has some. Returns `None` if there is no such partition or it
    /// cannot be fetched now.
    #[inline]
    pub(super) fn passed_over_request(&self, node: NodeId) -> Option<Arc<Vec<Ask>>> {
        let found = self.passed_over.iter().find(|found| found.node == node)?;
        let partition = self.partitions.get(found.partition)?;
        let is_ready =
            self.is_current(found) && self.readiness(partition) == Readiness::Ready(found.offset);
        is_ready.then(|| Arc::new(vec![self.ask(found.partition, partition, found.offset)]))
    }

    fn is_current(&self, found: &PassedOver) -> bool {
        self.partitions.get(found.partition).is_some_and(|now| {
            now.epoch == found.epoch
                && now.position == Position::At(found.offset)
                && now.home == Some(found.node)
        })
    }

    /// A partition that got no records although the broker has some is given a request of its own
    /// on lane 2, ahead of other requests. This ends that priority once `request` got a response or
    /// failed, because repeating it could starve the other partitions.
    pub(super) fn end_passed_over(&mut self, request: &Ticket) {
        self.passed_over.retain(|found| {
            request.node != found.node
                || request.asked().all(|ask| ask.partition != found.partition)
        });
    }

    /// Grants a separate request on lane 2 to each partition that got no records in a Fetch
    /// response although the broker has some. Returns true if such a request must wait for memory.
    pub(super) fn serve_passed_over(&mut self, effects: &mut Effects<D>) -> bool {
        !self.passed_over.is_empty() && self.serve_each_passed_over(effects)
    }

    #[cold]
    fn serve_each_passed_over(&mut self, effects: &mut Effects<D>) -> bool {
        let mut all = std::mem::take(&mut self.passed_over);
        all.retain(|found| self.is_current(found));
        self.passed_over.clone_from(&all);
        all.iter().any(|found| self.serve_node(found.node, effects))
    }

    fn serve_node(&mut self, id: NodeId, effects: &mut Effects<D>) -> bool {
        let lane = Lane::Quick;
        let is_idle = self
            .nodes
            .get(&id)
            .is_some_and(|node| node.is_offered(lane));
        let Some(asks) = is_idle.then(|| self.passed_over_request(id)).flatten() else {
            return false;
        };
        let Some(size) = self.size_request(id, lane, &asks) else {
            self.wait(id, lane, Wait::Budget);
            return true;
        };
        // The broker withheld this partition's next batch, which may be very large. So the request
        // reserves all free memory, up to half of the budget. Otherwise other requests could take
        // that memory, and a large response would have to wait until their records are consumed.
        let spare = self.budget.free_for(1).min(self.config.buffer_memory / 2);
        let size = Size {
            max_bytes: u32::try_from(size).unwrap_or(u32::MAX),
            reserved: size.max(spare) + framing(1),
        };
        self.grant(id, lane, asks, MaxWait::Zero, size, effects);
        false
    }
}

/// The offset below which records are readable under both isolation levels: the last stable offset
/// if known, otherwise the high watermark. It is negative if both are unknown.
pub(super) const fn readable_end(high_watermark: i64, last_stable_offset: i64) -> i64 {
    if last_stable_offset >= 0 {
        last_stable_offset
    } else {
        high_watermark
    }
}
