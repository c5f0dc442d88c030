//! Names and signatures that a release had, and that nothing in this workspace calls. They keep programs for that release compiling.

use std::time::Duration;

pub use crate::{OverloadSignal as Strain, PendingRecord as Job, TransactionPlanner as Planner};
use crate::{Scheduler, Work};

impl<T> Scheduler<T> {
    /// Always zero: a call can be [detached](Self::detach) as soon as its write begins.
    pub fn patience(&self, _: &Work<T>) -> Duration {
        Duration::ZERO
    }
}
