//! How a processor identifies its outputs, and learns their results.
//!
//! An *output* is a record that a processor writes for one of its input records. The processor
//! *withdraws* an output that must no longer be written.

use crate::ProduceError;

/// Names the input record of an output. The producer only compares and returns it.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// The caller's numbers for the input's partition, and for the input.
    pub partition: u32,
    pub sequence: u64,
    /// Tells an input's dead letter from its withdrawn outputs, whose results may still arrive.
    pub write: u32,
}

/// A ticket appears here once for each of its outputs, except those that were withdrawn.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct OutputResults {
    pub written: Vec<Ticket>,
    /// The producer sends nothing more until the caller has [withdrawn](crate::Producer::withdraw)
    /// each of these.
    pub failed: Vec<(Ticket, ProduceError)>,
}

impl OutputResults {
    pub(crate) const fn is_empty(&self) -> bool {
        self.written.is_empty() && self.failed.is_empty()
    }
}

/// Whether a processor can expect an acknowledgement for the outputs that it has just passed to the
/// producer.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Prospect {
    /// An output's topic has acknowledged no batch yet or has rejected its latest, or an output's
    /// partition is being retried.
    Doubtful,
    Good,
}
