//! How a finished record becomes final. The start chooses one of the three implementations in `commit`.

use std::sync::Arc;
use std::time::Instant;

use processor_machine::{Finish, Work};
use producer_actor::Message;

use super::{Shared, State};
use crate::processor::model::delivery::Received;

/// Where the records for other topics go: a handler's outputs, and dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outputs {
    /// They are written before their record finishes.
    Written,
    /// They are passed to [`Completion::finish`], and written when their record is committed.
    Staged,
}

pub(crate) trait Completion: Send + Sync {
    /// Ends the records of a call, under the scheduler's lock. `outputs` is empty unless they are [staged](Outputs::Staged).
    fn finish(
        &self,
        state: &mut State,
        work: Work<Arc<Received>>,
        how: Finish,
        outputs: &[Message],
        now: Instant,
    );

    /// A record has finished outside a transaction.
    fn finished(&self, _: &mut State, _: &Arc<Received>, _: Finish) {}

    /// Prepares the state at the start.
    fn prepare(&self, _: &mut State, _budget: u64) {}

    fn outputs(&self) -> Outputs {
        Outputs::Written
    }

    /// The application has begun to wait for the next item of its stream.
    fn stream_waits(&self, _: &Shared) {}
}
