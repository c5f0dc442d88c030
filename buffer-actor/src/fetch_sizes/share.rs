//! Divides the budget among the nodes' requests.
//!
//! A request normally gets an equal share of half the budget, even an idle long poll. Among 200
//! brokers, that would limit the one with a backlog to a 400th of the budget per round trip, so a
//! few busy nodes may use memory that many idle ones do not need.

use std::time::{Duration, Instant};

use actor_kit::Derived;

use super::node::Sizer;
use super::{Arrival, FetchSizes, Transfer};

/// A busy node's request is sized as if there were at most this many nodes for each busy one.
const NODES_PER_BUSY: usize = 4;

/// All requests in flight together exceed their equal shares by at most the budget divided by this.
/// Nodes that become busy one after another could otherwise fill the budget with long polls.
const SURPLUS_DIVISOR: u64 = 4;

/// What [`FetchSizes`] knows about one node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct NodeSize {
    pub(super) sizer: Derived<Sizer>,
    /// The latest response has used at least half of an equal share.
    is_busy: bool,
}

impl NodeSize {
    /// The most bytes of a whole response that the link allows.
    #[inline]
    pub(crate) fn response_bytes(&self) -> u32 {
        self.sizer.response_bytes()
    }

    /// Whether a partition of the latest response with records has a grown window.
    #[inline]
    pub(crate) fn has_grown(&self) -> bool {
        self.sizer.largest_window() > 0
    }

    /// Notes a response of `bytes` that has records. Then [resize](FetchSizes::resize) its
    /// partitions.
    #[inline]
    pub(crate) fn received(&mut self, bytes: u64, arrival: Arrival) {
        self.sizer.received(bytes, arrival);
    }

    /// Notes a request that has failed, perhaps because its response was too slow.
    pub(crate) fn failed(&mut self, transfer: Transfer) {
        if let Some((bytes, time)) = transfer.slow_part {
            self.sizer.link.observe(bytes, time, Duration::MAX);
        }
    }

    /// Notes a throttle. Returns whether grown windows have used up the quota.
    pub(crate) fn throttled(&mut self, now: Instant) -> bool {
        self.sizer.throttled(now)
    }
}

impl FetchSizes {
    pub(crate) fn new_node(&self) -> NodeSize {
        NodeSize {
            sizer: Derived(Sizer::new(self.first_link_limit)),
            is_busy: false,
        }
    }

    /// The watch on the response to a request for `max_bytes`, from a node whose largest batch has
    /// `batch` bytes.
    #[inline]
    pub(crate) fn transfer(&self, node: &NodeSize, max_bytes: u32, batch: u64) -> Transfer {
        let smallest = batch.max(self.configured.max(self.least).into());
        Transfer::new(max_bytes.min(node.response_bytes()).into(), smallest)
    }

    /// The bytes for one request while `nodes` nodes share half of the budget equally.
    #[inline]
    fn equal_share(&self, nodes: usize) -> u64 {
        (self.budget / (2 * nodes.max(1) as u64)).max(1)
    }

    /// Notes a response of `bytes` from one of `nodes` nodes.
    #[inline]
    pub(crate) fn note_demand(&self, node: &mut NodeSize, nodes: usize, bytes: u64) {
        if nodes > NODES_PER_BUSY {
            node.is_busy = bytes > self.equal_share(nodes) / 2;
        }
    }

    /// The most bytes that the node's next request should reserve, given the nodes in use and the
    /// limits of the requests in flight.
    #[inline]
    pub(crate) fn share<'a>(
        &self,
        node: &NodeSize,
        in_use: impl Iterator<Item = &'a NodeSize>,
        in_flight: impl Iterator<Item = u64>,
    ) -> u64 {
        let (nodes, busy) = in_use.fold((0, 0), |(nodes, busy), other| {
            (nodes + 1, busy + usize::from(other.is_busy))
        });
        let equal = self.equal_share(nodes);
        let least = match self.is_enlarged(node) {
            true => equal + equal / 2,
            false => equal,
        };
        if !node.is_busy {
            return least;
        }
        let wanted = self.equal_share(NODES_PER_BUSY * busy);
        let surplus: u64 = in_flight.map(|limit| limit.saturating_sub(equal)).sum();
        let spare = (self.budget / SURPLUS_DIVISOR).saturating_sub(surplus);
        wanted.min(equal + spare).max(least)
    }

    /// Notes that a response of `bytes`, from one of `nodes` nodes, has found the reader waiting.
    /// That may enlarge the next request.
    pub(crate) fn reader_waited(
        &mut self,
        node: &mut NodeSize,
        nodes: usize,
        bytes: u64,
        arrival: Arrival,
        now: Instant,
    ) {
        let share = self.equal_share(nodes);
        if !self.is_divided()
            && bytes >= share - share / 8
            && let Some(until) = node.sizer.enlarge(share, arrival, now)
        {
            self.enlarges_until.0 = Some(until);
        }
    }

    /// Whether the node's next request waits until the reader has freed more than an equal share.
    #[inline]
    pub(crate) fn is_enlarged(&self, node: &NodeSize) -> bool {
        self.enlarges_until.is_some() && node.sizer.is_enlarged()
    }

    /// When [`timeout`](Self::timeout) must be called next.
    #[inline]
    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.enlarges_until.0
    }

    /// Returns the requests that are still `waiting` for memory to their usual size.
    pub(crate) fn timeout<'a>(
        &mut self,
        now: Instant,
        waiting: impl Iterator<Item = &'a mut NodeSize>,
    ) {
        if self.enlarges_until.take_if(|until| *until <= now).is_some() {
            waiting.for_each(|node| node.sizer.reader_was_late(now));
        }
    }
}
