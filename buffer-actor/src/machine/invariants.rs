//! Checks of the buffer's invariants, which `ARCHITECTURE.md` lists. They run after each event in
//! debug builds, and in every state that the explorer of `fetch-actor` visits.

use super::partition::{Partition, Validity};
use super::{BufferMachine, Position, Readiness, Ticket};
use crate::ids::{Lane, PartitionId, TicketId};
use crate::machine::reserve::{Node, Wait};
use crate::model::Item;

/// A broken invariant, which is a bug in this crate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// I1 is violated: a partition is recorded as being in the custody of a request, but that
    /// request has ended or does not contain the partition.
    #[error("I1 custody: {partition:?} is held by {ticket:?}, which is not live for its epoch")]
    Custody {
        /// The partition.
        partition: PartitionId,
        /// The ticket.
        ticket: TicketId,
    },
    /// I2 is violated: a request is in flight on a lane, but the lane records another request, or
    /// none, as being in flight.
    #[error("I2 one per node and lane: {ticket:?}")]
    Lane {
        /// The ticket.
        ticket: TicketId,
    },
    /// I6 is violated: a partition's buffered fetches have a gap or an overlap, or do not end at
    /// its fetch position.
    #[error("I6 order: {partition:?} has a gap or a repetition at {offset}")]
    Order {
        /// The partition.
        partition: PartitionId,
        /// The offset of the gap or overlap.
        offset: i64,
    },
    /// The machine's totals of buffered and leased bytes differ from the sums over its partitions.
    #[error("bytes queued or leased are not the sum of the partitions'")]
    Sums,
}

/// Why a partition has no request in flight (I8). Every partition has one of these reasons at any
/// moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Reason {
    /// The partition does have a request in flight.
    InFlight,
    /// The application has paused the partition.
    Paused,
    /// The partition's position is being looked up, or must be set by the application.
    NoPosition,
    /// The partition's position is being validated against the leader's log, or was found to
    /// diverge from that log (KIP-320).
    Validation,
    /// A batch of the partition is corrupt or cannot be decoded. Nothing after it is fetched until
    /// the application seeks.
    Blocked,
    /// The partition is backing off after an error.
    Backoff,
    /// The partition has reached its prefetch limit (its credit). Or another partition in the same
    /// fetch session has, so that lane 1 sends no request, and lane 2 is not available instead.
    Credit,
    /// The partition's next request waits for free memory in the budget.
    Budget,
    /// The node's lanes are busy with other partitions. The next request of lane 1 will include
    /// this partition.
    NextRequest,
    /// The partition's leader is unknown, or the planner has offered no lane of its node.
    NoNode,
}

impl<D> BufferMachine<D> {
    /// Why the partition has no request in flight.
    pub fn reason(&self, id: PartitionId) -> Option<Reason> {
        let partition = self.partitions.get(id)?;
        Some(if partition.paused {
            Reason::Paused
        } else if partition.blocked {
            Reason::Blocked
        } else if partition.backoff_until.is_some() {
            Reason::Backoff
        } else if !matches!(partition.position, Position::At(_)) || partition.awaits_commit.0 {
            Reason::NoPosition
        } else if partition.validity != Validity::Valid {
            Reason::Validation
        } else {
            match self.readiness(partition) {
                Readiness::Held(_) => Reason::InFlight,
                Readiness::AtCredit => Reason::Credit,
                Readiness::Excluded | Readiness::Ready(_) => {
                    let home = partition.home.and_then(|home| self.nodes.get(&home));
                    self.reason_of_node(partition, home)
                }
            }
        })
    }

