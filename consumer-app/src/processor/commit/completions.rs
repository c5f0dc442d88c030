//! What each kind of processor does with a finished record.

use std::sync::Arc;
use std::time::Instant;

use processor_machine::{Finish, Work};
use producer_actor::Message;

use crate::processor::model::delivery::Received;
use crate::processor::shared::completion::{Completion, Outputs};
use crate::processor::shared::spent::Spent;
use crate::processor::shared::{Shared, State};
use crate::reports::TransactionMetrics;
use crate::share::AcknowledgeType;

/// The completion of an at-least-once processor.
pub(crate) struct Offsets;

impl Completion for Offsets {
    fn finish(
        &self,
        state: &mut State,
        work: Work<Arc<Received>>,
        how: Finish,
        _: &[Message],
        now: Instant,
    ) {
        state.count(work.route(), how, work.len());
        state.scheduler.settle(work, how.outcome(), now);
    }

    /// Only this completion keeps no finished record, so only here can the intake reuse them.
    fn prepare(&self, state: &mut State, budget: u64) {
        state.spent = Spent::new(budget);
    }
}

/// The completion of an exactly-once processor.
pub(crate) struct Transactional;

impl Completion for Transactional {
    fn finish(
        &self,
        state: &mut State,
        work: Work<Arc<Received>>,
        how: Finish,
        outputs: &[Message],
        now: Instant,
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

/// The completion of a share group. The driver's feed sends the acknowledgements with its next poll.
pub(crate) struct Acknowledgements;

impl Completion for Acknowledgements {
    fn finish(
        &self,
        state: &mut State,
        work: Work<Arc<Received>>,
        how: Finish,
        _: &[Message],
        now: Instant,
    ) {
        for job in work.jobs() {
            self.finished(state, &job.record, how);
        }
        Offsets.finish(state, work, how, &[], now);
    }

    fn finished(&self, state: &mut State, record: &Arc<Received>, how: Finish) {
        // A dead letter is accepted, because a reject could make the broker write a second one.
        let kind = match how {
            Finish::Skipped => AcknowledgeType::Reject,
            _ => AcknowledgeType::Accept,
        };
        state.acknowledgements.push((Arc::clone(record), kind));
    }

    /// The feed acquires records only while the stream waits for one.
    fn stream_waits(&self, shared: &Shared) {
        shared.intake_changed.notify_one();
    }
}
