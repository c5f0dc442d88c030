//! Reports the buffer's events to [`FetchSizes`], and finds the partitions and nodes to which its
//! decisions apply.

use std::time::Instant;

use super::BufferMachine;
use super::partition::Position;
use super::passed_over::readable_end;
use super::reserve::{Node, Wait};
use crate::fetch_sizes::{Arrival, FetchSizes, Served, Transfer, TruncatedBatch};
use crate::ids::{Lane, PartitionId, TicketId};
use crate::model::{Grant, PartitionReply};

/// Whether the partition has returned records, and the broker has more.
fn has_backlog<D>(reply: &PartitionReply<D>) -> bool {
    let end = || readable_end(reply.high_watermark, reply.last_stable_offset);
    reply
        .fetched
        .as_ref()
        .is_some_and(|fetched| fetched.next_offset < end())
}

impl<D> BufferMachine<D> {
    /// Makes `max.partition.fetch.bytes` a starting size instead of a limit. Call it before the
    /// first assignment.
    #[doc(hidden)]
    pub fn size_fetches_automatically(&mut self) {
        self.sizes.size_automatically();
    }

    /// Describes the measurements that size the next fetches. The machine's hash omits them, so the
    /// explorer adds them.
    #[cfg(feature = "mutants")]
    #[doc(hidden)]
    pub fn describe_sizes(&self) -> String {
        let nodes = Vec::from_iter(self.nodes.values().map(|node| &node.size));
        let partitions = Vec::from_iter(self.partitions.iter().map(|(_, it)| &it.size));
        format!("{:?}", (&self.sizes, nodes, partitions))
    }

