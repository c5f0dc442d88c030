//! Derives the bounds of the fetch sizes from the settings and the budget, and passes each response to its node's [sizer](crate::sizer).

use std::time::Instant;

use actor_kit::Derived;

use super::BufferMachine;
use super::fetch_limit::{FETCHES_PER_SHARE, FetchLimit};
use super::partition::Position;
use super::passed_over::readable_end;
use super::reserve::{Node, Wait};
use crate::ids::{Lane, PartitionId, TicketId};
use crate::model::{BufferConfig, PartitionReply};
use crate::sizer::{Arrival, Bottleneck, Bounds, Sizer};

/// Takes 4 s at 1 MB/s. On a fast link, one response of this size lifts the limit above the default `fetch.max.bytes`.
const FIRST_LINK_LIMIT: u64 = 4 << 20;
/// The backlogs leave one in this many bytes of a response to the quiet partitions.
const QUIET_DIVISOR: u64 = 16;

/// The partitions whose first windows must fit into the budget together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Division {
    /// The application has chosen the size.
    None,
    /// Any two, so that one backlog cannot take the whole budget.
    Pair,
    /// All, for a reader that consumes them side by side and slowly. The first few would otherwise fill the budget, and the others
    /// could be fetched only after an eviction.
    All,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Sizing {
    division: Division,
    bounds: Bounds,
    first_link_limit: u64,
    pub(super) enlarges_until: Derived<Option<Instant>>,
}

impl Sizing {
    pub(super) const fn new(config: &BufferConfig) -> Self {
        let configured = config.max_partition_fetch_bytes;
        Self {
            division: Division::None,
            bounds: Bounds {
                first: configured,
                configured,
                most: configured,
            },
            first_link_limit: u64::MAX,
            enlarges_until: Derived(None),
        }
    }

    pub(super) const fn first(&self) -> u32 {
        self.bounds.first
    }

    pub(super) fn is_divided(&self) -> bool {
        self.division == Division::All || self.bounds.first < self.bounds.configured
    }

    pub(super) fn sizer(&self) -> Sizer {
        Sizer::new(self.first_link_limit)
    }
}

fn narrow(bytes: u64) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

/// Whether the partition has returned records, and the broker has more.
fn has_backlog<D>(reply: &PartitionReply<D>) -> bool {
    let end = || readable_end(reply.high_watermark, reply.last_stable_offset);
    reply
        .fetched
        .as_ref()
        .is_some_and(|fetched| fetched.next_offset < end())
}

impl<D> BufferMachine<D> {
    /// Begins with small requests, for a caller that reports each response to [`measured`](Self::measured).
    pub(crate) const fn measuring_links(mut self) -> Self {
        self.sizing.first_link_limit = FIRST_LINK_LIMIT;
        self
    }

    /// Lets the budget bound the windows instead of `max.partition.fetch.bytes`. Call it before the first assignment.
    pub(crate) fn size_automatically(&mut self) {
        self.sizing.division = Division::Pair;
        self.sizing.bounds.most = narrow(self.config.buffer_memory / FETCHES_PER_SHARE);
    }

    /// From the next assignment on, begins with windows that are small enough for those of all partitions to fit in the budget.
    pub(crate) const fn divide_budget(&mut self) {
        self.sizing.division = Division::All;
    }

    /// Follows a change in the number of partitions.
    pub(super) fn resize_fetches(&mut self) {
        let partitions = match self.sizing.division {
            Division::None => return,
            Division::Pair => self.partitions.len().min(2),
            Division::All => self.partitions.len(),
        };
        let share = self.config.buffer_memory / (FETCHES_PER_SHARE * partitions.max(1) as u64);
        // The broker would delay its response to a request for less than `fetch.min.bytes`.
        let least = self.config.fetch_min_bytes.max(1);
        let first = narrow(share).max(least).min(self.sizing.bounds.configured);
        if std::mem::replace(&mut self.sizing.bounds.first, first) != first {
            // The size is part of each partition's entry in the next request, and an access records that it has changed.
            for id in Vec::from_iter(self.partitions.iter().map(|(id, _)| id)) {
                self.partitions.get_mut(id);
                self.check_partition(id);
            }
        }
    }

