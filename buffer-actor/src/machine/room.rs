//! Repeats a Fetch request whose response was discarded for lack of memory. A `Room` stores such a
//! request and the amount of memory that it needs.
//!
//! The length of the discarded response is known, so the request is repeated only when that many
//! bytes can be reserved, and other requests wait until then. They wait only while the request's
//! node has an idle lane for the retry, so a broker that is down or throttling delays no other
//! broker.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_types::NodeId;

use super::budget::framing;
use super::reserve::{Size, Verdict, Wait};
use super::{BufferMachine, Effects, Position, Ticket};
use crate::ids::{Lane, TicketId};
use crate::model::{Ask, Outcome};

/// A Fetch request that must be repeated, with enough memory reserved, because its response was
/// discarded for lack of memory.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Room {
    node: NodeId,
    asks: Arc<Vec<Ask>>,
    max_bytes: u32,
    /// The length in bytes of the discarded response, which the retry must reserve.
    length: u64,
    /// The repeated request, while it is in flight.
    retry: Option<TicketId>,
}

impl Room {
    /// Records that `request` must be repeated, because its response was discarded for being `more`
    /// bytes longer than its reservation.
    pub(super) fn new(request: &Ticket, more: u64) -> Self {
        Self {
            node: request.node,
            asks: Arc::clone(&request.asks),
            max_bytes: request.max_bytes,
            length: request.reserved.saturating_add(more),
            retry: None,
        }
    }

    fn asked(&self) -> impl Iterator<Item = &Ask> {
        self.asks.iter().filter(|ask| !ask.parked)
    }

    /// Applies the outcome of a request that was repeated because its oversized response had been
    /// discarded. Returns true if the large batch has still not arrived, so that the request must
    /// be repeated again with the same amount of memory.
    fn retried<D>(&mut self, outcome: &Outcome<D>, received: u64) -> bool {
        self.retry = None;
        match outcome {
            Outcome::Abandoned => true,
            // If the request failed but a response arrived, the broker is reachable and only
            // rejected it, for example for a quota or an evicted fetch session. The request is then
            // repeated again with the extra memory reserved.
            Outcome::Failed => received > 0,
            // This response is shorter than the oversized one that was discarded, so it lacks the
            // large batch: the broker served other partitions first. The partitions that got no
            // whole batch must be requested again with the extra memory reserved.
            Outcome::Reply(replies) if received + framing(self.asks.len()) < self.length => {
                let served: BTreeSet<_> = replies
                    .iter()
                    .filter(|reply| {
                        reply
                            .fetched
                            .as_ref()
                            .is_some_and(|fetched| fetched.largest_batch > 0)
                    })
                    .map(|reply| reply.partition)
                    .collect();
                let before = self.asked().count();
                Arc::make_mut(&mut self.asks)
                    .retain(|ask| !ask.parked && !served.contains(&ask.partition));
                (1..before).contains(&self.asks.len())
            }
            Outcome::Reply(_) | Outcome::Discarded => false,
        }
    }

    /// Whether a new request for the partitions `asks` counts as the retry of this request, whose
    /// response was discarded for lack of memory. It does if it contains this request's first
    /// partition. The others need no check, because they all became fetchable again at the same
    /// time.
    fn is_retried_by(&self, asks: &[Ask]) -> bool {
        self.asked().next().is_some_and(|first| {
            asks.iter()
                .any(|ask| !ask.parked && ask.partition == first.partition)
        })
    }
}

impl<D> BufferMachine<D> {
    /// Repeats the Fetch requests whose responses were discarded for lack of memory, oldest first.
    /// Returns true if one of them must still wait for memory.
    pub(super) fn serve_rooms(&mut self, effects: &mut Effects<D>) -> bool {
        !self.rooms.is_empty() && self.serve_each_room(effects)
    }

    #[cold]
    fn serve_each_room(&mut self, effects: &mut Effects<D>) -> bool {
        let mut rooms = std::mem::take(&mut self.rooms);
        rooms.retain(|room| self.is_needed(room));
        let waits = rooms
            .iter_mut()
            .filter(|room| room.retry.is_none())
            .any(|room| self.serve_room(room, effects));
        self.rooms = rooms;
        waits
    }

    /// Whether a request whose response was discarded must still be repeated with extra memory. The
    /// answer is no once any of its partitions is paused, repositioned or moved to another node,
    /// because the large batch may have belonged to that partition.
    fn is_needed(&self, room: &Room) -> bool {
        room.asked().all(|ask| {
            self.partitions.get(ask.partition).is_some_and(|partition| {
                !partition.paused
                    && partition.epoch == ask.epoch
                    && partition.position == Position::At(ask.offset)
                    && partition.home == Some(room.node)
            })
        })
    }

    /// Tries to grant the retry of a request whose response was discarded. Returns true if a lane
    /// is available for the retry but memory is lacking.
    fn serve_room(&mut self, room: &mut Room, effects: &mut Effects<D>) -> bool {
        let mut lanes = Lane::ALL;
        if self.passed_over_request(room.node).is_some() {
            // One of this node's partitions got no records in a response although the broker has
            // some. Lane 2 can request it alone, whereas lane 1's fetch session would leave it out
            // again, so lane 2 is tried first.
            lanes.reverse();
        }
        for lane in lanes {
            let node = self.nodes.get(&room.node);
            if !node.is_some_and(|node| node.is_offered(lane)) {
                continue;
            }
            self.propagate_changes();
            match self.consider(room.node, lane) {
                Verdict::Ask { asks, max_wait } if room.is_retried_by(&asks) => {
                    // The retry reserves the length of the discarded response, plus header bytes
                    // for every partition. The discarded response may have been incremental,
                    // whereas the new one may list all partitions.
                    let reserved = room.length.saturating_add(framing(asks.len()));
                    let Some(admission) = self.admission(reserved, &mut 0) else {
                        self.wait(room.node, lane, Wait::Budget);
                        return true;
                    };
                    let size = Size {
                        max_bytes: room.max_bytes,
                        reserved,
                    };
                    let ticket = self.grant(room.node, lane, asks, max_wait, size, effects);
                    self.admitted(ticket, admission);
                    room.retry = Some(ticket);
                    return false;
                }
                Verdict::Ask { .. } => {}
                Verdict::Wait(wait) => self.wait(room.node, lane, wait),
            }
        }
        false
    }

    /// If the ended request `ticket` was the retry of a response that was discarded for lack of
    /// memory, decides whether another retry is needed. If none is, later requests no longer
    /// reserve the extra memory.
    pub(super) fn end_retry(&mut self, ticket: TicketId, outcome: &Outcome<D>, received: u64) {
        self.rooms
            .retain_mut(|room| room.retry != Some(ticket) || room.retried(outcome, received));
    }
}
