//! Accounts for the calls whose outputs or dead letter are being written outside a transaction.
//!
//! Such a call is *detached*: it has returned its slot, and counts only against the memory. Two rules bound that memory, since the
//! size of the outputs is known only when the handler has returned:
//!
//! - When the pool runs short, a partition that exceeds its share waits for its own writes. An unavailable topic therefore stops only
//!   the partitions that write to it.
//! - When the whole budget is used, a route runs one more set of calls, and then waits for their writes.

use std::time::Instant;

use super::Scheduler;
use super::partition::Partition;
use super::route::Route;
use super::work::{Stage, Work};
use crate::budget::Budget;

/// A partition whose writes take less than this fraction of its share continues, so that one stuck write does not stop its other keys.
const TOLERATED: u64 = 8;

/// What one detached call has added to the counts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Detached {
    bytes: u32,
    is_beyond_budget: bool,
}

impl<T> Partition<T> {
    #[inline]
    pub(super) const fn are_writes_full(&self, budget: &Budget) -> bool {
        self.detached_bytes > budget.share() / TOLERATED
            && self.bytes >= budget.share()
            && budget.is_pool_short()
    }
}

impl Route {
    #[inline]
    pub(super) const fn are_writes_full(&self, budget: &Budget) -> bool {
        self.beyond_budget > 0
            && budget.free() == 0
            && self.running + self.beyond_budget >= 2 * self.concurrency()
    }
}

impl Detached {
    pub(super) fn end<T>(self, partition: &mut Partition<T>, route: &mut Route) {
        partition.detached -= 1;
        partition.detached_bytes -= u64::from(self.bytes);
        route.beyond_budget -= usize::from(self.is_beyond_budget);
    }
}

impl<T> Scheduler<T> {
    /// Returns the call's slot while its record keeps running. The result is always `true`.
    pub fn detach(&mut self, work: &mut Work<T>, now: Instant) -> bool {
        self.returned(work, now);
        let id = work.owner.partition;
        if work.call.detached.is_none() {
            self.charge_slot(id, &work.call, now);
        }
        let partition = &mut self.partitions[id];
        let route = &mut self.routes[work.call.route.0];
        if work.call.stage == Stage::Returned {
            work.call.stage = Stage::Detached;
            route.running -= 1;
        }
        let new = Detached {
            bytes: u32::try_from(work.first.bytes.max(1)).unwrap_or(u32::MAX),
            is_beyond_budget: self.budget.free() == 0,
        };
        // A dead letter can follow a rejected output.
        if let Some(old) = work.call.detached.replace(new) {
            old.end(partition, route);
        }
        partition.detached += 1;
        partition.detached_bytes += u64::from(new.bytes);
        route.beyond_budget += usize::from(new.is_beyond_budget);
        self.refresh(id);
        true
    }
}
