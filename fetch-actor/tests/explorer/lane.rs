//! A lane of the model: the real session machine and a simulated connection.

use std::time::Instant;

use buffer_actor::{Ask, Lane, TicketId};
use session_actor::fetch_session::FetchSession;
use session_actor::machine::{Request, SessionConfig, SessionMachine};

use crate::broker::{PARTITIONS, Pending, Reply};

/// The header bytes of a simulated Fetch response, to which `PARTITION_OVERHEAD` is added for each
/// partition. The sum is less than the memory that the buffer reserves for a response's headers.
const RESPONSE_OVERHEAD: u64 = 100;
const PARTITION_OVERHEAD: u64 = 60;

/// The state of the connection and of the one request on it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Wire {
    Closed,
    Connecting,
    Open,
    /// A request is in transit.
    Request(Request),
    /// The broker holds the request as a long poll until data arrives or its wait ends.
    Polling(Pending),
    /// A response is in transit.
    Response(Reply),
    /// The lane has received the response's length prefix, but not its body.
    Body(Reply, Body),
}

/// What the lane does with the body of a response whose length it knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Body {
    /// The response is larger than the memory reserved for it, so the lane waits for the buffer to
    /// decide whether the body is read or discarded.
    Waits,
    Read,
    Skip,
}

/// The model's record of the request that a lane has in flight, which the invariant checks use.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Work {
    /// The ticket of the granted Fetch request, or `None` if the request is a keep-alive touch.
    pub(crate) ticket: Option<TicketId>,
    /// For each partition, the offset and limits that the buffer granted, or `None` if the grant
    /// omits the partition.
    pub(crate) asks: [Option<Ask>; PARTITIONS],
    /// For each partition, whether it had a valid reason under invariant I5, such as a pause, to be
    /// left out of the fetch session.
    pub(crate) excused: [bool; PARTITIONS],
    pub(crate) is_long_poll: bool,
    /// Whether the broker may hold the request for longer than `fetch.max.wait.ms`.
    pub(crate) has_extended_wait: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct LaneActor {
    pub(crate) machine: SessionMachine,
    pub(crate) wire: Wire,
    pub(crate) work: Option<Work>,
}

impl LaneActor {
    pub(crate) const fn new(config: SessionConfig, session: FetchSession) -> Self {
        Self {
            machine: SessionMachine::new(config, session, 7),
            wire: Wire::Closed,
            work: None,
        }
    }

    /// Whether the lane has a request or a touch that has not completed.
    pub(crate) const fn is_busy(&self) -> bool {
        self.work.is_some()
    }

    /// Whether the lane is waiting out a backoff or a throttle time.
    pub(crate) fn is_backing_off(&self) -> bool {
        self.work.is_none() && self.machine.poll_timeout().is_some()
    }

    /// Whether the lane's connection has no network step to simulate: it is closed or idle, the
    /// broker is holding its long poll, or its response is waiting for memory.
    pub(crate) const fn is_quiet(&self) -> bool {
        matches!(
            self.wire,
            Wire::Closed | Wire::Open | Wire::Polling(_) | Wire::Body(_, Body::Waits)
        )
    }

    /// Returns the offset and byte limit with which the lane's request in flight fetches this
    /// partition. Returns `None` if there is no request, or if it omits or parks the partition.
    pub(crate) fn ask(&self, partition: usize) -> Option<&Ask> {
        let work = self.work.as_ref()?;
        work.asks[partition].as_ref().filter(|ask| !ask.parked)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.machine.poll_timeout()
    }
}

pub(crate) fn response_length(reply: &Reply) -> u64 {
    let records: u64 = reply.parts.iter().map(|part| u64::from(part.bytes)).sum();
    RESPONSE_OVERHEAD + PARTITION_OVERHEAD * reply.parts.len() as u64 + records
}

/// Returns a lane's index: 0 and 1 for the first node, 2 and 3 for the second.
pub(crate) const fn lane_index(node: usize, lane: Lane) -> usize {
    node * 2 + lane as usize
}

pub(crate) const fn lane_of(index: usize) -> (usize, Lane) {
    (index / 2, Lane::ALL[index % 2])
}
