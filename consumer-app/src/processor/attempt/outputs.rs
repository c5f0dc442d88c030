//! Writes a call's outputs outside a transaction.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use processor_machine::{Finish, output_bytes};
use producer_actor::{Message, ProduceError, SendFailure};
use tokio::time::timeout;

use super::Attempt;
use crate::processor::model::error::{BoxError, Failure, Permanent, ProcessorError};
use crate::processor::model::output::UnwritableTopic;

/// `None` if the call was cancelled or interrupted.
type Written<T> = Option<Result<T, Failure>>;

impl Attempt {
    /// Returns the attempt if all outputs are acknowledged while it has its slot. A slower write continues in a task of its own.
    /// The record keeps its key until then, which keeps the outputs in order.
    pub(super) async fn write_outputs(mut self, outputs: Vec<Message>) -> Option<Self> {
        let (bytes, work) = (output_bytes(&outputs), self.work.as_mut()?);
        self.shared.with(|state| {
            state.scheduler.returned(work, actor_kit::now());
            state.scheduler.set_extra_bytes(work, 0, bytes);
        });
        let shared = Arc::clone(&self.shared);
        let mut write =
            Box::pin(async move { Ok(shared.producer().await?.send_all(outputs).await) });
        if let Poll::Ready(result) = self.write_in_slot(write.as_mut()).await {
            drop(write);
            return self.outputs_written(result, bytes);
        }
        self.shared.runtime.clone().spawn(async move {
            let result = self.supervise(write).await;
            if let Some(attempt) = self.outputs_written(result, bytes) {
                attempt.finish(Finish::Succeeded);
            }
        });
        None
    }

    /// Waits for a write to another topic or store. `Pending` means that the scheduler has taken the slot back first.
    pub(super) async fn write_in_slot<T>(
        &mut self,
        mut write: Pin<&mut impl Future<Output = Result<T, BoxError>>>,
    ) -> Poll<Written<T>> {
        while let Some(work) = &self.work {
            let patience = self
                .shared
                .with_quietly(|state| state.scheduler.patience(work));
            if let Ok(result) = timeout(patience, self.supervise(write.as_mut())).await {
                return Poll::Ready(result);
            }
            if let Some(work) = &mut self.work
                && self
                    .shared
                    .with(|state| state.scheduler.detach(work, actor_kit::now()))
            {
                break;
            }
        }
        Poll::Pending
    }

    fn outputs_written(
        mut self,
        result: Written<Result<(), SendFailure>>,
        bytes: u64,
    ) -> Option<Self> {
        let work = self.work.as_mut()?;
        self.shared
            .with(|state| state.scheduler.set_extra_bytes(work, bytes, 0));
        match result {
            Some(Ok(Ok(()))) => return Some(self),
            Some(Ok(Err(SendFailure { error, .. }))) if self.is_own_fault(&error) => {
                self.fail(Failure::Error(Permanent::new(error).into()));
            }
            Some(Ok(Err(failure))) => self.cannot_write(failure.error),
            Some(Err(failure)) => self.cannot_write(failure.to_string()),
            None => self.interrupted(),
        }
        None
    }

    /// Whether the error fails the input, instead of the processor.
    fn is_own_fault(&self, error: &ProduceError) -> bool {
        error.is_caused_by_record()
            || (error.unwritable_topic().is_some()
                && self.shared.settings.unwritable_topic == UnwritableTopic::FailRecord)
    }

    fn cannot_write(&self, cause: impl Into<BoxError>) {
        let received = &self.first.received;
        let (partition, offset) = (&received.assignment.partition, received.offset());
        (self.shared).fail(ProcessorError::cannot_write(partition, offset, cause));
    }
}