    /// Follows a change in the number of partitions.
    pub(super) fn resize_fetches(&mut self) {
        let sizes = self.partitions.iter().map(|(_, partition)| &partition.size);
        self.sizes.assigned(sizes);
        let updates = self
            .partitions
            .iter()
            .filter_map(|(id, partition)| Some((id, self.sizes.updated(&partition.size)?)));
        for (id, size) in Vec::from_iter(updates) {
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.size = size;
            }
            self.check_partition(id);
        }
    }

    /// The watch on the response to a granted request.
    #[inline]
    pub(crate) fn transfer(&self, grant: &Grant) -> Transfer {
        let node = self.nodes.get(&grant.node);
        node.map_or_else(Transfer::default, |node| {
            self.sizes
                .transfer(&node.size, grant.max_bytes, node.largest_batch)
        })
    }

    /// Sizes the next fetches by a request without a response. Call it just before the request
    /// ends.
    #[cold]
    pub(crate) fn transfer_failed(&mut self, ticket: TicketId, transfer: Transfer) {
        let live = self.tickets.get(&ticket);
        if let Some(node) = live.and_then(|live| self.nodes.get_mut(&live.node)) {
            node.size.failed(transfer);
        }
    }

    /// Sizes the next fetches by a response of `bytes`. Call it just before the request ends.
    #[doc(hidden)]
    #[inline]
    pub fn measured(
        &mut self,
        now: Instant,
        ticket: TicketId,
        replies: &[PartitionReply<D>],
        bytes: u64,
        arrival: Arrival,
    ) {
        let live = self.tickets.get(&ticket);
        let Some(node) = live.and_then(|live| self.nodes.get_mut(&live.node)) else {
            return;
        };
        let had_grown = node.size.has_grown();
        if replies.iter().any(|reply| reply.fetched.is_some()) {
            node.size.received(bytes, arrival);
        }
        if !arrival.throttle.is_zero() {
            if node.size.throttled(now) {
                node.is_yielding.0 = true;
                for id in Vec::from_iter(node.candidates()) {
                    self.yield_quota(id, now + arrival.throttle);
                }
            }
        } else if self.sizes.can_grow() && (had_grown || replies.iter().any(has_backlog)) {
            self.resize_windows(now, ticket, replies, bytes, arrival);
        }
    }

    #[inline(never)]
    fn resize_windows(
        &mut self,
        now: Instant,
        ticket: TicketId,
        replies: &[PartitionReply<D>],
        bytes: u64,
        arrival: Arrival,
    ) -> Option<()> {
        let live = self.tickets.get(&ticket)?;
        let id = live.node;
        let max_bytes = live.max_bytes;
        if self.queued_bytes + self.leased_bytes == 0 {
            let nodes = self.nodes.values().filter(|node| node.is_in_use()).count();
            let node = &mut self.nodes.get_mut(&id)?.size;
            self.sizes.reader_waited(node, nodes, bytes, arrival, now);
        }
        let room = self
            .share_of(self.nodes.get(&id)?)
            .min(self.config.fetch_max_bytes.into());
        let backlogs = replies.iter().filter(|reply| has_backlog(reply)).count();
        let most = self.sizes.largest_window(room, backlogs);
        let node = &mut self.nodes.get_mut(&id)?.size;
        for reply in replies {
            if let Some(fetched) = &reply.fetched
                && let Some(partition) = self.partitions.get_mut(reply.partition)
                && let Position::At(offset) = partition.position
            {
                let served = Served {
                    requested: partition.size.request(offset).min(max_bytes),
                    bytes: fetched.bytes,
                    largest_batch: fetched.largest_batch,
                    has_backlog: has_backlog(reply),
                    is_awaited: !partition.is_buffered(),
                };
                self.sizes
                    .resize(node, &mut partition.size, served, most, now);
            }
        }
        Some(())
    }

    /// Resets the partition's window, and keeps a backlog out of requests during the throttle. A
    /// broker empties each response that exceeds the quota, so a quiet partition receives its
    /// records only on lane 2, without the backlog's.
    #[cold]
    fn yield_quota(&mut self, id: PartitionId, until: Instant) {
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        partition.size.interrupted();
        let end = readable_end(partition.high_watermark, partition.last_stable_offset);
        if partition.backoff_until.is_none()
            && matches!(partition.position, Position::At(offset) if offset < end)
        {
            partition.backoff_until = Some(until);
            partition.yields_until.0 = Some(until);
            self.backoffs.insert((until, id));
        }
    }

    /// The most bytes of the budget that the node's next request should reserve.
    pub(super) fn share_of(&self, node: &Node) -> u64 {
        let in_use = self.nodes.values().filter(|node| node.is_in_use());
        let in_flight = self.tickets.values().map(|live| live.max_bytes.into());
        self.sizes
            .share(&node.size, in_use.map(|node| &node.size), in_flight)
    }

    pub(super) fn end_enlargement(&mut self, now: Instant) {
        let nodes = self.nodes.values_mut();
        let waiting = nodes.filter(|node| node.wait(Lane::Session) == Some(Wait::Budget));
        self.sizes.timeout(now, waiting.map(|node| &mut node.size));
    }

    /// Records the truncated batches in the response to `ticket`. They take effect in
    /// [`done`](Self::done).
    pub fn truncated(&mut self, ticket: TicketId, batches: Vec<TruncatedBatch>) {
        if let Some(live) = self.tickets.get_mut(&ticket) {
            live.truncated = batches;
        }
    }

    /// Sizes the next fetch of each partition that has a truncated batch in a response of
    /// `received` bytes.
    #[cold]
    pub(super) fn limit_truncated(&mut self, batches: &[TruncatedBatch], received: u64) {
        let is_wasteful = FetchSizes::is_wasteful(batches, received);
        for batch in batches {
            if let Some(partition) = self.partitions.get_mut(batch.partition)
                && let Position::At(offset) = partition.position
            {
                self.sizes
                    .truncated(&mut partition.size, offset, batch, is_wasteful);
            }
        }
    }

    /// Reduces the fetch size of every paused partition, after an eviction. Returns whether all
    /// partitions then fit.
    pub(super) fn limit_paused(&mut self) -> bool {
        let batches = self.nodes.values().map(|node| node.largest_batch);
        let reduction = self
            .sizes
            .evicted(self.partitions.len(), batches.fold(0, u64::max));
        for id in Vec::from_iter(self.partitions.paused().map(|(id, _)| id)) {
            if let Some(partition) = self.partitions.get_mut(id) {
                reduction.apply(&mut partition.size);
            }
        }
        reduction.fits()
    }

    /// The partition's fetch size in bytes, unless its window has grown. Its credit is twice this
    /// size.
    pub fn fetch_bytes(&self, id: PartitionId) -> Option<u64> {
        Some(self.partitions.get(id)?.size.base())
    }

    /// Whether the end of a lease may allow a request, because its partition is fetched on demand.
    pub(super) fn waits_for_lease(&self) -> bool {
        // Only an eviction ends prefetching, so a consumer with enough memory examines no
        // partition.
        self.counters.dropped_paused > 0 && self.reader.held().any(|id| self.is_on_demand(id))
    }

    /// Whether the partition is fetched only while it has no undelivered records.
    pub fn is_on_demand(&self, id: PartitionId) -> bool {
        let partition = self.partitions.get(id);
        partition.is_some_and(|partition| partition.size.is_on_demand())
    }
}
