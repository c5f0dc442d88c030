//! Handles memory shortages: oversized responses, and the eviction of paused partitions' records.
//!
//! A response can exceed its reservation, because a broker sends at least one whole batch (KIP-74).
//! After its length is read, such a response waits for the missing memory, as in KIP-72. Other
//! requests in flight continue meanwhile.

use std::collections::VecDeque;
use std::time::Instant;

use super::reserve::Wait;
use super::room::Room;
use super::{BufferMachine, Effects, Position};
use crate::ids::{Lane, PartitionId, TicketId};
use crate::model::{Effect, Item, Origin};

/// An eviction has been made up for once this many times its bytes have been fetched.
const FETCHED_PER_EVICTED: u64 = 8;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct MemoryQueue {
    waiting: VecDeque<WaitingReply>,
    /// The request whose response is currently allowed to exceed the budget. Only one at a time is.
    overdrawn: Option<TicketId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct WaitingReply {
    ticket: TicketId,
    more: u64,
    deadline: Instant,
}

/// Whether the memory for a response fits in the budget, or is granted beyond it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Fits,
    Overdraws,
}

impl MemoryQueue {
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.iter().map(|reply| reply.deadline).min()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn contains(&self, ticket: TicketId) -> bool {
        self.waiting.iter().any(|reply| reply.ticket == ticket)
    }

    #[inline]
    pub(super) fn forget(&mut self, ticket: TicketId) {
        if !self.waiting.is_empty() {
            self.waiting.retain(|reply| reply.ticket != ticket);
        }
        if self.overdrawn == Some(ticket) {
            self.overdrawn = None;
        }
    }
}

impl<D> BufferMachine<D> {
    /// Requests `more` bytes of memory for the response of `ticket`, which is that much longer than
    /// its reservation. The session does not read the response's body until the buffer has decided.
    pub fn need_more(
        &mut self,
        now: Instant,
        ticket: TicketId,
        more: u64,
        effects: &mut Effects<D>,
    ) {
        if !self.tickets.contains_key(&ticket) || self.memory_queue.contains(ticket) {
            return;
        }
        // Only one request at a time may exceed the budget, and this one may already have that
        // permission as the retry of a discarded response. The permission is cleared before the
        // response queues for more memory. Otherwise the response would wait for the permission's
        // holder to finish, which is itself.
        self.memory_queue
            .overdrawn
            .take_if(|overdrawn| *overdrawn == ticket);
        self.memory_queue.waiting.push_back(WaitingReply {
            ticket,
            more,
            deadline: now + self.config.request_timeout / 2,
        });
        self.settle(effects);
    }

    /// Reserves memory for the responses that wait for it, oldest first, and lets their sessions
    /// read them. It stops at the first response that must keep waiting.
    pub(super) fn serve_waiting_replies(&mut self, effects: &mut Effects<D>) {
        let mut dropped = 0;
        while let Some(&WaitingReply { ticket, more, .. }) = self.memory_queue.waiting.front()
            && let Some(admission) = self.admission(more, &mut dropped)
        {
            self.memory_queue.waiting.pop_front();
            self.admitted(ticket, admission);
            self.budget.reserve(more);
            if let Some(live) = self.tickets.get_mut(&ticket) {
                live.reserved += more;
            }
            effects.push(Effect::ReadReply(ticket));
        }
    }

    /// Decides whether a response may use `bytes` more memory; `None` means that it must wait. If
    /// the bytes do not fit and no records are buffered or leased, one response at a time may
    /// exceed the budget. It does not wait for other requests' reservations to end, because two
    /// nodes could then wait for each other.
    ///
    /// The call may evict records of paused partitions. It adds their size to `dropped` and treats
    /// those bytes as free, although the budget learns of their release only later.
    pub(super) fn admission(&mut self, bytes: u64, dropped: &mut u64) -> Option<Admission> {
        loop {
            let free = self.budget.free() + *dropped;
            if bytes <= free {
                return Some(Admission::Fits);
            }
            let mut drained = self.queued_bytes == 0 && self.leased_bytes == 0;
            if mutated!(self, OverdrawWaitsForReservations) {
                drained &= self.tickets.len() == 1;
            }
            if drained && self.memory_queue.overdrawn.is_none() && !mutated!(self, NoOverdraw) {
                return Some(Admission::Overdraws);
            }
            if mutated!(self, PausedDataStays) {
                return None;
            }
            let queued = self.queued_bytes;
            // Paused partitions' records are evicted only if some unpaused partition has nothing
            // buffered. Every assigned partition is considered, not only those of this response,
            // because no partition gets a new request while the response waits for memory.
            let made = match self.should_evict_for(self.partitions.iter().map(|(id, _)| id)) {
                true => self.make_room(bytes - free),
                false => 0,
            };
            // If the eviction emptied the buffer, the loop runs again, because a response may
            // exceed the budget once nothing is buffered or leased.
            let emptied = queued > 0 && self.queued_bytes == 0;
            if made == 0 && !emptied {
                return None;
            }
            *dropped += made;
        }
    }

    pub(super) fn admitted(&mut self, ticket: TicketId, admission: Admission) {
        if admission == Admission::Overdraws {
            self.memory_queue.overdrawn = Some(ticket);
            self.counters.overdrawn_replies += 1;
        }
    }

