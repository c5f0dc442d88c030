//! The buffer's response to [`Inspect`].

use std::sync::Arc;

use actix::{Context, Handler, MessageResult};
use actor_kit::Inspect;

use super::BufferActor;
use crate::machine::FetchReport;
use crate::shared::PartitionState;

/// The state of the buffer.
#[derive(Debug)]
#[non_exhaustive]
pub struct BufferReport {
    /// Each assigned partition's shared state and fetch state, in no particular order.
    pub partitions: Vec<(Arc<PartitionState>, FetchReport)>,
    /// Bytes of the budget in use.
    pub memory_used: u64,
    /// The part of `memory_used` that is reserved for requests in flight.
    pub memory_reserved: u64,
}

impl BufferActor {
    /// Notes the timestamps of the next records to deliver, for the lag in seconds.
    pub(super) fn note_position_timestamps(&self) {
        for (id, queued) in self.machine.next_fetches() {
            if let Some(state) = self.state(id) {
                state.note_position_timestamp(queued);
            }
        }
    }
}

impl Handler<Inspect<BufferReport>> for BufferActor {
    type Result = MessageResult<Inspect<BufferReport>>;

    fn handle(&mut self, _: Inspect<BufferReport>, ctx: &mut Context<Self>) -> Self::Result {
        // An empty event makes the machine count the memory freed since the last message, so that
        // the reported memory use is current.
        self.step(ctx, |_, _, _| ());
        self.note_position_timestamps();
        let report = |(id, _)| Some((Arc::clone(self.state(id)?), self.machine.fetch_report(id)?));
        MessageResult(BufferReport {
            partitions: self.machine.assignment().filter_map(report).collect(),
            memory_used: self.machine.memory_used(),
            memory_reserved: self.machine.memory_reserved(),
        })
    }
}
