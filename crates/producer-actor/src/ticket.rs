//! How a processor identifies its outputs, and learns their results.

use crate::ProduceError;

/// The caller's number for the outputs of one input record.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// A ticket appears here once for each of its outputs, except those that were withdrawn.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct OutputResults {
    pub written: Vec<Ticket>,
    /// The producer sends nothing more until the caller has [withdrawn](crate::Producer::withdraw) each of these.
    pub failed: Vec<(Ticket, ProduceError)>,
}

impl OutputResults {
    pub(crate) const fn is_empty(&self) -> bool {
        self.written.is_empty() && self.failed.is_empty()
    }
}
