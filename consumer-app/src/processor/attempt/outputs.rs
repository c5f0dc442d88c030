//! Writes a call's outputs outside a transaction.

use processor_machine::output_bytes;
use producer_actor::{Message, SendFailure};

use super::Attempt;
use crate::processor::model::error::{Failure, Permanent, ProcessorError};

impl Attempt {
    /// Returns the attempt once all outputs are acknowledged. It keeps its slot and its key meanwhile, which bounds the outputs' memory
    /// and keeps their order.
    pub(super) async fn write_outputs(mut self, outputs: Vec<Message>) -> Option<Self> {
        let (bytes, work) = (output_bytes(&outputs), self.work.as_mut()?);
        self.shared.with(|state| {
            state.scheduler.returned(work, actor_kit::now());
            state.scheduler.set_extra_bytes(work, 0, bytes);
        });
        let write = async { Ok(self.shared.producer().await?.send_all(outputs).await) };
        let result = self.supervise(write).await;
        let work = self.work.as_mut()?;
        self.shared
            .with(|state| state.scheduler.set_extra_bytes(work, bytes, 0));
        match result {
            Some(Ok(Ok(()))) => return Some(self),
            Some(Ok(Err(SendFailure { error, .. }))) if error.is_caused_by_record() => {
                self.fail(Failure::Error(Permanent::new(error).into()));
            }
            Some(Ok(Err(failure))) => self
                .shared
                .fail(ProcessorError::CannotWrite(failure.error.into())),
            Some(Err(failure)) => self
                .shared
                .fail(ProcessorError::CannotWrite(failure.to_string().into())),
            None => self.interrupted(),
        }
        None
    }
}