    /// Whether a paused partition has buffered records, while an unpaused one of `waiting` has
    /// none.
    pub(super) fn should_evict_for(&self, waiting: impl Iterator<Item = PartitionId>) -> bool {
        let mut waiting = waiting.filter_map(|id| self.partitions.get(id));
        self.partitions
            .paused()
            .any(|(_, partition)| partition.newest_origin().is_some())
            && waiting.any(|partition| !partition.paused && !partition.is_buffered())
    }

    /// Evicts buffered records of paused partitions, newest first, to free `lacking` bytes. They
    /// are fetched again later.
    ///
    /// Returns the number of bytes that are certainly freed. The partitions of one response share
    /// one allocation, so a response is counted only if all of its records were evicted and none
    /// had been leased. Otherwise the reader or the application may still hold that memory.
    pub(super) fn make_room(&mut self, lacking: u64) -> u64 {
        let queued = self.queued_bytes;
        let mut made = 0;
        let mut expected = 0;
        while expected < lacking
            && let Some(origin) = self.newest_paused()
        {
            let is_fully_dropped = self.drop_paused_of(origin) == origin.parts;
            expected += origin.bytes;
            if is_fully_dropped {
                made += origin.bytes;
            }
        }
        // If smaller fetches let all partitions fit, the evictions end by themselves.
        if expected > 0 && !self.limit_paused() {
            *self.eviction_debt += queued - self.queued_bytes;
        }
        made
    }

    /// Returns the most recent Fetch response from which a paused partition still has buffered
    /// records.
    fn newest_paused(&self) -> Option<Origin> {
        let paused = self.partitions.paused();
        let newest = paused.filter_map(|(_, partition)| partition.newest_origin());
        newest.max_by_key(|origin| origin.ticket)
    }

    /// Evicts the records that came in the Fetch response `origin` from the paused partitions. A
    /// partition is left alone if it has records from a later response too. Returns the number of
    /// partitions whose evicted records had never been leased to the reader.
    fn drop_paused_of(&mut self, origin: Origin) -> u32 {
        let sharing = self
            .partitions
            .paused()
            .filter(|(_, partition)| partition.newest_origin() == Some(origin));
        let ids: Vec<PartitionId> = sharing.map(|(id, _)| id).collect();
        ids.into_iter()
            .map(|id| u32::from(self.drop_newest(id)))
            .sum()
    }

    /// Evicts the partition's newest completed fetch. Returns true if there was one and it was
    /// never leased.
    fn drop_newest(&mut self, id: PartitionId) -> bool {
        let epoch = self.next_epoch();
        let Some(partition) = self.partitions.get_mut(id) else {
            return false;
        };
        let is_data = |item: &Item<D>| matches!(item, Item::Data(_));
        let Some(index) = partition.queue.iter().rposition(is_data) else {
            return false;
        };
        // The fetch position rewinds to the start of the evicted records, so any error queued after
        // them is discarded too.
        let dropped = partition.queue.split_off(index);
        let Some(Item::Data(completed)) = dropped.front() else {
            return false;
        };
        let bytes = u64::from(completed.bytes);
        partition.position = Position::At(completed.from);
        partition.offset_epoch = completed.from_epoch;
        partition.blocked = false;
        partition.queued_bytes -= bytes;
        self.queued_bytes -= bytes;
        // A request in flight starts at an offset after the evicted records, so it is made stale to
        // avoid a gap.
        partition.epoch = epoch;
        partition.release();
        self.counters.dropped_paused += 1;
        index > 0 || !std::mem::take(&mut partition.requeued)
    }

    pub(super) fn repay_evictions(&mut self, received: u64) {
        *self.eviction_debt = self
            .eviction_debt
            .saturating_sub(received / FETCHED_PER_EVICTED);
    }

    /// Whether so much was evicted, compared with what has been fetched since, that further
    /// evictions would make up a large part of the traffic.
    pub fn has_evicted_much(&self) -> bool {
        *self.eviction_debt > 0
    }

    pub(super) fn discard_overdue(&mut self, now: Instant, effects: &mut Effects<D>) {
        let counters = &mut self.counters;
        self.memory_queue.waiting.retain(|reply| {
            let overdue = reply.deadline <= now;
            if overdue {
                counters.discarded_replies += 1;
                let request = self.tickets.get(&reply.ticket);
                self.rooms
                    .extend(request.map(|request| Room::new(request, reply.more)));
                effects.push(Effect::DiscardReply(reply.ticket));
            }
            !overdue
        });
    }

    /// Whether a request or a response is waiting for memory.
    pub fn waits_for_memory(&self) -> bool {
        !self.memory_queue.is_empty() || self.has_budget_waiters()
    }

    /// Whether a node's session is waiting because a partition has reached its credit (its prefetch
    /// limit).
    pub fn waits_for_credit(&self) -> bool {
        let mut nodes = self.nodes.values();
        nodes.any(|node| node.wait(Lane::Session) == Some(Wait::Credit))
    }

    /// Counts the bytes of a decompressed batch. They may overdraw the budget, because buffered
    /// records can only be drained by decompressing them.
    pub const fn charge(&mut self, bytes: u64) {
        self.budget.charge(bytes);
    }

    /// Subtracts `bytes` from the budget's usage, because responses or decompressed batches of that
    /// size were freed.
    pub fn release(&mut self, bytes: u64, effects: &mut Effects<D>) {
        self.budget.release(bytes);
        if !mutated!(self, ReleaseLooksNotAgain) {
            self.settle(effects);
        }
    }
}
