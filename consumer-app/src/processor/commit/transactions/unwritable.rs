//! Names the input whose output or dead letter cannot be written.

use producer_actor::{FatalError, Message, TransactionError};

use super::Part;
use crate::processor::model::error::ProcessorError;
use crate::processor::shared::Shared;

/// The processor's result, if a missing or denied topic has failed the transaction of these parts.
pub(super) fn stop(parts: &[Part], error: &TransactionError) -> Option<ProcessorError> {
    let TransactionError::Fatal(FatalError::Produce(cause)) = error else {
        return None;
    };
    let topic = &**cause.unwritable_topic()?;
    parts.iter().find_map(|part| {
        let has_topic = |outputs: Vec<Message>| outputs.iter().any(|it| it.topic() == topic);
        let mut records = part.selection.taken.iter();
        let first = records.find(|record| has_topic(record.outputs.messages.to_messages()))?;
        let (partition, offset, cause) = (&part.partition, first.receipt.offset, error.clone());
        Some(ProcessorError::cannot_write(partition, offset, cause))
    })
}

/// The result of a shutdown whose final transaction has timed out. It names the oldest record of a partition that waits for a retry.
pub(super) fn at_shutdown(shared: &Shared, error: String) -> ProcessorError {
    let held = shared.transactions.rounds.borrow().held.clone();
    let mut unfinished = shared.metrics().oldest_unfinished.into_iter();
    match unfinished.find(|record| held.contains(&record.partition)) {
        Some(record) => ProcessorError::cannot_write(&record.partition, record.offset, error),
        None => ProcessorError::CannotWrite(error.into()),
    }
}
