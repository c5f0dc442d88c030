//! Decides whether an application's record has room.
//!
//! A partition admits a record if it then holds no more than was free before, so a stalled one
//! takes about half of the memory. A topic's records whose partitions are not known yet count as
//! one partition.
//!
//! Senders that find no room wait in one *line* per partition, and the intake *reserves* released
//! memory for them. A queue is *stalled* if its records are not being written: it fails or lacks a
//! leader, or its leader is silent or throttles it for long.

use std::sync::Arc;

use super::Writer;
use crate::machine::batch::Batch;
use crate::machine::queue::{Destination, Queue};

/// What is kept for waiting senders.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reserved {
    pub(crate) bytes: usize,
    pub(crate) records: usize,
    /// The most that a partition may hold, while an earlier sender [awaits memory](Room::Coming).
    pub(crate) share: Option<usize>,
}

/// A record's place among the waiting senders.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Precedence {
    /// The record may take whatever these reservations leave.
    After(Reserved),
    /// The sender has got a grant, which has respected the reservations. A record without a key
    /// goes to this partition, if one was chosen for it.
    Granted(Option<i32>),
    /// Another sender must be admitted first.
    Behind,
}

/// What a sender that awaits released memory imposes on the later ones.
#[derive(Debug)]
pub(crate) struct Limit {
    /// The most that a partition may hold.
    share: usize,
    /// The only topic that the limit concerns, if only that topic's backlog keeps the record out.
    topic: Option<Arc<str>>,
}

impl Limit {
    pub(crate) fn share_for(&self, topic: &str) -> Option<usize> {
        let applies = self.topic.as_deref().is_none_or(|own| own == topic);
        applies.then_some(self.share)
    }
}

/// Whether a waiting sender's record fits now, soon, or at no foreseeable time.
#[derive(Debug)]
pub(crate) enum Room {
    /// The record fits, and takes about this much. `partition` is the choice for a record without a
    /// key.
    Free {
        bytes: usize,
        partition: Option<i32>,
    },
    /// Responses will release enough, if later records observe this limit.
    Coming(Limit),
    /// The record's partition must release memory first, or a stalled one must.
    Withheld,
}

impl Writer {
    /// Whether a record that costs this much fits into a queue that holds `own` bytes, beside what
    /// is `reserved` for other senders.
    pub(super) fn fits(&self, own: usize, cost: usize, reserved: Reserved) -> bool {
        let limits = &self.config.intake;
        // `own` is part of `held`. Counting it twice leaves at least that much free for the other
        // partitions.
        self.held + reserved.bytes + own + cost <= limits.memory
            && self.results.pending + reserved.records < limits.max_records
            && reserved.share.is_none_or(|share| own + cost <= share)
    }

    /// The room for a waiting sender's record of `size` bytes, after the `granted` bytes of its
    /// line.
    pub(crate) fn room(
        &mut self,
        to: &Destination,
        granted: usize,
        size: usize,
        reserved: Reserved,
    ) -> Room {
        let partition = match to.partition {
            Some(_) => None,
            None => self.spread(&to.topic, size),
        };
        let is_spread = partition.is_some();
        let target = Destination::new(&to.topic, to.partition.or(partition));
        if is_spread && self.awaited.contains(&target) {
            self.end_turn(&to.topic);
            return Room::Withheld;
        }
        let queue = self.queues.get(&target);
        let batch = queue.and_then(|it| it.open_for(size, self.batch_limit(&target)));
        let own = queue.map_or(0, Queue::memory) + granted;
        // The open batch may have been sent or filled by the time that the sender is polled.
        let cost = Batch::cost(batch, size, true).max(Batch::cost(None, size, true));
        if self.fits(own, cost, reserved) {
            return Room::Free {
                bytes: cost,
                partition,
            };
        }
        let is_stalled = queue.is_some_and(|queue| self.is_stalled(queue));
        self.is_full = true;
        if is_spread {
            self.end_turn(&to.topic);
        } else if self.is_attainable(size) {
            // An empty partition would not help a record that needs the stalled queues' memory.
            self.awaited.insert(target);
        }
        // A partition drains while its line waits. A record without a key is in no such line.
        if is_stalled || (own > 0 && !is_spread) {
            return Room::Withheld;
        }
        // The record can wait only for memory that responses will release.
        match self.attainable().checked_sub(cost) {
            // Half of an equal share lets the backlogs shrink, and still admits the small records
            // of prompt partitions.
            Some(rest) => Room::Coming(Limit {
                share: rest / (2 * self.queues.len().max(1)),
                // If the record would fit into an empty queue, only its topic's backlog is in the
                // way.
                topic: self.fits(0, cost, reserved).then(|| Arc::clone(&to.topic)),
            }),
            None => Room::Withheld,
        }
    }

    /// Whether a record of `size` bytes needs no memory of a stalled queue.
    pub(crate) fn is_attainable(&mut self, size: usize) -> bool {
        Batch::cost(None, size, true) <= self.attainable()
    }

    fn attainable(&mut self) -> usize {
        self.config.intake.memory.saturating_sub(self.stalled())
    }

    /// Notes that a sender waits for room, which ends the linger of all records so far. Returns
    /// whether there were any.
    pub(crate) fn note_shortage(&mut self) -> bool {
        self.is_full = true;
        !self.close_sets().is_empty()
    }

    /// Whether a queue has records that are not being written.
    fn is_stalled(&self, queue: &Queue) -> bool {
        let leader = match self.leader(queue) {
            Some(leader) if queue.failing.is_none() => leader,
            _ => return !queue.is_empty(),
        };
        let broker = self.brokers.get(&leader);
        broker.is_some_and(|broker| broker.is_stalled(self.now))
    }

    /// The memory of the stalled queues.
    fn stalled(&mut self) -> usize {
        if let Some(stalled) = self.stalled {
            return stalled;
        }
        let queues = self.queues.iter().filter(|queue| self.is_stalled(queue));
        let stalled = queues.map(Queue::memory).sum();
        self.stalled = Some(stalled);
        stalled
    }
}
