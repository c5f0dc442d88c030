//! The completion of an exactly-once processor.

use std::sync::Arc;

use processor_machine::{Finish, Work};
use producer_actor::Message;

use crate::metrics::handlers::TransactionMetrics;
use crate::processor::model::delivery::Received;
use crate::processor::shared::State;
use crate::processor::shared::completion::{Completion, Outputs};

pub(crate) struct Transactional;

impl Completion for Transactional {
    fn finish(
        &self,
        state: &mut State,
        work: Work<Arc<Received>>,
        how: Finish,
        outputs: &[Message],
        now: std::time::Instant,
    ) {
        state.scheduler.stage(work, outputs, how, now);
    }

    fn prepare(&self, state: &mut State, _: u64) {
        state.totals.transactions = Some(TransactionMetrics::default());
    }

    fn outputs(&self) -> Outputs {
        Outputs::Staged
    }
}