    /// Returns why a fetchable partition is in no request, judging by its node's two lanes: they
    /// may be busy, not offered by the planner, or waiting for memory or credit.
    pub(super) fn reason_of_node(&self, partition: &Partition<D>, node: Option<&Node>) -> Reason {
        let Some(node) = node else {
            return Reason::NoNode;
        };
        let [session, quick] = Lane::ALL.map(|lane| (node.wait(lane), node.ticket(lane)));
        // After a Fetch error, only lane 2 retries a partition, so the state of lane 1 is
        // irrelevant to it.
        let others = if partition.is_recovering && self.config.policy.uses_quick_lane() {
            None
        } else {
            match session {
                (Some(Wait::Budget), _) => return Reason::Budget,
                (Some(Wait::Credit), _) => Some(Reason::Credit),
                (Some(Wait::Custody), _) | (_, Some(_)) => Some(Reason::NextRequest),
                (Some(Wait::Partitions) | None, None) => None,
            }
        };
        match quick {
            (Some(Wait::Budget), _) if self.is_for_quick(node, partition) => Reason::Budget,
            (_, Some(_)) => others.unwrap_or(Reason::NextRequest),
            _ => others.unwrap_or(Reason::NoNode),
        }
    }

    /// Checks the parts of I1, I2 and I6 that depend only on the buffer's state.
    ///
    /// # Errors
    /// The first violation found.
    pub fn check_invariants(&self) -> Result<(), Violation> {
        self.check_custody()?;
        let mut queued = 0;
        let mut leased = 0;
        for (id, partition) in self.partitions.iter() {
            let mut expected = None;
            let mut bytes = 0;
            for item in &partition.queue {
                let Item::Data(completed) = item else {
                    continue;
                };
                bytes += u64::from(completed.bytes);
                if completed.epoch < partition.data_epoch
                    || expected.is_some_and(|offset| offset != completed.from)
                {
                    return Err(Violation::Order {
                        partition: id,
                        offset: completed.from,
                    });
                }
                expected = Some(completed.next);
            }
            if let (Some(end), Position::At(position)) = (expected, partition.position)
                && end != position
            {
                return Err(Violation::Order {
                    partition: id,
                    offset: position,
                });
            }
            if bytes != partition.queued_bytes {
                return Err(Violation::Sums);
            }
            queued += partition.queued_bytes;
            leased += partition.leased_bytes;
        }
        if queued != self.queued_bytes || leased != self.leased_bytes {
            return Err(Violation::Sums);
        }
        for (&ticket, live) in self.tickets.iter() {
            let known = self
                .nodes
                .get(&live.node)
                .is_some_and(|node| node.ticket(live.lane) == Some(ticket));
            if !known {
                return Err(Violation::Lane { ticket });
            }
        }
        Ok(())
    }

    /// Checks that each partition in a request's custody is listed in that request (I1). It first
    /// compares the number of partitions in custody with the number that their requests list. Only
    /// if these differ does it search for the culprit, which takes quadratic time.
    fn check_custody(&self) -> Result<(), Violation> {
        let is_held = |ticket, id, epoch| {
            let partition = self.partitions.get(id);
            partition.is_some_and(|held| self.holder(held) == Some(ticket) && held.epoch == epoch)
        };
        let listed = self.tickets.iter().flat_map(|(&ticket, live)| {
            live.asked()
                .map(move |ask| (ticket, ask.partition, ask.epoch))
        });
        let matching = listed.filter(|&(ticket, id, epoch)| is_held(ticket, id, epoch));
        let held = || {
            let all = self.partitions.iter();
            all.filter_map(|(id, partition)| Some((self.holder(partition)?, id, partition.epoch)))
        };
        if matching.count() == held().count() {
            return Ok(());
        }
        let is_listed = |ticket, id, epoch| {
            let live = self.tickets.get(&ticket);
            let mut asked = live.into_iter().flat_map(Ticket::asked);
            asked.any(|ask| (ask.partition, ask.epoch) == (id, epoch))
        };
        let stray = held().find(|&(ticket, id, epoch)| !is_listed(ticket, id, epoch));
        stray.map_or(Ok(()), |(ticket, partition, _)| {
            Err(Violation::Custody { partition, ticket })
        })
    }

    #[cfg(debug_assertions)]
    pub(super) fn assert_invariants(&self) {
        if let Err(violation) = self.check_invariants() {
            debug_assert!(false, "{violation}");
        }
    }
}
