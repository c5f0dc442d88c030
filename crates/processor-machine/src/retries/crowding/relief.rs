//! What a route's crowded partitions share: a part of its slots, and the credit that its successes
//! earn.
//!
//! A partition is *crowded* if failures have nearly filled it. It makes room by *hurrying* retries,
//! which start early, and by giving records up early, which costs *credit*. A *route* is a set of
//! partitions that share a handler and its limits. A *slot* is the right to run one of a route's
//! concurrent handler calls. The *dependency* is the service that a route's handler calls.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use actor_kit::earlier;

use super::Onset;
use crate::Contact;
use crate::retries::EndedCall;

/// Hurried retries get one part in this many of the slots. The retries of keys that hang would
/// otherwise take all slots, and still fall behind.
const HURRIED_PARTS: u32 = 2;

/// A timer can be this late, which must not limit short retries to one per tick.
const TICK: Duration = Duration::from_millis(1);

/// Only this many of the latest successes count, which bounds the records that a full outage can
/// cost. A full partition must be able to outlast a run of bad records with them: if a fifth are
/// bad at random, that fails less than once in 10^19 times.
const MAX_CREDIT: u32 = 32;

/// Partitions that are served in turn. One may have been revoked since it joined.
#[derive(Debug, Default)]
struct Rotation {
    partitions: BTreeSet<usize>,
    /// The id of the partition that was served last.
    served: usize,
}

impl Rotation {
    /// Removes the partition with the next higher id, or else the one with the lowest.
    fn pop(&mut self) -> Option<usize> {
        let later = self.partitions.range(self.served + 1..).next();
        self.served = *later.or(self.partitions.first())?;
        self.partitions.take(&self.served)
    }
}

#[derive(Debug, Default)]
pub(in crate::retries) struct Relief {
    /// The crowded partitions that may have a retry to hurry.
    line: Rotation,
    /// The crowded partitions that need a success first. Each success returns one to the line.
    awaiting_success: Rotation,
    /// The crowded partitions whose failures are too young, by when each returns to the line.
    awaiting_grace: BTreeSet<(Instant, usize)>,
    /// When the next retry may be hurried; `None` before the first failure.
    next: Option<Instant>,
    /// How many records the recent successes allow to be given up early.
    credit: u32,
    /// The number of the latest call whose success has counted.
    last_success: u64,
    /// The latest failed call has waited for something. A success that returned at once may then be
    /// a filtered record, which says nothing about the dependency.
    do_failures_wait: bool,
}

impl Relief {
    /// Reports a failed call of one record, which will be retried.
    pub(super) fn failed(&mut self, call: &EndedCall) {
        self.next.get_or_insert(call.ended);
        self.do_failures_wait = call.contact != Contact::Unlikely;
    }

    /// Reports one record of a successful call. It earns credit only if it suggests that the
    /// dependency works.
    #[inline]
    pub(in crate::retries) fn succeeded(&mut self, call: &EndedCall) {
        if call.needs_dependency || (call.contact == Contact::Unlikely && !self.do_failures_wait) {
            self.credit = MAX_CREDIT.min(self.credit + 1);
            self.last_success = self.last_success.max(call.number);
            if !self.awaiting_success.partitions.is_empty() {
                self.line.partitions.extend(self.awaiting_success.pop());
            }
        }
    }

    /// Whether a call that started after the key began to fail has succeeded. In a full outage,
    /// none has.
    pub(super) const fn has_overtaken(&self, onset: Onset) -> bool {
        self.last_success > onset.latest_call
    }

    /// Pays for one record that is given up early, if there is credit.
    pub(super) const fn spend(&mut self) -> bool {
        let has_credit = self.credit > 0;
        self.credit = self.credit.saturating_sub(1);
        has_credit
    }

    pub(super) fn join(&mut self, id: usize) {
        self.line.partitions.insert(id);
    }

    pub(super) fn await_success(&mut self, id: usize) {
        self.line.partitions.remove(&id);
        self.awaiting_success.partitions.insert(id);
    }

    pub(super) fn await_grace(&mut self, id: usize, end: Instant) {
        self.awaiting_grace.insert((end, id));
    }

    /// When to call [`take_turn`](Self::take_turn).
    #[inline]
    pub(in crate::retries) fn next_check(&self) -> Option<Instant> {
        // No partition waits before the route's first failure.
        self.next?;
        let grace_end = self.awaiting_grace.first().map(|(end, _)| *end);
        earlier(self.next_turn(), grace_end)
    }

    /// When the next partition of the line has its turn.
    fn next_turn(&self) -> Option<Instant> {
        if self.line.partitions.is_empty() {
            None
        } else {
            self.next
        }
    }

    /// Removes the next partition from the line, if its turn has come.
    pub(super) fn take_turn(&mut self, now: Instant) -> Option<usize> {
        if self.next_check()? > now {
            return None;
        }
        let ended = self
            .awaiting_grace
            .extract_if(..=(now, usize::MAX), |_| true);
        self.line.partitions.extend(ended.map(|(_, id)| id));
        if self.next_turn()? > now {
            return None;
        }
        self.line.pop()
    }

    /// Spaces the next turn from a retry that is expected to hold a slot for `time`.
    pub(super) fn hurried(&mut self, time: Duration, slots: u32, now: Instant) {
        let started = self.next.max(now.checked_sub(TICK)).unwrap_or(now);
        self.next = Some(started + time * HURRIED_PARTS / slots);
    }
}
