//! Keeps each node's [limit](crate::link_limit) in step with its responses.

use std::time::Duration;

use super::BufferMachine;
use crate::ids::TicketId;

/// Takes 4 s at 1 MB/s. On a fast link, one response of this size lifts the limit above the default `fetch.max.bytes`.
const FIRST_LIMIT: u64 = 4 << 20;

impl<D> BufferMachine<D> {
    /// Begins with small requests, for a caller that reports each response to [`measured`](Self::measured).
    pub(crate) const fn measuring_links(mut self) -> Self {
        self.first_link_limit = FIRST_LIMIT;
        self
    }

    /// Notes how long a response took to read. Call it before the request ends.
    pub(crate) fn measured(&mut self, ticket: TicketId, bytes: u64, time: Duration) {
        if let Some(ticket) = self.tickets.get(&ticket)
            && let Some(node) = self.nodes.get_mut(&ticket.node)
        {
            node.link_limit.observe(bytes, time, Duration::MAX);
        }
    }
}
