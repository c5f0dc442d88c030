//! The completion of a share group. The driver's feed sends the acknowledgements with its next poll.

use std::sync::Arc;
use std::time::Instant;

use processor_machine::{Finish, Work};
use producer_actor::Message;

use crate::processor::model::delivery::Received;
use crate::processor::shared::completion::Completion;
use crate::processor::shared::{Shared, State};
use crate::share::AcknowledgeType;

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
        // A dead letter is accepted, because a reject could make the broker write a second one.
        let kind = match how {
            Finish::Skipped => AcknowledgeType::Reject,
            _ => AcknowledgeType::Accept,
        };
        let records = work.jobs().map(|job| (Arc::clone(&job.record), kind));
        state.acknowledgements.extend(records);
        state.count(work.route(), how, work.len());
        state.scheduler.settle(work, how.outcome(), now);
    }

    /// The feed acquires records only while the stream waits for one.
    fn stream_waits(&self, shared: &Shared) {
        shared.intake_changed.notify_one();
    }
}
