//! Recognizes that a sink's whole store may be failing, and spaces the writes meanwhile.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. An
//! error is *ordinary* if the handler has not marked its cause.

use super::{Cause, Ended};
use crate::Outcome;
use crate::retries::OUTAGE_FAILURES;

/// A sink's writes that have failed as a whole since its latest success.
#[derive(Debug, Default)]
pub(super) struct FailedWrites {
    /// The failed writes that have met an outage.
    outages: u32,
    /// The failed writes that had several records and an ordinary error.
    errors: u32,
    /// The errors have suggested an outage, and no record that had failed alone has succeeded
    /// since.
    is_recovery_awaited: bool,
    /// The outages that a success has ended.
    recoveries: u32,
}

impl FailedWrites {
    /// Counts a write. If the whole store may be failing, this returns the step of the backoff for
    /// which all writes wait. Step 0 is the shortest backoff.
    pub(super) fn ended(&mut self, write: Ended) -> Option<u32> {
        match write.outcome {
            Outcome::Succeeded => {
                if self.is_down() {
                    self.recoveries = self.recoveries.wrapping_add(1);
                }
                self.errors = 0;
                self.outages = 0;
                None
            }
            Outcome::Outage => {
                self.outages = self.outages.saturating_add(1);
                Some(self.outages - 1)
            }
            // The handler has blamed a record, so the error is no sign of an outage.
            Outcome::Failed if write.cause == Some(Cause::Permanent) => None,
            // A growing backoff would make the search for one bad record take minutes.
            Outcome::Failed if write.records > 1 => {
                self.errors = self.errors.saturating_add(1);
                self.is_recovery_awaited |= self.do_errors_suggest_outage();
                // The first error delays nothing, and each later one causes the shortest backoff.
                (self.errors > 1).then_some(0)
            }
            _ => None,
        }
    }

    /// Whether a write has met an outage, and none has succeeded since.
    pub(super) const fn is_down(&self) -> bool {
        self.outages > 0
    }

    /// Identifies the present outage, or else the next one.
    pub(super) const fn outage_id(&self) -> u32 {
        self.recoveries
    }

    pub(super) const fn do_errors_suggest_outage(&self) -> bool {
        self.errors >= OUTAGE_FAILURES
    }

    /// Notes that records which had failed are now written. Returns whether that ends an outage
    /// which only ordinary errors have shown.
    pub(super) const fn repeated_successfully(&mut self) -> bool {
        std::mem::replace(&mut self.is_recovery_awaited, false)
    }
}
