//! Lets a route's successes pay for the records that it gives up early. A full outage has no successes, so its records wait.

use std::collections::BTreeSet;

use crate::scheduler::work::{Call, Contact};

/// Only this many of the latest successes count, which bounds the records that a full outage can cost. A partition that has stopped
/// must be able to outlast a run of bad records with them: if a fifth are bad, that fails less than once in 10^19 times.
const MAX_CREDIT: u32 = 32;

#[derive(Debug, Default)]
pub(in crate::scheduler) struct Credit {
    saved: u32,
    /// The latest failed call has waited for something. A success that returned at once may then be a filtered record, which says
    /// nothing about the dependency.
    do_failures_wait: bool,
    /// The partitions that have found no credit. They get the next successes in turn.
    waiting: BTreeSet<usize>,
    served: usize,
}

impl Credit {
    pub(super) fn failed(&mut self, call: &Call) {
        self.do_failures_wait = call.contact != Contact::Unlikely;
    }

    pub(super) fn succeeded(&mut self, call: &Call) {
        if call.needs_dependency() || call.contact == Contact::Unlikely && !self.do_failures_wait {
            self.saved = MAX_CREDIT.min(self.saved + 1);
        }
    }

    /// Pays for one record of the partition, or lets that wait for a success.
    pub(super) fn spend(&mut self, id: usize) -> bool {
        if self.saved == 0 {
            self.waiting.insert(id);
            return false;
        }
        self.saved -= 1;
        true
    }

    /// Takes a waiting partition, if there is credit for it. It may have been revoked since.
    pub(super) fn next_waiting(&mut self) -> Option<usize> {
        if self.saved == 0 {
            return None;
        }
        let later = self.waiting.range(self.served + 1..).next();
        self.served = *later.or(self.waiting.first())?;
        self.waiting.take(&self.served)
    }
}