    /// Sizes the next fetches by a response of `bytes`. Call it just before the request ends.
    #[inline]
    pub(crate) fn measured(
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
        let had_grown = node.sizer.largest_window() > 0;
        if replies.iter().any(|reply| reply.fetched.is_some()) {
            node.sizer.received(bytes, arrival);
        }
        if !arrival.throttle.is_zero() {
            if node.sizer.throttled(now) {
                node.is_yielding.0 = true;
                for id in Vec::from_iter(node.candidates()) {
                    self.yield_quota(id, now + arrival.throttle);
                }
            }
        } else if self.sizing.bounds.first < self.sizing.bounds.most
            && (had_grown || replies.iter().any(has_backlog))
        {
            self.enlarge_request(now, ticket, bytes, arrival);
            self.resize_windows(now, ticket, replies);
        }
    }

    #[inline(never)]
    fn enlarge_request(
        &mut self,
        now: Instant,
        ticket: TicketId,
        bytes: u64,
        arrival: Arrival,
    ) -> Option<()> {
        (self.queued_bytes + self.leased_bytes == 0 && !self.sizing.is_divided()).then_some(())?;
        let share = Some(self.equal_share()).filter(|share| bytes >= share - share / 8)?;
        let node = self.nodes.get_mut(&self.tickets.get(&ticket)?.node)?;
        self.sizing.enlarges_until.0 = Some(node.sizer.enlarge(share, arrival, now)?);
        Some(())
    }

    /// The node's share of the budget, if its next request is enlarged.
    pub(super) fn enlarged_share(&self, node: &Node) -> Option<u64> {
        self.sizing
            .enlarges_until
            .and_then(|_| node.sizer.enlarged(self.equal_share()))
    }

    /// Returns the requests that still wait for the reader to their usual size.
    pub(super) fn end_enlargement(&mut self, now: Instant) {
        if self
            .sizing
            .enlarges_until
            .take_if(|until| *until <= now)
            .is_some()
        {
            for node in self
                .nodes
                .values_mut()
                .filter(|node| node.wait(Lane::Session) == Some(Wait::Budget))
            {
                node.sizer.reader_was_late(now);
            }
        }
    }

    /// Resets the partition's window, and keeps a backlog out of requests during the throttle. A broker empties each response that
    /// exceeds the quota, so a quiet partition receives its records only on lane 2, without the backlog's.
    #[cold]
    fn yield_quota(&mut self, id: PartitionId, until: Instant) {
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        partition.window = Derived::default();
        let end = readable_end(partition.high_watermark, partition.last_stable_offset);
        if partition.backoff_until.is_none()
            && matches!(partition.position, Position::At(offset) if offset < end)
        {
            (partition.backoff_until, partition.yields_until.0) = (Some(until), Some(until));
            self.backoffs.insert((until, id));
        }
    }

    #[inline(never)]
    fn resize_windows(
        &mut self,
        now: Instant,
        ticket: TicketId,
        replies: &[PartitionReply<D>],
    ) -> Option<()> {
        let id = self.tickets.get(&ticket)?.node;
        let room = self
            .share_of(self.nodes.get(&id)?)
            .min(self.config.fetch_max_bytes.into());
        let backlogs = replies.iter().filter(|reply| has_backlog(reply)).count();
        let mut bounds = self.sizing.bounds;
        bounds.most = bounds.most.min(narrow(
            (room - room / QUIET_DIVISOR) / backlogs.max(1) as u64,
        ));
        let sizer = &mut self.nodes.get_mut(&id)?.sizer;
        for reply in replies {
            if let Some(fetched) = &reply.fetched
                && let Some(partition) = self.partitions.get_mut(reply.partition)
            {
                let bottleneck = match has_backlog(reply) && !partition.is_buffered() {
                    true => Bottleneck::Fetches,
                    false => Bottleneck::Elsewhere,
                };
                sizer.resize(
                    &mut partition.window,
                    fetched.bytes,
                    bottleneck,
                    bounds,
                    now,
                );
                if partition.window.holds_several(fetched.largest_batch) {
                    partition.fetch_limit = FetchLimit::NONE;
                }
            }
        }
        Some(())
    }
}
