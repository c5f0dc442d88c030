//! Holds room for a response that was discarded for lack of memory.
//!
//! Its length is known, so the request is repeated only when that much can be reserved, and no other request is granted
//! first. A room delays other requests only while its node has an idle lane for it, so a broker that is down or
//! throttling delays none.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_types::NodeId;

use super::budget::framing;
use super::reserve::{Size, Verdict, Wait};
use super::{BufferMachine, Effects, Position, Ticket};
use crate::ids::{Lane, TicketId};
use crate::model::{Ask, Outcome};

/// A request whose response was discarded.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Room {
    node: NodeId,
    asks: Arc<Vec<Ask>>,
    max_bytes: u32,
    /// The length of the response.
    length: u64,
    /// The repeated request, while it is in flight.
    retry: Option<TicketId>,
}

impl Room {
    /// Creates the room for a response that was `more` bytes longer than the reservation of `request`.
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

    /// Applies the outcome of the retry. Returns whether the large response is still to come.
    fn retried<D>(&mut self, outcome: &Outcome<D>, received: u64) -> bool {
        self.retry = None;
        match outcome {
            Outcome::Abandoned => true,
            // Received bytes show that the request was rejected, not lost, for example by a quota or an evicted
            // session.
            Outcome::Failed => received > 0,
            // Other partitions came first, so the broker left out or cut off the large batch.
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

    /// The partitions of a request become fetchable again together, so the first stands for all.
    fn is_retried_by(&self, asks: &[Ask]) -> bool {
        self.asked().next().is_some_and(|first| {
            asks.iter()
                .any(|ask| !ask.parked && ask.partition == first.partition)
        })
    }
}

impl<D> BufferMachine<D> {
    /// Repeats the requests whose responses fit now, oldest first. Returns whether one still waits for memory.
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

    /// The response was not read, so any of its partitions may have the large batch: a change to one of them releases the room.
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

    /// Returns whether memory is all that the room waits for.
    fn serve_room(&mut self, room: &mut Room, effects: &mut Effects<D>) -> bool {
        let mut lanes = Lane::ALL;
        if self.passed_over_request(room.node).is_some() {
            // The session would pass the partition over again.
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
                    // Unlike the discarded response, this one may list every partition.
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

    /// A request ended. If it was a retry, its room is released unless the large response is still to come.
    pub(super) fn end_retry(&mut self, ticket: TicketId, outcome: &Outcome<D>, received: u64) {
        self.rooms
            .retain_mut(|room| room.retry != Some(ticket) || room.retried(outcome, received));
    }
}
